package external

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/log"
)

// checkSettings refuses settings that only log/broker implements. Otherwise a user would rely on a setting without effect, or get the
// cluster's error about an unknown name. Errors: ErrInvalidConfig.
func checkSettings(t log.Topic) error {
	for _, name := range slices.Sorted(maps.Keys(t.Config)) {
		if strings.HasPrefix(name, "miracle.") || strings.HasPrefix(name, "confluent.") {
			return errs.New(errs.Invalid, "%w: topic %q: %s needs the built-in log: topics on a Kafka cluster (--brokers) have Kafka's settings", log.ErrInvalidConfig, t.Name, name)
		}
	}
	return nil
}

// keeping are the settings of a topic whose records are never removed.
var keeping = map[string]string{"cleanup.policy": "delete", "retention.ms": "-1", "retention.bytes": "-1"}

func keepHint(name string) string {
	return "kafka-configs.sh --alter --entity-type topics --entity-name " + name + " --add-config cleanup.policy=delete,retention.ms=-1,retention.bytes=-1"
}

// config is statedConfig, but with an unlimited retention while Retain has suspended the topic's. In a sharded cluster, the retention of a
// sharded topic is suspended from its creation on.
func (l *Log) config(t log.Topic, replicas int) map[string]string {
	config := statedConfig(t, replicas)
	p := l.Properties()
	isRetained := p != nil && p.Values[retainedPrefix+t.ID.String()] != nil
	if isRetained || t.Sharded && !l.opts.Shard.IsZero() {
		config["retention.ms"] = "-1"
	}
	return config
}

// statedConfig is the settings of a topic that this log creates: none that matters is left to the brokers' defaults. If replicas is 0,
// min.insync.replicas is not derived.
func statedConfig(t log.Topic, replicas int) map[string]string {
	config := maps.Clone(keeping)
	config["unclean.leader.election.enable"] = "false"
	if replicas > 0 {
		config["min.insync.replicas"] = strconv.Itoa(max(min(replicas/2+1, replicas-1), 1)) // a majority, as long as one broker may fail
	}
	for name, v := range t.Config {
		if v != "" {
			config[name] = v
		}
	}
	if keptWhole(&t) {
		maps.Copy(config, keeping)
	}
	return config
}

// configure changes a topic's settings from those before to those after.
func (l *Log) configure(ctx context.Context, name string, after, before map[string]string) error {
	var changes []kadm.AlterConfig
	for name, v := range after {
		if before[name] != v {
			changes = append(changes, kadm.AlterConfig{Op: kadm.SetConfig, Name: name, Value: &v})
		}
	}
	for name := range before {
		if _, kept := after[name]; !kept {
			changes = append(changes, kadm.AlterConfig{Op: kadm.DeleteConfig, Name: name})
		}
	}
	if len(changes) == 0 {
		return nil
	}
	resp, err := l.cluster.admin.AlterTopicConfigs(ctx, changes, name)
	if err == nil && len(resp) == 1 {
		err = resp[0].Err
	}
	if errors.Is(err, kerr.TopicAuthorizationFailed) {
		return errs.New(errs.Denied, "the Kafka cluster denies changing the settings of topic %s", name).WithHint("Allow AlterConfigs on it.")
	}
	if err != nil {
		return errs.New(errs.Invalid, "%w: topic %q: %w", log.ErrInvalidConfig, name, err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.mu.settings[name]
	changed := settingsOf(after)
	s.cut, s.compact = changed.cut, changed.compact
	l.mu.settings[name] = s
	return nil
}

// adopt looks at the settings of a topic that another client has created. Errors: ErrInvalidTopic (its records must be kept, and
// the cluster removes them).
func (l *Log) adopt(ctx context.Context, t log.Topic, name string) error {
	all, err := l.describe(ctx, name)
	if err != nil {
		return err
	}
	switch s, known := all[name]; {
	case !known:
		l.opts.Warn(fmt.Sprintf("the settings of topic %s are not known: allow DescribeConfigs on it", name))
	case s.cut != "" && keptWhole(&t):
		return errs.New(errs.Invalid, "%w: the cluster removes records of topic %q by time or size (%s): a table's records are its rows", log.ErrInvalidTopic, t.Name, s.cut).
			WithHint("Let it keep them: kafka-configs.sh --alter --entity-type topics --entity-name %s --add-config retention.ms=-1,retention.bytes=-1", name)
	case s.compact && t.Sharded && !isInternal(name):
		return errs.New(errs.Unsupported, "a sharded stream over compacted topic %q is not supported", t.Name).WithDetail("Its replicas would read different records.")
	case s.compact && keptWhole(&t):
		l.opts.Warn(fmt.Sprintf("the cluster compacts topic %s: a new data directory needs a backup if the table rejects records or has constraints", name))
	case s.cut != "" || s.compact:
		l.opts.Warn(fmt.Sprintf("the cluster removes records of topic %s (%s): a new data directory needs a backup", name, s))
	}
	return nil
}

// keptWhole reports whether nothing may be removed of a topic: a table's.
func keptWhole(t *log.Topic) bool {
	cut, compact := t.Cleanup()
	return !cut && !compact
}

// checkAtStart looks at all topics, corrects the cleanup policy of our own, and warns of weak durability.
func (l *Log) checkAtStart(ctx context.Context) {
	l.lookAtAll(ctx, true)
	own := []string{l.commits.topic.Name, l.opts.clusterTopic(log.CatalogTopic)}
	claims, _ := l.claims(ctx, l.opts.clusterTopic(claimsTopic))
	var unclaimed []binding
	for _, t := range l.Topics() {
		b, _ := l.binding(log.Partition{Topic: t.ID})
		if !b.Made || l.writable(t.ID) != nil {
			continue
		}
		own = append(own, b.Name)
		if claims[b.Name] == nil && !isInternal(b.Name) {
			unclaimed = append(unclaimed, b)
		}
		// An earlier release left the policy of streams to the brokers.
		if _, compact := t.Cleanup(); l.settingsOf(b.Name).compact && !compact && !keptWhole(&t) {
			l.opts.Warn(fmt.Sprintf("the cluster compacts topic %s, whose records are all needed: its cleanup.policy is corrected", b.Name))
			if err := l.configure(ctx, b.Name, l.config(t, 0), nil); err != nil {
				l.opts.Warn(err.Error())
			}
		}
	}
	l.claimTopics(ctx, unclaimed...)
	l.checkReplicas(own)
}

// checkReplicas warns of topics whose acknowledged records could be lost with one broker, or that have fewer replicas than asked for.
func (l *Log) checkReplicas(names []string) {
	weak := map[string][]string{}
	for _, name := range names {
		var why string
		switch s := l.settingsOf(name); {
		case s.replicas == 0:
			continue
		case s.replicas < l.opts.Replication:
			why = fmt.Sprintf("fewer than %d replicas, which kafka-reassign-partitions.sh can add", l.opts.Replication)
		case s.replicas == 1:
			why = "one replica, so what is acknowledged is lost with that broker's disk"
		case s.insync == 1:
			why = "min.insync.replicas=1, so one broker's power cut can take what was acknowledged"
		default:
			continue
		}
		weak[why] = append(weak[why], name)
	}
	for why, names := range weak {
		l.opts.Warn(fmt.Sprintf("%d topics have %s: %.500s", len(names), why, strings.Join(names, ", ")))
	}
}

// settings are those of a topic of the cluster that matter here.
type settings struct {
	cut        string // its retention settings as text, such as "retention.ms=1000"; "" if retention removes nothing
	compact    bool
	tombstones time.Duration // delete.retention.ms
	insync     int           // min.insync.replicas
	largest    int           // max.message.bytes
	replicas   int
}

func (s settings) String() string {
	if s.cut == "" && s.compact {
		return "cleanup.policy=compact"
	}
	return s.cut
}

// settingsOf returns what was last seen of a topic's settings; zero: nothing.
func (l *Log) settingsOf(name string) settings {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.mu.settings[name]
}

// defaultLargest is Kafka's default of max.message.bytes.
const defaultLargest = 1048588

// batchLimit is the size of the largest batch that a topic takes.
func (l *Log) batchLimit(name string) int {
	return min(cmp.Or(l.settingsOf(name).largest, defaultLargest), int(limit.KafkaRequest-limit.MiB)) // A request has more than its batch.
}

// LargestBatch implements log.SharedLog.
func (l *Log) LargestBatch(id log.TopicID) int {
	b, _ := l.binding(log.Partition{Topic: id})
	return l.batchLimit(b.Name)
}

// describe asks for the settings of topics and remembers them. It leaves out those that are missing or denied. Errors: Unavailable.
func (l *Log) describe(ctx context.Context, names ...string) (map[string]settings, error) {
	out := map[string]settings{}
	err := l.cluster.retry(ctx, func() error {
		all, err := l.cluster.admin.DescribeTopicConfigs(ctx, names...)
		if denied := new(kadm.AuthError); errors.As(err, &denied) {
			for i := 0; i < len(names) && len(names) > 1; i++ { // one that is denied hides the others
				one, _ := l.describe(ctx, names[i])
				maps.Copy(out, one)
			}
			return nil
		}
		for _, topic := range all {
			values := map[string]string{}
			for _, v := range topic.Configs {
				values[v.Key] = v.MaybeValue()
			}
			if topic.Err == nil {
				out[topic.Name] = settingsOf(values)
			}
		}
		return err
	})
	if err != nil {
		return nil, errs.New(errs.Unavailable, "the Kafka cluster does not report the settings of topics: %w", err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for name, s := range out {
		s.replicas = l.mu.settings[name].replicas
		l.mu.settings[name] = s
	}
	return out, nil
}

func settingsOf(values map[string]string) (s settings) {
	s.insync, _ = strconv.Atoi(values["min.insync.replicas"])
	s.largest, _ = strconv.Atoi(values["max.message.bytes"])
	tombstones, _ := strconv.ParseInt(values["delete.retention.ms"], 10, 64)
	s.tombstones = time.Duration(min(tombstones, math.MaxInt64/int64(time.Millisecond))) * time.Millisecond
	s.compact = strings.Contains(values["cleanup.policy"], "compact")
	if !strings.Contains(values["cleanup.policy"], "delete") {
		return s
	}
	for _, name := range []string{"retention.ms", "retention.bytes"} {
		if n, err := strconv.ParseInt(values[name], 10, 64); err == nil && n >= 0 {
			s.cut = strings.TrimPrefix(s.cut+", "+name+"="+values[name], ", ")
		}
	}
	return s
}
