package backup

import (
	"encoding/hex"
	"encoding/json"
	"slices"
	"strings"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/views/catalog"
)

// maxPartitions bounds the partitions of one topic, as a catalog record names them.
const maxPartitions = 1 << 20

// topics follows which topics there are and where their partitions end, append by append.
type topics struct {
	list []*Topic // in order of creation
	byID map[log.TopicID]*Topic
	gaps gapFinder
	// points are those that it has seen.
	points []Point
	// intact reports whether the log still has the beginning of a partition; nil: that is not known.
	intact func(log.Partition) bool
}

func newTopics(from []Topic) (*topics, error) {
	t := &topics{byID: map[log.TopicID]*Topic{}, gaps: newGapFinder()}
	if len(from) == 0 {
		t.create(log.CatalogTopicID, log.CatalogTopic, 1)
	}
	for i := range from {
		one := from[i]
		id, err := parseTopicID(one.ID)
		if err != nil {
			return nil, err
		}
		one.Partitions = append([]Range(nil), one.Partitions...)
		one.Gaps = slices.Clone(one.Gaps)
		t.list = append(t.list, &one)
		t.byID[id] = &one
	}
	return t, nil
}

func parseTopicID(text string) (id log.TopicID, err error) {
	if n, err := hex.Decode(id[:], []byte(text[:min(len(text), 2*len(id))])); err != nil || n != len(id) || len(text) != 2*len(id) {
		return id, errs.New(errs.Corrupt, "invalid topic id %.80q", text)
	}
	return id, nil
}

func (t *topics) create(id log.TopicID, name string, partitions int32) *Topic {
	one := &Topic{ID: id.String(), Name: name, Partitions: make([]Range, partitions)}
	t.list = append(t.list, one)
	t.byID[id] = one
	return one
}

// observe takes one append in. Errors: Corrupt (it does not fit the ones before).
func (t *topics) observe(e *log.Entry) error {
	t.gaps.append(e)
	for i := range e.Batches {
		if e.Batches[i].Partition.Topic == log.CatalogTopicID {
			if err := t.catalog(e.Batches[i].Batch, e.Position); err != nil {
				return errs.New(errs.KindOf(err), "append %v: %w", e.Position, err)
			}
		}
	}
	for _, id := range e.Lacking {
		t.gaps.named(t.byID[id], e)
	}
	for i := range e.Batches {
		b := &e.Batches[i]
		one := t.byID[b.Partition.Topic]
		if one == nil || b.Partition.Index < 0 || int(b.Partition.Index) >= len(one.Partitions) {
			return errs.New(errs.Corrupt, "append %v: no topic %v with partition %d", e.Position, b.Partition.Topic, b.Partition.Index)
		}
		r := &one.Partitions[b.Partition.Index]
		if b.BaseOffset < r.End {
			return errs.New(errs.Corrupt, "append %v: offset %d of %s partition %d, which ends at %d", e.Position, b.BaseOffset, one.Name, b.Partition.Index, r.End)
		}
		if one.Name == catalog.TimeTopic {
			if err := t.notePoints(e, b.Batch); err != nil {
				return err
			}
		}
		t.gaps.batch(one, e, b, r.End)
		// Over Kafka, aborted records and markers take offsets that no append has.
		if r.End == 0 && b.BaseOffset > 0 && (len(one.Gaps) > 0 || t.intact == nil || !t.intact(b.Partition)) {
			r.Start = b.BaseOffset
		}
		r.End = b.BaseOffset + int64(b.Records)
	}
	return nil
}

func (t *topics) notePoints(e *log.Entry, batches []byte) error {
	return eachRecord(batches, func(r record.Record) error {
		if name, ok := strings.CutPrefix(string(r.Key), catalog.RestorePointKey); ok {
			t.points = append(t.points, Point{name, Position{e.Position}, e.Time})
		}
		return nil
	})
}

// catalog takes in the topic records of catalog batches.
func (t *topics) catalog(batches []byte, at log.Position) error {
	return eachRecord(batches, func(r record.Record) error {
		if r.Value == nil {
			return nil
		}
		var c log.CatalogRecord
		if err := json.Unmarshal(r.Value, &c); err != nil {
			return errs.New(errs.Corrupt, "catalog record at offset %d: %w", r.Offset, err)
		}
		if c.Topic == nil {
			return nil
		}
		id, err := parseTopicID(c.Topic.ID)
		if err != nil {
			return err
		}
		if err := limit.Check("the number of partitions", int64(c.Topic.Partitions), maxPartitions); err != nil {
			return err
		}
		one := t.byID[id]
		switch {
		case c.Topic.Dropped && one != nil:
			one.Dropped = &Position{at}
			t.gaps.dropped(one)
		case c.Topic.Dropped:
		case one == nil:
			t.gaps.created[t.create(id, c.Topic.Name, max(c.Topic.Partitions, 0))] = at.Sequence
		default:
			if one.internal() { // a table that was filled by its first transaction gets its name
				one.Name = c.Topic.Name
			}
			one.Partitions = append(one.Partitions, make([]Range, max(0, int(c.Topic.Partitions)-len(one.Partitions)))...)
		}
		return nil
	})
}

func (t *Topic) internal() bool { return log.IsInternalTopic(t.Name) }

// replayed reports whether a restore needs every record of the topic after its snapshot. A gap in the catalog has values of sequences,
// without which a restored sequence would repeat itself. Without the progress of its time, a publication would repeat changes. Only the
// server's own log is checked for those two; in a Kafka cluster the offsets of markers can pass for such a gap.
func (t *Topic) replayed(ownLog bool) bool {
	return !t.internal() || ownLog && (t.Name == log.CatalogTopic || t.Name == catalog.ProgressTopic)
}

// ownLog reports whether the backup is of a log in the server's data directory.
func (m *Manifest) ownLog() bool { return m.chain != nil || m.Snapshot != nil && m.Snapshot.Log }

// eachRecord visits the records of whole batches, checking their CRCs.
func eachRecord(batches []byte, visit func(record.Record) error) error {
	var it record.Iterator
	for len(batches) > 0 {
		b, rest, err := record.Parse(batches)
		if err != nil {
			return err
		}
		if err := it.Reset(b); err != nil {
			return err
		}
		for it.Next() {
			if err := visit(it.Record()); err != nil {
				return err
			}
		}
		if err := it.Err(); err != nil {
			return err
		}
		batches = rest
	}
	return nil
}

// snapshot returns the topics as a manifest keeps them.
func (t *topics) snapshot() []Topic {
	out := make([]Topic, len(t.list))
	for i, one := range t.list {
		out[i] = *one
		out[i].Partitions = append([]Range(nil), one.Partitions...)
	}
	return out
}

// mergedName is that of the entry which stands for all topics that were dropped before a repository's first append. No topic can have it.
const mergedName = "(dropped)"

// mergeDropped replaces the topics that were dropped before a Position by one entry, so that countRecords stays the same.
func mergeDropped(topics []Topic, before log.Position) (left []Topic) {
	var gone []Topic
	for _, t := range topics {
		if t.Dropped != nil && t.Dropped.Less(before) {
			gone = append(gone, t)
		} else {
			left = append(left, t)
		}
	}
	if len(gone) == 0 {
		return left
	}
	records := countRecords(gone)
	return append(left, Topic{ID: gone[0].ID, Name: mergedName, Dropped: gone[0].Dropped, Partitions: []Range{{records, records}}})
}
