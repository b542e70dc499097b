package log

import (
	"math"
	"strconv"

	"github.com/miracledb/miracledb/internal/limit"
)

// ConfigClass says how this log treats a Kafka topic setting.
type ConfigClass string

// The classes of settings.
const (
	// Honored settings have the effect that they have in Kafka, except as their note says.
	Honored ConfigClass = "honored"
	// Harmless settings are stored and described. They tune something that this log does not have, so clients see no difference.
	Harmless ConfigClass = "harmless"
	// Restricted settings are refused for the values that would change what Kafka does.
	Restricted ConfigClass = "restricted"
)

const (
	maxLong    = "9223372036854775807"
	syncsAll   = "Every acknowledgement follows an `fdatasync`"
	noTiers    = "It applies only to tiered storage"
	noThrottle = "It applies only to partition reassignment"
	ownIndex   = "Segments have an index of their own format"
	oneFormat  = "Kafka 3 has it. Only message format 2 is supported"
	registered = "Refuses records without [a registered schema](../guides/schema-registry.md)"
	subjects   = "The subject under which that schema must be registered"
)

// configs has every topic setting of Kafka 4.3, those that Kafka 3 had besides, and our own. docs/reference/kafka-settings.md is generated
// from it. A value that a release has accepted must stay valid, because each change of a topic checks all its settings.
//
// An entry has the default, the type, the broker setting that supplies the default, the check of a value, the class and the note.
var configs = map[string]ConfigDef{
	"cleanup.policy": {"delete", ConfigList, "log.cleanup.policy", isPolicy, Honored,
		"The topic of a table may only be compacted, or keep everything"},
	"compression.type": {"producer", ConfigString, "compression.type", isOneOf("producer", "uncompressed", "gzip", "snappy", "lz4", "zstd"), Honored,
		"It applies to records from Kafka clients and `/v1/append`, not to those that SQL writes"},
	"compression.gzip.level": {"-1", ConfigInt, "compression.gzip.level", isGzipLevel, Honored, ""},
	"compression.lz4.level":  {"9", ConfigInt, "compression.lz4.level", isBetween(1, 17), Honored, "Levels up to 9 use the fast compressor"},
	"compression.zstd.level": {"3", ConfigInt, "compression.zstd.level", isBetween(-131072, 22), Honored, "The nearest of four levels is used"},
	"delete.retention.ms":    {"86400000", ConfigLong, "log.cleaner.delete.retention.ms", isAtLeast(0), Honored, ""},
	"max.compaction.lag.ms": {maxLong, ConfigLong, "log.cleaner.max.compaction.lag.ms", isAtLeast(1), Honored,
		"It counts from a record's arrival, not from its timestamp. Compaction also waits for the stores' next checkpoint"},
	"max.message.bytes": {strconv.FormatInt(int64(limit.RecordBatch), 10), ConfigInt, "message.max.bytes", isIntAtLeast(0), Honored,
		"Whatever it says, a batch has [an upper limit](limits.md#topics-and-groups)"},
	"message.timestamp.after.max.ms": {"3600000", ConfigLong, "log.message.timestamp.after.max.ms", isAtLeast(0), Honored,
		"A record from further in the future gets `INVALID_TIMESTAMP`. It applies to Kafka clients only"},
	"message.timestamp.before.max.ms": {maxLong, ConfigLong, "log.message.timestamp.before.max.ms", isAtLeast(0), Honored, "It applies to Kafka clients only"},
	"message.timestamp.difference.max.ms": {maxLong, ConfigLong, "log.message.timestamp.difference.max.ms", isAtLeast(0), Honored,
		"Kafka 3 has it. It is the default of the two limits before and after"},
	"message.timestamp.type":    {"CreateTime", ConfigString, "log.message.timestamp.type", isOneOf("CreateTime", "LogAppendTime"), Honored, ""},
	"min.cleanable.dirty.ratio": {"0.5", ConfigDouble, "log.cleaner.min.cleanable.ratio", isRatio, Honored, ""},
	"min.compaction.lag.ms":     {"0", ConfigLong, "log.cleaner.min.compaction.lag.ms", isAtLeast(0), Honored, ""},
	"min.insync.replicas": {"1", ConfigInt, "min.insync.replicas", isIntAtLeast(1), Honored,
		"With `acks=all`, a producer gets `NOT_ENOUGH_REPLICAS` while fewer voters are up; a value above their number means all. " +
			"An acknowledgement always waits for a majority, and never for more"},
	"retention.bytes": {"-1", ConfigLong, "log.retention.bytes", isAtLeast(math.MinInt64), Honored,
		"The brokers' default does not apply to the topic of a stream"},
	"retention.ms": {"604800000", ConfigLong, "log.retention.ms", isAtLeast(-1), Honored,
		"The topic of a stream without `retention` keeps its records unless the topic itself has this setting"},
	"segment.bytes": {"268435456", ConfigInt, "log.segment.bytes", isIntAtLeast(14), Honored, "Kafka's default is 1 GiB"},
	"segment.ms": {"604800000", ConfigLong, "log.roll.ms", isAtLeast(1), Honored,
		"A segment ends when a record is this much later than its first one, and also this long after it was created"},

	"file.delete.delay.ms": {"60000", ConfigLong, "log.segment.delete.delay.ms", isAtLeast(0), Harmless, "Files are deleted at the next checkpoint"},
	"flush.messages":       {"1", ConfigLong, "log.flush.interval.messages", isAtLeast(1), Harmless, syncsAll},
	"flush.ms":             {"0", ConfigLong, "log.flush.interval.ms", isAtLeast(0), Harmless, syncsAll},
	"follower.replication.throttled.replicas": {"", ConfigList, "", isReplicaList, Harmless, noThrottle},
	"leader.replication.throttled.replicas":   {"", ConfigList, "", isReplicaList, Harmless, noThrottle},
	"index.interval.bytes":                    {"4096", ConfigInt, "log.index.interval.bytes", isIntAtLeast(0), Harmless, ownIndex},
	"segment.index.bytes":                     {"10485760", ConfigInt, "log.index.size.max.bytes", isIntAtLeast(4), Harmless, ownIndex},
	"local.retention.bytes":                   {"-2", ConfigLong, "log.local.retention.bytes", isAtLeast(-2), Harmless, noTiers},
	"local.retention.ms":                      {"-2", ConfigLong, "log.local.retention.ms", isAtLeast(-2), Harmless, noTiers},
	"remote.log.copy.disable":                 {"false", ConfigBoolean, "", isBoolean, Harmless, noTiers},
	"remote.log.delete.on.disable":            {"false", ConfigBoolean, "", isBoolean, Harmless, noTiers},
	"message.downconversion.enable":           {"true", ConfigBoolean, "", isBoolean, Harmless, oneFormat},
	"message.format.version":                  {"3.0-IV1", ConfigString, "", isVersion, Harmless, oneFormat},
	"preallocate":                             {"true", ConfigBoolean, "log.preallocate", isBoolean, Harmless, "Only the journal is preallocated"},
	"segment.jitter.ms":                       {"0", ConfigLong, "log.roll.jitter.ms", isAtLeast(0), Harmless, "Beginning a segment makes no producer wait"},
	"unclean.leader.election.enable": {"false", ConfigBoolean, "unclean.leader.election.enable", isBoolean, Harmless,
		"A leader always has every acknowledged record. Without a majority, see `miracledb cluster reset`"},

	"remote.storage.enable": {"false", ConfigBoolean, "", isOneOf("false"), Restricted, "Only `false`, because there is no tiered storage"},

	ConfigKeyValidation:   {"false", ConfigBoolean, "", isBoolean, Honored, registered},
	ConfigValueValidation: {"false", ConfigBoolean, "", isBoolean, Honored, registered},
	ConfigKeySubject:      {SubjectOfTopic, ConfigString, "", isSubjectStrategy, Honored, subjects},
	ConfigValueSubject:    {SubjectOfTopic, ConfigString, "", isSubjectStrategy, Honored, subjects},
	ConfigConditional:     {"false", ConfigBoolean, "", isBoolean, Honored, "Enables [conditional appends](http.md#conditional-appends)"},
	ConfigKeyIndex:        {"false", ConfigBoolean, "", isBoolean, Honored, "Enables lookups and conditions by key"},
}
