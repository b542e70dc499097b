package log

import (
	"maps"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/miracledb/miracledb/internal/errs"
)

// ConfigKind is the type of a topic setting's value.
type ConfigKind uint8

// The kinds of settings.
const (
	ConfigBoolean ConfigKind = iota
	ConfigString
	ConfigInt
	ConfigLong
	ConfigDouble
	ConfigList
)

// ConfigDef is one setting of a topic.
type ConfigDef struct {
	Default string
	Kind    ConfigKind
	// Node is the name of the Kafka broker setting that supplies the default, or "" if there is none.
	Node  string
	check func(string) bool
	Class ConfigClass
	// Note says, in Markdown, how the setting differs from Kafka's, or why it has its class.
	Note string
}

// The settings that Kafka does not have.
const (
	// ConfigKeyIndex keeps an index of the keys of each partition: for Expect.Key, and for looking keys up.
	ConfigKeyIndex = "miracle.key.index"
	// ConfigConditional lets records carry conditions in the headers HeaderNextOffset and, with a key index, HeaderKeyOffset.
	ConfigConditional = "miracle.conditional.append"
)

// These settings of Confluent's brokers make a topic require records that name a registered schema, and choose the schema's subject.
const (
	ConfigKeyValidation   = "confluent.key.schema.validation"
	ConfigKeySubject      = "confluent.key.subject.name.strategy"
	ConfigValueValidation = "confluent.value.schema.validation"
	ConfigValueSubject    = "confluent.value.subject.name.strategy"
)

// Values of ConfigKeySubject and ConfigValueSubject: the subject is TOPIC-key or TOPIC-value, the name of the record's type, or both.
const (
	SubjectOfTopic          = "io.confluent.kafka.serializers.subject.TopicNameStrategy"
	SubjectOfRecord         = "io.confluent.kafka.serializers.subject.RecordNameStrategy"
	SubjectOfTopicAndRecord = "io.confluent.kafka.serializers.subject.TopicRecordNameStrategy"
)

// These headers carry a record's conditions, as decimal numbers, in a topic with ConfigConditional. If one condition does not hold, the whole
// batch is refused. Each record is checked as if the records before it in the batch had been appended.
const (
	// HeaderNextOffset is the offset that the record must get.
	HeaderNextOffset = "miracle-expected-offset"
	// HeaderKeyOffset is the offset of the last record with the record's key: OFFSET in any partition, PARTITION/OFFSET, or -1 for a new key.
	HeaderKeyOffset = "miracle-expected-key-offset"
)

// ConfigNames lists the settings that a topic may have.
func ConfigNames() []string { return slices.Sorted(maps.Keys(configs)) }

// Config returns the definition of a setting.
func Config(name string) (ConfigDef, bool) {
	def, ok := configs[name]
	return def, ok
}

// CheckConfig returns an ErrInvalidConfig that names the first setting that a topic cannot have.
func CheckConfig(config map[string]string) error {
	for _, name := range slices.Sorted(maps.Keys(config)) {
		known, ok := configs[name]
		if !ok {
			return errs.New(errs.Invalid, "%w: unknown topic config name: %s", ErrInvalidConfig, name)
		}
		if err := known.Check("topic config "+name, config[name]); err != nil {
			return err
		}
	}
	t := Topic{Config: config}
	if least, most := t.Number("min.compaction.lag.ms"), t.Number("max.compaction.lag.ms"); least > most {
		return errs.New(errs.Invalid, "%w: topic config min.compaction.lag.ms (%d) is more than max.compaction.lag.ms (%d)", ErrInvalidConfig, least, most)
	}
	return nil
}

// Check returns an ErrInvalidConfig unless the setting accepts a value. name is what the message calls the setting.
func (d *ConfigDef) Check(name, value string) error {
	switch {
	case d.check(d.normalize(value)):
		return nil
	case d.Class == Restricted:
		return errs.New(errs.Invalid, "%w: invalid value %q for %s. %s", ErrInvalidConfig, value, name, d.Note)
	}
	return errs.New(errs.Invalid, "%w: invalid value %q for %s", ErrInvalidConfig, value, name)
}

// normalize normalizes a value as Kafka's ConfigDef does: it trims spaces around numbers and booleans, and lowercases booleans.
func (d *ConfigDef) normalize(value string) string {
	switch d.Kind {
	case ConfigString, ConfigList:
		return value
	case ConfigBoolean:
		return strings.ToLower(strings.TrimSpace(value))
	}
	return strings.TrimSpace(value)
}

// Setting is the value of a topic's setting, its own or the default.
func (t *Topic) Setting(name string) string {
	def := configs[name]
	if value, ok := t.Config[name]; ok {
		return def.normalize(value)
	}
	if value, ok := t.Defaults[name]; ok {
		return def.normalize(value)
	}
	return def.Default
}

// IsSet reports whether the topic or a broker setting gives a setting its value.
func (t *Topic) IsSet(name string) bool {
	_, own := t.Config[name]
	_, inherited := t.Defaults[name]
	return own || inherited
}

// Enabled returns the value of a boolean setting.
func (t *Topic) Enabled(name string) bool { return t.Setting(name) == "true" }

// Number returns the value of a numeric setting, or its default if the value is not a number.
func (t *Topic) Number(name string) int64 {
	n, err := strconv.ParseInt(t.Setting(name), 10, 64)
	if err != nil {
		n, _ = strconv.ParseInt(configs[name].Default, 10, 64)
	}
	return n
}

// Cleanup reports whether cleanup.policy asks to delete old segments by time and size, and whether it asks to compact. Both are false
// for a topic that keeps everything (KIP-1161).
func (t *Topic) Cleanup() (deletes, compacts bool) {
	for p := range strings.SplitSeq(t.Setting("cleanup.policy"), ",") {
		switch strings.TrimSpace(p) {
		case "delete":
			deletes = true
		case "compact":
			compacts = true
		}
	}
	return deletes, compacts
}

func isOneOf(values ...string) func(string) bool {
	return func(v string) bool { return slices.Contains(values, v) }
}

func isAtLeast(least int64) func(string) bool    { return isBetween(least, math.MaxInt64) }
func isIntAtLeast(least int64) func(string) bool { return isBetween(least, math.MaxInt32) }

func isBetween(least, most int64) func(string) bool {
	return func(v string) bool {
		n, err := strconv.ParseInt(v, 10, 64)
		return err == nil && least <= n && n <= most
	}
}

var (
	isBoolean         = isOneOf("true", "false")
	isSubjectStrategy = isOneOf(SubjectOfTopic, SubjectOfRecord, SubjectOfTopicAndRecord)
	// isReplicaList accepts "*", or any number of PARTITION:BROKER.
	isReplicaList = regexp.MustCompile(`^\s*(\*|(\d+:\d+)?(\s*,\s*\d+:\d+)*)\s*$`).MatchString
	isVersion     = regexp.MustCompile(`^\d+(\.\d+){1,3}(-IV\d+)?$`).MatchString
)

func isGzipLevel(v string) bool { return v == "-1" || isBetween(1, 9)(v) }

func isRatio(v string) bool {
	f, err := strconv.ParseFloat(v, 64)
	return err == nil && f >= 0 && f <= 1
}

func isPolicy(v string) bool {
	if strings.TrimSpace(v) == "" {
		return true
	}
	for p := range strings.SplitSeq(v, ",") {
		if p = strings.TrimSpace(p); p != "delete" && p != "compact" {
			return false
		}
	}
	return true
}
