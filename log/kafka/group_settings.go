package kafka

import (
	"context"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/share"
)

// This file defines the settings of single consumer groups and share groups, which IncrementalAlterConfigs changes. They are stored in the
// log's properties, a small key-value map that all members of a cluster share.

// groupSettings are the effective settings of a share group.
type groupSettings struct {
	share.Limits
	committed bool          // no record of a transaction that has not committed is delivered
	renew     bool          // locks may be renewed
	reset     resetPolicy   // where the group begins in a partition
	since     time.Duration // with resetSince
}

type resetPolicy int

const (
	resetLatest resetPolicy = iota
	resetEarliest
	resetSince // the group begins groupSettings.since before the present
)

// end returns the offset up to which the group may read a partition.
func (g *groupSettings) end(b log.Bounds) int64 {
	if g.committed {
		return b.Stable
	}
	return b.Visible()
}

// Settings of groups by their Kafka names.
const (
	consumerTimeout           = "consumer.session.timeout.ms"
	consumerHeartbeatInterval = "consumer.heartbeat.interval.ms"
	shareTimeout              = "share.session.timeout.ms"
	shareHeartbeatInterval    = "share.heartbeat.interval.ms"

	shareReset      = "share.auto.offset.reset"
	shareIsolation  = "share.isolation.level"
	shareLock       = "share.record.lock.duration.ms"
	shareDeliveries = "share.delivery.count.limit"
	shareLocks      = "share.partition.max.record.locks"
	shareRenew      = "share.renew.acknowledge.enable"
)

// groupConfig defines a setting of groups. node is the name of the broker setting that has its default, and value is that default. least
// and most are the bounds that Kafka's brokers enforce.
type groupConfig struct {
	name, node, value string
	kind              kmsg.ConfigType
	least, most       int
}

var groupConfigs = []groupConfig{
	{consumerHeartbeatInterval, "group." + consumerHeartbeatInterval, "5000", kmsg.ConfigTypeInt, 5000, 15_000},
	{consumerTimeout, "group." + consumerTimeout, "45000", kmsg.ConfigTypeInt, 45_000, 60_000},
	{shareReset, shareReset, "latest", kmsg.ConfigTypeString, 0, 0},
	{shareDeliveries, "group." + shareDeliveries, "5", kmsg.ConfigTypeInt, 2, 10},
	{shareHeartbeatInterval, "group." + shareHeartbeatInterval, "5000", kmsg.ConfigTypeInt, 5000, 15_000},
	{shareIsolation, shareIsolation, "read_uncommitted", kmsg.ConfigTypeString, 0, 0},
	{shareLocks, "group." + shareLocks, "2000", kmsg.ConfigTypeInt, 100, 4000},
	{shareLock, "group." + shareLock, "30000", kmsg.ConfigTypeInt, 15_000, 60_000},
	{shareRenew, shareRenew, "true", kmsg.ConfigTypeBoolean, 0, 0},
	{shareTimeout, "group." + shareTimeout, "45000", kmsg.ConfigTypeInt, 45_000, 60_000},
}

// explainUnknownSetting returns the error message for a group setting that this server lacks, although Kafka may have it.
func explainUnknownSetting(name string) string {
	switch {
	case strings.HasPrefix(name, "streams."):
		return name + " is a setting of streams groups (KIP-1071), which are not supported: Kafka Streams works with group.protocol=classic"
	case strings.HasPrefix(name, "errors.deadletterqueue."):
		return name + " would do nothing: share groups have no dead-letter queue here (KIP-1191)"
	case strings.HasSuffix(name, ".assignment.interval.ms"), strings.HasSuffix(name, ".assignor.offload.enable"):
		return name + " would do nothing: partitions are assigned at once here"
	}
	return "unknown group config name: " + name
}

// groupProperty returns the name of the cluster property that stores a group's setting.
func groupProperty(name, config string) string { return "group/" + config + "/" + name }

// alterGroupConfig changes settings of a group. They are properties of the cluster, and outlive the group.
func (s *Server) alterGroupConfig(ctx context.Context, r *request, want *kmsg.IncrementalAlterConfigsRequestResource, validateOnly bool) error {
	if !s.mayGroup(r, want.ResourceName) {
		return kerr.GroupAuthorizationFailed
	}
	if want.ResourceName == "" {
		return &codedError{kerr.InvalidRequest, "a group name is required"}
	}
	changes := map[string][]byte{}
	for _, c := range want.Configs {
		property := groupProperty(want.ResourceName, c.Name)
		i := slices.IndexFunc(groupConfigs, func(g groupConfig) bool { return g.name == c.Name })
		_, again := changes[property]
		switch {
		case i < 0 && c.Op == kmsg.IncrementalAlterConfigOpDelete: // it is not set
		case i < 0:
			return &codedError{kerr.InvalidConfig, explainUnknownSetting(c.Name)}
		case again:
			return &codedError{kerr.InvalidRequest, "group config " + c.Name + " is changed twice"}
		case c.Op == kmsg.IncrementalAlterConfigOpDelete:
			changes[property] = nil
		case c.Op != kmsg.IncrementalAlterConfigOpSet || c.Value == nil:
			return &codedError{kerr.InvalidConfig, "group config " + c.Name + " can only be set or deleted"}
		default:
			if err := groupConfigs[i].check(*c.Value); err != nil {
				return err
			}
			changes[property] = []byte(*c.Value)
		}
	}
	if validateOnly || len(changes) == 0 {
		return nil
	}
	return s.log.ChangeProperties(ctx, func(*log.Properties) (map[string][]byte, error) { return changes, nil })
}

func (g *groupConfig) check(value string) error {
	ok, want := true, ""
	switch g.name {
	case shareReset:
		_, _, ok = parseReset(value)
		ok = ok && value != ""
		want = "latest, earliest, or by_duration: with a duration such as P1DT12H"
	case shareIsolation:
		ok = value == "read_uncommitted" || value == "read_committed"
		want = "read_uncommitted or read_committed"
	case shareRenew:
		ok = value == "true" || value == "false"
		want = "true or false"
	default:
		n, err := strconv.Atoi(value)
		ok = err == nil && g.least <= n && n <= g.most
		want = fmt.Sprintf("a number from %d to %d", g.least, g.most)
	}
	if !ok {
		return &codedError{kerr.InvalidConfig, fmt.Sprintf("group config %s must be %s, not %q", g.name, want, value)}
	}
	return nil
}

// memberTimes returns a group's session timeout and heartbeat interval. Each is 0 if the group does not set it.
func (s *Server) memberTimes(name string, share bool) (session, interval time.Duration) {
	of := s.log.Properties().Values
	get := func(config string) time.Duration {
		n, _ := strconv.Atoi(string(of[groupProperty(name, config)])) // checked when it was set
		return time.Duration(n) * time.Millisecond
	}
	if share {
		return get(shareTimeout), get(shareHeartbeatInterval)
	}
	return get(consumerTimeout), get(consumerHeartbeatInterval)
}

// settings returns the current effective settings of a share group.
func (s *shareCoordinator) settings(name string) groupSettings {
	g := groupSettings{Limits: s.limits, renew: true}
	of := s.log.Properties().Values
	get := func(config string) string { return string(of[groupProperty(name, config)]) }
	number := func(config string, to *int) {
		if n, err := strconv.Atoi(get(config)); err == nil {
			*to = n
		}
	}
	number(shareDeliveries, &g.Deliveries)
	number(shareLocks, &g.Locks)
	lock := int(g.Lock.Milliseconds())
	number(shareLock, &lock)
	g.Lock = time.Duration(lock) * time.Millisecond
	g.committed, g.renew = get(shareIsolation) == "read_committed", get(shareRenew) != "false"
	g.reset, g.since, _ = parseReset(get(shareReset))
	return g
}

// isoDuration matches the ISO 8601 duration after "by_duration:", in days, hours, minutes and seconds.
var isoDuration = regexp.MustCompile(`^P(?:(\d{1,5})D)?(?:T(?:(\d{1,6})H)?(?:(\d{1,8})M)?(?:(\d{1,9})(?:\.\d{1,9})?S)?)?$`)

// parseReset parses a value of share.auto.offset.reset. The empty string means the default, latest.
func parseReset(text string) (policy resetPolicy, since time.Duration, ok bool) {
	switch text {
	case "latest", "":
		return resetLatest, 0, true
	case "earliest":
		return resetEarliest, 0, true
	}
	duration, ok := strings.CutPrefix(text, "by_duration:")
	parts := isoDuration.FindStringSubmatch(duration)
	if !ok || parts == nil || strings.HasSuffix(duration, "P") || strings.HasSuffix(duration, "T") {
		return 0, 0, false
	}
	for i, unit := range []time.Duration{24 * time.Hour, time.Hour, time.Minute, time.Second} {
		n, _ := strconv.Atoi(parts[i+1])
		since += min(time.Duration(n)*unit, math.MaxInt64-since)
	}
	return resetSince, since, true
}
