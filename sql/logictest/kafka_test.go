package logictest

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// keySeparator is between a record's key and its value.
const keySeparator = " => "

func (r *run) kafkaClient(st *step, options ...kgo.Opt) *kgo.Client {
	if r.server.kafka() == "" {
		r.t.Fatalf("line %s: %s has no topics: the case needs \"without %[2]s\"", st.line, r.name)
	}
	c, err := kgo.NewClient(append(options, kgo.SeedBrokers(r.server.kafka()))...)
	if err != nil {
		r.t.Fatal(err)
	}
	return c
}

// produce returns when SQL sees the records. Its answer has a line for each record that was refused.
func (r *run) produce(st *step) (refused []string) {
	ctx, cancel := context.WithTimeout(r.t.Context(), messageTimeout)
	defer cancel()
	c := r.kafkaClient(st, kgo.AllowAutoTopicCreation(), kgo.ProducerLinger(0))
	defer c.Close()
	for _, line := range st.messages {
		record := &kgo.Record{Topic: st.topic, Value: []byte(line)}
		if key, value, keyed := strings.Cut(line, keySeparator); keyed {
			record.Key, record.Value = []byte(key), []byte(value)
		}
		if string(record.Value) == "NULL" {
			record.Value = nil
		}
		if err := c.ProduceSync(ctx, record).FirstErr(); err != nil {
			refused = append(refused, "ERROR "+err.Error())
		}
	}
	r.administer("SET miracledb.read = latest; SELECT 1")
	return refused
}

func (r *run) consume(st *step) (lines []string) {
	ctx, cancel := context.WithTimeout(r.t.Context(), messageTimeout)
	defer cancel()
	c := r.kafkaClient(st, kgo.ConsumeTopics(st.topic), kgo.KeepControlRecords())
	defer c.Close()
	ends, err := kadm.NewClient(c).ListEndOffsets(ctx, st.topic)
	if err == nil {
		err = ends.Error()
	}
	if err != nil {
		return []string{"ERROR " + err.Error()}
	}
	unread := maps.Clone(ends[st.topic])
	maps.DeleteFunc(unread, func(_ int32, end kadm.ListedOffset) bool { return end.Offset == 0 })
	var records []*kgo.Record
	for len(unread) > 0 {
		fetches := c.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return []string{"ERROR " + err.Error()}
		}
		for _, record := range fetches.Records() {
			if records = append(records, record); record.Offset+1 >= unread[record.Partition].Offset {
				delete(unread, record.Partition)
			}
		}
	}
	slices.SortStableFunc(records, func(a, b *kgo.Record) int { return int(a.Partition - b.Partition) })
	for _, record := range records {
		switch {
		case record.Attrs.IsControl():
		case record.Key == nil:
			lines = append(lines, formatValue(record.Value))
		default:
			lines = append(lines, string(record.Key)+keySeparator+formatValue(record.Value))
		}
	}
	return lines
}
