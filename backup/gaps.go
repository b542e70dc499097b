package backup

import (
	"context"
	"sort"
	"time"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
)

// Gap is a range of appends among which the blocks lack records of a topic: retention, DeleteRecords, compaction or the topic's drop
// had removed them from the log before a backup read it. A restore never replays across one.
type Gap struct {
	// From and To are sequences, both included.
	From uint64 `json:"from"`
	To   uint64 `json:"to"`
	// Time is not after the commit time of From.
	Time time.Time `json:"time"`
}

// gapFinder attributes missing records to topics while one backup reads the log. The log says which appends lack something, but not
// always what: the offsets of a partition tell whether it was affected.
type gapFinder struct {
	// lacking are the runs of appends that lack something.
	lacking []Gap
	// created and seen are the sequences of a topic's creation and of a partition's last batch; 0: before this backup.
	created map[*Topic]uint64
	seen    map[log.Partition]uint64
	read    map[*Topic]bool // it had a batch
	found   map[*Topic]bool // its last Gap is of this backup
}

func newGapFinder() gapFinder {
	return gapFinder{created: map[*Topic]uint64{}, seen: map[log.Partition]uint64{}, read: map[*Topic]bool{}, found: map[*Topic]bool{}}
}

func (g *gapFinder) append(e *log.Entry) {
	if !e.Thinned && !e.Purged || e.Lacking != nil { // see named
		return
	}
	at := e.Position.Sequence
	if n := len(g.lacking); n > 0 && g.lacking[n-1].To+1 == at {
		g.lacking[n-1].To = at
	} else {
		g.lacking = append(g.lacking, Gap{at, at, e.Time})
	}
}

// batch checks a batch for missing records, before it and within it. end is the partition's end offset before the batch.
func (g *gapFinder) batch(t *Topic, e *log.Entry, b *log.PartitionBatch, end int64) {
	if b.BaseOffset > end {
		g.blame(t, g.seen[b.Partition]+1)
	}
	if e.Thinned && partial(b) {
		g.blame(t, e.Position.Sequence)
	}
	g.seen[b.Partition], g.read[t] = e.Position.Sequence, true
}

// partial reports whether compaction has taken records out of a batch.
func partial(b *log.PartitionBatch) bool {
	left := int32(0)
	for h, err := range record.Batches(b.Batch) {
		if err == nil {
			left += h.Count
		}
	}
	return left < b.Records
}

// dropped handles the drop of a topic. A topic's files leave the log all at once, so if this backup has read a batch of the topic, the drop
// had removed nothing yet.
func (g *gapFinder) dropped(t *Topic) {
	if !g.read[t] {
		g.blame(t, 0)
	}
}

// blame notes that a topic may lack records of every lacking append from a sequence on.
func (g *gapFinder) blame(t *Topic, from uint64) {
	from = max(from, g.created[t])
	i := sort.Search(len(g.lacking), func(i int) bool { return g.lacking[i].To >= from })
	if i == len(g.lacking) {
		return
	}
	g.add(t, Gap{max(from, g.lacking[i].From), g.lacking[len(g.lacking)-1].To, g.lacking[i].Time})
}

// named records a gap for a topic that the log itself reports as lacking records of an append. In a Kafka cluster the offsets cannot show
// that, because transaction markers leave holes in them too.
func (g *gapFinder) named(t *Topic, e *log.Entry) {
	if t != nil {
		g.add(t, Gap{e.Position.Sequence, e.Position.Sequence, e.Time})
	}
}

// add widens a topic's gap of this backup.
func (g *gapFinder) add(t *Topic, gap Gap) {
	if !g.found[t] {
		t.Gaps, g.found[t] = append(t.Gaps, gap), true
	}
	last := &t.Gaps[len(t.Gaps)-1]
	last.To = gap.To
	if gap.From < last.From {
		last.From, last.Time = gap.From, gap.Time
	}
}

// findTails finds the partitions whose last records up to end are missing.
func (t *topics) findTails(l log.Log, end log.Position) {
	for id, one := range t.byID {
		if len(t.gaps.lacking) == 0 || one.Dropped != nil {
			continue
		}
		if _, there := l.TopicByID(id); !there {
			t.gaps.dropped(one)
			if t.gaps.found[t.byID[log.CatalogTopicID]] { // The record of its drop may have been pruned.
				one.Dropped = &Position{end}
			}
			continue
		}
		for i, r := range one.Partitions {
			p := log.Partition{Topic: id, Index: int32(i)}
			if next, err := l.EndAt(p, end); err != nil || next > r.End { // err: dropped meanwhile
				t.gaps.blame(one, t.gaps.seen[p]+1)
			}
		}
	}
}

// topicsWithGaps returns the backup's topics. An older format recorded no gaps, so its blocks are read: an append that lacks something
// has no batch, or a partial one.
func (m *Manifest) topicsWithGaps(ctx context.Context, s Store, blocks []Block) ([]Topic, error) {
	if m.format >= manifestFormat {
		return m.Topics, nil
	}
	state, err := newTopics(nil)
	if err != nil {
		return nil, err
	}
	for e, err := range entries(ctx, s, blocks, func(*Block) {}) {
		if err != nil {
			return nil, err
		}
		e.Thinned = len(e.Batches) == 0
		for i := range e.Batches {
			e.Thinned = e.Thinned || partial(&e.Batches[i])
		}
		if err := state.observe(&e); err != nil {
			return nil, err
		}
	}
	return state.snapshot(), nil
}
