package kafka

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/log"
)

// During a rolling upgrade, a member of an earlier release, with feature level 1 (see log.ClusterLevel), may become the leader. It refuses
// every change of a topic that has a setting which it does not know, and reserves all names that begin with "__". So no topic gets such a
// setting or name until every member is upgraded.

// settingsOfLevel2 are the topic settings that members of level 1 do not know.
var settingsOfLevel2 = []string{
	"compression.gzip.level", "compression.lz4.level", "compression.zstd.level",
	"follower.replication.throttled.replicas", "leader.replication.throttled.replicas",
	"local.retention.bytes", "local.retention.ms", "message.downconversion.enable", "message.format.version",
	"remote.log.copy.disable", "remote.log.delete.on.disable", "remote.storage.enable",
}

// allMembersAccept reports whether all members accept a valid topic setting.
func (o *Options) allMembersAccept(name, value string) bool {
	if o.level() >= log.LevelChecked {
		return true
	}
	if name == "max.message.bytes" {
		size, _ := strconv.ParseInt(strings.TrimSpace(value), 10, 64)
		return size <= int64(limit.Journal)
	}
	return !slices.Contains(settingsOfLevel2, name)
}

// checkTopicConfig is log.CheckConfig for the members that the cluster has now.
func (o *Options) checkTopicConfig(config map[string]string) error {
	if err := log.CheckConfig(config); err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(config)) {
		if !o.allMembersAccept(name, config[name]) {
			return &codedError{kerr.InvalidConfig, "topic config " + name + "=" + config[name] + " cannot be set until all members are upgraded"}
		}
	}
	return nil
}

// errReplacesBrokerSettings refuses AlterConfigs of broker settings while the cluster's feature level is below log.LevelOwnSettings. The
// client may have read the settings that it writes back from an older member, which reports a broker's own settings as defaults.
var errReplacesBrokerSettings = &codedError{kerr.InvalidRequest, "broker settings cannot be replaced as a whole until all members are upgraded, because an older member " +
	"reports them incompletely: use IncrementalAlterConfigs, as kafka-configs.sh of Kafka 4 does"}
