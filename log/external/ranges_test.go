package external

import (
	"reflect"
	"testing"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/log/topics"
)

func TestOnlyRangesNeedTheNewVersion(t *testing.T) {
	plain := sample()
	ranged := commit{version: rangeVersion, position: position(7), refs: []ref{{kind: refRange, partition: log.Partition{Index: 3}, base: 5, count: 9}}}
	p := ranged.encode(nil)
	if got, err := decodeCommit(p); err != nil || !reflect.DeepEqual(got, ranged) || plain.encode(nil)[0] != 2 {
		t.Errorf("got %+v, %v", got, err)
	}
	if p[0] = formatVersion; func() error { _, err := decodeCommit(p); return err }() == nil {
		t.Error("a range in a record of version 2 is accepted")
	}
}

func TestABacklogIsBoundedForEachShard(t *testing.T) {
	l, id := &Log{opts: Options{Shard: log.Shard{Index: 1, Count: 2}}}, log.TopicID{9}
	l.ranger.init()
	l.mu.summary, l.mu.topics = newSummary(log.TopicID{}), topics.NewSet()
	l.mu.topics.Apply(log.TopicRecord{ID: id.String(), Name: "t", Partitions: 4, Sharded: true})
	l.ranger.measured(id, rangeBytes, 1000)
	for i, stable := range []int64{3000, 500, 1000, 1} {
		l.ranger.mu.stable[log.Partition{Topic: id, Index: int32(i)}] = stable
	}
	var rounds [][4]int64
	for more := true; more; {
		var refs []ref
		var counts [4]int64
		refs, more = l.takeRanges()
		for _, r := range refs {
			if r.base != l.mu.partition(r.partition).Ranged {
				t.Fatalf("%+v leaves a gap", r)
			}
			counts[r.partition.Index] = r.count
			l.mu.place(&stretch{ref: r})
		}
		rounds = append(rounds, counts)
	}
	if want := [][4]int64{{750, 125, 250, 1}, {750, 125, 250, 0}, {750, 125, 250, 0}, {750, 125, 250, 0}}; !reflect.DeepEqual(rounds, want) {
		t.Errorf("the appends have %v offsets, want %v", rounds, want)
	}
}

func TestRecordsOfANewProducerIDAreNotReadTwice(t *testing.T) {
	l, p := &Log{}, log.Partition{Topic: log.TopicID{9}}
	l.mu.summary, l.mu.topics = newSummary(log.TopicID{}), topics.NewSet()
	var data []byte
	for offset, producer := range []int64{5, 7} {
		var b record.Builder
		b.Add(0, nil, []byte("x"))
		one, err := b.Build()
		if err != nil {
			t.Fatal(err)
		}
		record.SetProducer(one, log.TxnProducer{ID: producer}, 0, true)
		record.SetBaseOffset(one, int64(offset))
		data = append(data, one...)
	}
	r := &rangeRead{ref: ref{partition: p, count: 2}, topic: binding{Name: "t"}}
	if err := l.takeFetch(t.Context(), r, fetched{data: data}); err != nil {
		t.Fatal(err)
	}
	l.noteProducer(7)
	if err := l.advanceRange(r); err != nil || len(r.out) != 1 || r.out[0].BaseOffset != 0 {
		t.Errorf("the range has %d batches, want the other producer's alone: %v", len(r.out), err)
	}
}

func TestElect(t *testing.T) {
	follows := log.ShardMember{Member: log.Member{Follow: true}}
	for name, c := range map[string]struct {
		members []candidacy
		writer  int
		term    uint64
	}{
		"nobody has caught up":     {[]candidacy{{Term: 2}, {}}, -1, 2},
		"the writer stays":         {[]candidacy{{Fit: true, Term: 2}, {Chosen: true, Term: 2}}, 1, 2},
		"a deposed writer returns": {[]candidacy{{Fit: true, Chosen: true, Term: 1}, {Chosen: true, Term: 2}}, 1, 2},
		"the writer has gone":      {[]candidacy{{Term: 2}, {ShardMember: follows, Fit: true}, {Fit: true}}, 2, 3},
	} {
		if writer, v := elect(c.members); writer != c.writer || v.Term != c.term {
			t.Errorf("%s: member %d writes in term %d, want %d in %d", name, writer, v.Term, c.writer, c.term)
		}
	}
}
