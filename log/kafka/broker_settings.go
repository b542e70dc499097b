package kafka

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/miracledb/miracledb/log"
)

// This file defines the broker settings that Kafka's admin clients can read and change, such as num.partitions. A changed value is stored
// in the log's properties, a small key-value map that all members of a cluster share.

// The broker settings that this package reads.
const (
	autoCreate     = "auto.create.topics.enable"
	numPartitions  = "num.partitions"
	rebalanceDelay = "group.initial.rebalance.delay.ms"
)

// brokerSetting is a setting of the brokers. Those that can be changed are properties of the log, and so the same on all members.
type brokerSetting struct {
	name, value string // value is the default
	kind        kmsg.ConfigType
	class       log.ConfigClass
	note        string
	// check refuses a value. It is nil for a setting that cannot be changed, whose value fixed returns.
	check func(value string) error
	fixed func(*Server) string
}

// brokerSettings are sorted by name. docs/reference/kafka-settings.md is generated from them.
var brokerSettings = func() []*brokerSetting {
	number := func(name string, value, least, most int, note string) *brokerSetting {
		return &brokerSetting{name: name, value: strconv.Itoa(value), kind: kmsg.ConfigTypeInt, class: log.Honored, note: note, check: func(v string) error {
			if n, err := strconv.Atoi(v); err != nil || n < least || n > most {
				return &codedError{kerr.InvalidConfig, fmt.Sprintf("broker config %s must be a number from %d to %d, not %q", name, least, most, v)}
			}
			return nil
		}}
	}
	fixed := func(name, value string, kind kmsg.ConfigType, note string, get func(*Server) string) *brokerSetting {
		return &brokerSetting{name: name, value: value, kind: kind, class: log.Restricted, note: note, fixed: get}
	}
	id := func(s *Server) string { return strconv.Itoa(int(s.options.NodeID)) }
	all := []*brokerSetting{
		{name: autoCreate, value: "true", kind: kmsg.ConfigTypeBoolean, class: log.Honored, note: "Whether asking for a topic's metadata creates it",
			check: func(v string) error {
				if v != "true" && v != "false" {
					return &codedError{kerr.InvalidConfig, fmt.Sprintf("broker config %s must be true or false, not %q", autoCreate, v)}
				}
				return nil
			}},
		number(numPartitions, 1, 1, maxTopicPartitions, "The partitions of a topic that a Kafka client creates without a number"),
		number(rebalanceDelay, 0, 0, math.MaxInt32, "How long the first member of a classic group waits for others. Kafka's default is 3000"),
		number(log.ConfigTxnTimeout, int(log.MaxTxnTimeout.Milliseconds()), 1, math.MaxInt32, "Flink's exactly-once sink needs 3600000 by default"),
		fixed("broker.id", "", kmsg.ConfigTypeInt, "The member's id", id),
		fixed("node.id", "", kmsg.ConfigTypeInt, "The member's id", id),
		fixed("default.replication.factor", "", kmsg.ConfigTypeInt, "The number of voters, each of which has every topic",
			func(s *Server) string { return strconv.Itoa(len(s.voters())) }),
		fixed("delete.topic.enable", "true", kmsg.ConfigTypeBoolean, "Deny `Delete` by an ACL instead", func(*Server) string { return "true" }),
		fixed("offsets.retention.minutes", strconv.Itoa(int(offsetsRetention/time.Minute)), kmsg.ConfigTypeInt, "It is set by `--offsets-retention-minutes`",
			func(s *Server) string { return strconv.Itoa(int(s.options.OffsetsRetention / time.Minute)) }),
	}
	for _, name := range log.ConfigNames() { // def.Node is the broker setting that supplies the default of a topic setting.
		switch def, _ := log.Config(name); {
		case log.Inheritable(name):
			all = append(all, &brokerSetting{name: def.Node, value: def.Default, kind: configTypes[def.Kind], class: def.Class,
				note: "The default of `" + name + "`", check: func(v string) error { return def.Check("broker config "+def.Node, v) }})
		case def.Node != "":
			all = append(all, fixed(def.Node, def.Default, configTypes[def.Kind], "Set `"+name+"` on each topic, because a new default would change existing streams",
				func(*Server) string { return def.Default }))
		}
	}
	slices.SortFunc(all, func(a, b *brokerSetting) int { return cmp.Compare(a.name, b.name) })
	return all
}()

// findBrokerSetting returns nil for an unknown name.
func findBrokerSetting(name string) *brokerSetting {
	i, ok := slices.BinarySearchFunc(brokerSettings, name, func(def *brokerSetting, name string) int { return cmp.Compare(def.name, name) })
	if !ok {
		return nil
	}
	return brokerSettings[i]
}

// startValue returns the value that a setting has while no client has set it.
func (s *Server) startValue(def *brokerSetting) string {
	switch {
	case def.fixed != nil:
		return def.fixed(s)
	case def.name == autoCreate && s.options.NoAutoCreate:
		return "false"
	case def.name == rebalanceDelay:
		return strconv.FormatInt(s.options.Group.InitialRebalanceDelay.Milliseconds(), 10)
	}
	return def.value
}

// brokerSources returns the value of a setting in each source that sets it, the effective value first.
func (s *Server) brokerSources(levels brokerLevels, def *brokerSetting) (all []synonym) {
	if value, set := levels.own[def.name]; set {
		all = append(all, newSynonym(def.name, value, kmsg.ConfigSourceDynamicBrokerConfig))
	}
	if value, set := levels.defaults[def.name]; set {
		all = append(all, newSynonym(def.name, value, kmsg.ConfigSourceDynamicDefaultBrokerConfig))
	}
	if value := s.startValue(def); value != def.value {
		all = append(all, newSynonym(def.name, value, kmsg.ConfigSourceStaticBrokerConfig))
	}
	if def.value != "" || all == nil {
		all = append(all, newSynonym(def.name, def.value, kmsg.ConfigSourceDefaultConfig))
	}
	return all
}

// brokerSetting returns the value that is in force.
func (s *Server) brokerSetting(name string) string {
	if value, set := s.log.Properties().Values[log.BrokerProperty(name)]; set {
		return string(value)
	}
	return s.startValue(findBrokerSetting(name))
}

func (s *Server) brokerNumber(name string) int {
	n, _ := strconv.Atoi(s.brokerSetting(name)) // checked when it was set
	return n
}

// isBroker reports whether node is the id of a member.
func (s *Server) isBroker(node string) bool {
	if s.options.Cluster == nil {
		return node == strconv.Itoa(int(s.options.NodeID))
	}
	return slices.ContainsFunc(s.options.Cluster.Members(), func(m log.Member) bool { return node == strconv.FormatUint(m.ID, 10) })
}

// alterBrokerSettings lets change edit the cluster-wide defaults if node is "", and otherwise the per-broker settings, which all members
// share. It stores the result unless validateOnly is set.
func (s *Server) alterBrokerSettings(ctx context.Context, node string, validateOnly bool, change func(map[string]string) error) error {
	if node != "" && !s.isBroker(node) {
		return &codedError{kerr.InvalidRequest, fmt.Sprintf("there is no broker %s: name one of %v, or the default", node, s.voters())}
	}
	fixed := map[string]string{} // read here, because decide runs under the log's lock
	for _, def := range brokerSettings {
		if def.fixed != nil {
			fixed[def.name] = def.fixed(s)
		}
	}
	decide := func(p *log.Properties) (map[string][]byte, error) {
		levels := readBrokerLevels(p)
		settings := levels.own
		if node == "" {
			settings = levels.defaults
		}
		if err := change(settings); err != nil {
			return nil, err
		}
		for _, name := range slices.Sorted(maps.Keys(settings)) {
			if err := normalizeBrokerSetting(settings, fixed, name); err != nil {
				return nil, err
			}
		}
		changes, err := levels.changesOf(p)
		if err != nil {
			return nil, err
		}
		after := p.With(changes)
		// The highest limit ever is stored too, because lowering the limit ends no open transaction.
		if longest := after.TxnTimeoutLimit(); longest > p.LongestTxn() {
			changes[log.LongestTxnProperty] = strconv.AppendInt(nil, longest.Milliseconds(), 10)
		}
		return changes, log.CheckConfig(after.TopicDefaults())
	}
	if validateOnly {
		_, err := decide(s.log.Properties())
		return err
	}
	return s.log.ChangeProperties(ctx, decide)
}

// inMilliseconds maps the settings in hours or minutes, which server.properties usually has, to their equivalents in milliseconds.
var inMilliseconds = map[string]string{"log.retention.hours": "log.retention.ms", "log.retention.minutes": "log.retention.ms", "log.roll.hours": "log.roll.ms"}

// normalizeBrokerSetting checks one of settings, and gives it the form in which it is stored. A setting that cannot be changed may be set to
// its value in fixed, and is not stored.
func normalizeBrokerSetting(settings, fixed map[string]string, name string) error {
	def, value := findBrokerSetting(name), strings.TrimSpace(settings[name])
	switch {
	case def == nil && inMilliseconds[name] != "":
		return &codedError{kerr.InvalidConfig, "broker config " + name + " cannot be changed at run time, as in Kafka: set " + inMilliseconds[name]}
	case def == nil:
		return &codedError{kerr.InvalidConfig, "broker config " + name + " is not supported: listeners, security and resources are set by the server's flags"}
	case def.fixed != nil && value != fixed[name]:
		return &codedError{kerr.InvalidConfig, "broker config " + name + " cannot be changed. " + def.note}
	case def.fixed != nil:
		delete(settings, name)
		return nil
	case def.kind == kmsg.ConfigTypeBoolean:
		value = strings.ToLower(value)
	}
	settings[name] = value
	return def.check(value)
}
