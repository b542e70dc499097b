package ecosystem

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/internal/testenv"
)

const mirrorProperties = `clusters=A,B
A.bootstrap.servers=%s
B.bootstrap.servers=%s
A->B.enabled=true
A->B.topics=lines
A->B.groups=readers
A->B.sync.group.offsets.enabled=true
B->A.enabled=false
B.exactly.once.source.support=enabled
dedicated.mode.enable.internal.rest=true
listeners=http://%s
replication.factor=1
checkpoints.topic.replication.factor=1
heartbeats.topic.replication.factor=1
offset-syncs.topic.replication.factor=1
offset.storage.replication.factor=1
status.storage.replication.factor=1
config.storage.replication.factor=1
offset.lag.max=0
emit.checkpoints.interval.seconds=1
sync.group.offsets.interval.seconds=1
refresh.groups.interval.seconds=1
B.session.timeout.ms=6000
B.heartbeat.interval.ms=2000
B.scheduled.rebalance.max.delay.ms=0
`

// MirrorMaker 2 copies every record once, and a group's offsets with them, from Apache Kafka and to it, while it is killed and
// comes again, and the server too.
func TestMirrorMaker(t *testing.T) {
	jars := conformance(t)
	apache := testenv.Kafka(t)
	t.Run("from Kafka", func(t *testing.T) {
		s := newServer(t)
		testMirror(t, jars, apache, s.Kafka, s)
	})
	t.Run("to Kafka", func(t *testing.T) {
		s := newServer(t)
		testMirror(t, jars, s.Kafka, apache, s)
	})
}

func testMirror(t *testing.T, jars, from, to string, s *server) {
	topic(t, from, "lines", 2)
	properties := filepath.Join(t.TempDir(), "mirror.properties")
	if err := os.WriteFile(properties, fmt.Appendf(nil, mirrorProperties, from, to, testenv.FreeAddress(t)), 0o644); err != nil {
		t.Fatal(err)
	}
	mirror := func() *program { return start(t, jars, "org.apache.kafka.connect.mirror.MirrorMaker", properties) }
	sent := 0
	produce := func() {
		t.Helper()
		var records []*kgo.Record
		for range 20_000 {
			records = append(records, &kgo.Record{Topic: "lines", Key: fmt.Append(nil, sent), Value: fmt.Appendf(nil, "line %d", sent)})
			sent++
		}
		if err := client(t, from).ProduceSync(t.Context(), records...).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	const copied = "A.lines"
	produce()
	m := mirror()
	until(t, "MirrorMaker makes its topic", func() bool {
		topics, err := kadm.NewClient(client(t, to)).ListTopics(t.Context())
		return err == nil && topics.Has(copied)
	})
	n := count(t, to, copied)
	reaches := func(want int) {
		t.Helper()
		until(t, fmt.Sprintf("%d records copied", want), func() bool { return n.Load() >= int64(want) })
	}
	reaches(1)
	m.kill()
	produce()
	m = mirror()
	reaches(20_001)
	s.crash(t)
	produce()
	reaches(sent)

	original, mirrored := byPartition(committed(t, from, "lines")), byPartition(committed(t, to, copied))
	at := kadm.Offsets{}
	for p := range int32(2) {
		same(t, fmt.Sprintf("partition %d", p), values(mirrored[p]), values(original[p]))
		at.AddOffset("lines", p, int64(len(original[p])), -1)
	}
	if t.Failed() {
		return
	}
	if err := kadm.NewClient(client(t, from)).CommitAllOffsets(t.Context(), "readers", at); err != nil {
		t.Fatal(err)
	}
	admin := kadm.NewClient(client(t, to))
	for p := range int32(2) {
		last := mirrored[p][len(mirrored[p])-1].Offset
		until(t, fmt.Sprintf("the group is behind record %d of partition %d", last, p), func() bool {
			offsets, err := admin.FetchOffsets(t.Context(), "readers")
			if err != nil {
				return false
			}
			o, ok := offsets.Lookup(copied, p)
			return ok && o.At == last+1
		})
	}
	m.kill()
}

func byPartition(records []*kgo.Record) map[int32][]*kgo.Record {
	out := map[int32][]*kgo.Record{}
	for _, r := range records {
		out[r.Partition] = append(out[r.Partition], r)
	}
	return out
}

func values(records []*kgo.Record) (out []string) {
	for _, r := range records {
		out = append(out, string(r.Key)+" "+string(r.Value))
	}
	return out
}

// The manual's file for MirrorMaker copies a topic with its settings, its old records and a group's offsets, and MirrorMaker has no warning.
func TestMovingFromKafka(t *testing.T) {
	jars := conformance(t)
	from, to := testenv.Kafka(t), newServer(t).Kafka
	page, err := os.ReadFile("../../../docs/operate/from-kafka.md")
	if err != nil {
		t.Fatal(err)
	}
	_, text, _ := strings.Cut(string(page), "```properties\n")
	text, _, _ = strings.Cut(text, "```")
	text = strings.NewReplacer("kafka:9092", from, "miracledb:9092", to).Replace(text)
	for _, often := range []string{"emit.checkpoints", "sync.group.offsets", "refresh.groups", "sync.topic.configs"} {
		text += often + ".interval.seconds=1\n"
	}
	properties := filepath.Join(t.TempDir(), "mirror.properties")
	if err := os.WriteFile(properties, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	source, target := kadm.NewClient(client(t, from)), kadm.NewClient(client(t, to))
	settings := map[string]*string{"cleanup.policy": new("compact"), "compression.type": new("zstd"), "compression.zstd.level": new("6"),
		"remote.storage.enable": new("false"), "max.message.bytes": new("104857600")}
	if _, err := source.CreateTopic(t.Context(), 1, 1, settings, "customers"); err != nil {
		t.Fatal(err)
	}
	var records []*kgo.Record
	for i := range 100 {
		records = append(records, &kgo.Record{Topic: "customers", Key: fmt.Append(nil, i), Value: []byte("{}"), Timestamp: time.Now().AddDate(0, -1, 0)})
	}
	at := kadm.Offsets{}
	at.AddOffset("customers", 0, 100, -1)
	if err := errors.Join(client(t, from).ProduceSync(t.Context(), records...).FirstErr(), source.CommitAllOffsets(t.Context(), "readers", at)); err != nil {
		t.Fatal(err)
	}
	t.Setenv("JAVA_TOOL_OPTIONS", "-Dlog4j2.level=WARN")
	m := start(t, jars, "org.apache.kafka.connect.mirror.MirrorMaker", properties)
	until(t, "the group's offset is copied", func() bool {
		offsets, _ := target.FetchOffsets(t.Context(), "readers")
		o, ok := offsets.Lookup("customers", 0)
		return ok && o.At == 100
	})
	settings["retention.ms"] = new("-1")
	if _, err := source.AlterTopicConfigs(t.Context(), []kadm.AlterConfig{{Name: "retention.ms", Value: settings["retention.ms"]}}, "customers"); err != nil {
		t.Fatal(err)
	}
	until(t, "the settings are copied", func() bool {
		described, err := target.DescribeTopicConfigs(t.Context(), "customers")
		return err == nil && !slices.ContainsFunc(described[0].Configs, func(c kadm.Config) bool { return settings[c.Key] != nil && *settings[c.Key] != c.MaybeValue() })
	})
	same(t, "the records", values(committed(t, to, "customers")), values(records))
	for line := range strings.Lines(m.output()) {
		// Java echoes its options, and MirrorMaker comments on its own class path before it reaches any server.
		if strings.HasPrefix(line, "Picked up JAVA_TOOL_OPTIONS") || strings.Contains(line, "All plugins have ServiceLoader manifests") {
			continue
		}
		if strings.Contains(line, "WARN") || strings.Contains(line, "ERROR") {
			t.Errorf("MirrorMaker says: %s", line)
		}
	}
}
