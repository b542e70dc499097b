package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sort"
	"strconv"
	"strings"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
)

// Target says up to where a restore goes: exactly one of the four.
type Target struct {
	// Latest is the newest position in the repository.
	Latest bool
	// Time is the last append committed at or before it.
	Time time.Time
	// Point is the newest restore point with this name.
	Point string
	// Offsets is the last append that writes to one of the partitions, before the first that would take any of them over
	// its offset. An append is atomic, so if an offset lies before the end of its append, the target is the append before that one.
	Offsets []TargetOffset
}

// TargetOffset names one record.
type TargetOffset struct {
	Topic     string
	Partition int32
	Offset    int64
}

func (t TargetOffset) String() string {
	return fmt.Sprintf("%s/%d=%d", t.Topic, t.Partition, t.Offset)
}

func (t Target) String() string {
	switch {
	case t.Latest:
		return "the newest position"
	case t.Point != "":
		return fmt.Sprintf("restore point %q", t.Point)
	case !t.Time.IsZero():
		return t.Time.Format(time.RFC3339Nano)
	}
	texts := make([]string, len(t.Offsets))
	for i := range t.Offsets {
		texts[i] = t.Offsets[i].String()
	}
	return strings.Join(texts, ",")
}

// ParseTarget reads a target from its command line forms: "topic/partition=offset,…", RFC 3339, or latest. Errors:
// Invalid (none, several, or malformed).
func ParseTarget(offset, timestamp string, latest bool) (Target, error) {
	given := 0
	for _, is := range []bool{offset != "", timestamp != "", latest} {
		if is {
			given++
		}
	}
	if given != 1 {
		return Target{}, errs.New(errs.Invalid, "a restore needs exactly one target, got %d", given).
			WithHint("Give one of --to-latest, --to-offset topic/partition=offset, --to-timestamp 2026-11-22T10:00:00Z, --to-point NAME.")
	}
	if latest {
		return Target{Latest: true}, nil
	}
	if timestamp != "" {
		t, err := ParseTime(timestamp)
		return Target{Time: t}, err
	}
	var target Target
	for part := range strings.SplitSeq(offset, ",") {
		one, err := parseOffset(strings.TrimSpace(part))
		if err != nil {
			return Target{}, err
		}
		target.Offsets = append(target.Offsets, one)
	}
	return target, nil
}

// ParseTime reads a time in RFC 3339, or as psql prints it. A time without a zone is refused, because a wrong guess would cost hours of data.
func ParseTime(text string) (time.Time, error) {
	for _, layout := range []string{time.RFC3339, "2006-01-02 15:04:05Z07:00", "2006-01-02 15:04:05Z07"} {
		if t, err := time.Parse(layout, text); err == nil {
			return t, nil
		}
	}
	return time.Time{}, errs.New(errs.Invalid, "invalid RFC 3339 time %.80q", text).
		WithHint("Write it with a zone, like 2026-11-22T10:00:00Z, 2026-11-22T11:00:00.5+01:00 or '2026-11-22 11:00:00+01'.")
}

// ParseTargetOrPoint is ParseTarget with a fourth form, the name of a restore point.
func ParseTargetOrPoint(offset, timestamp, point string, latest bool) (Target, error) {
	if point == "" {
		return ParseTarget(offset, timestamp, latest)
	}
	if offset != "" || timestamp != "" || latest {
		return Target{}, errs.New(errs.Invalid, "a restore takes one target: a restore point cannot be combined with another")
	}
	return Target{Point: point}, nil
}

func parseOffset(text string) (t TargetOffset, err error) {
	place, number, ok := strings.Cut(text, "=")
	slash := strings.LastIndexByte(place, '/')
	if ok && slash > 0 {
		var partition int64
		partition, err = strconv.ParseInt(place[slash+1:], 10, 32)
		if err == nil {
			t = TargetOffset{Topic: place[:slash], Partition: int32(partition)}
			t.Offset, err = strconv.ParseInt(number, 10, 64)
		}
	}
	if !ok || slash <= 0 || err != nil || t.Partition < 0 || t.Offset < 0 {
		return t, errs.New(errs.Invalid, "invalid offset %.80q", text).WithHint("Write topic/partition=offset, such as orders/0=1234.")
	}
	return t, nil
}

// findTime finds the last append at or before t.
func (p *plan) findTime(ctx context.Context, s Store, t time.Time) error {
	m := p.manifest
	switch {
	case t.After(m.Covered):
		return errs.New(errs.NotFound, "the repository reaches %s, the target is %s", instant(m.Covered), instant(t)).
			WithHint("Restore to the newest position with --to-latest, or make a newer backup.")
	case len(p.blocks) == 0 || t.Before(m.FromTime):
		return errs.New(errs.NotFound, "the history in the repository begins at %s, the target is %s", instant(m.FromTime), instant(t))
	}
	n := sort.Search(len(p.blocks), func(i int) bool { return p.blocks[i].FirstTime.After(t) })
	b := &p.blocks[n-1]
	if !b.LastTime.After(t) {
		p.at, p.time = b.Last.Position, b.LastTime
		return nil
	}
	raw, err := fetch(ctx, s, b)
	if err != nil {
		return err
	}
	return b.visit(raw, func(it item) error {
		if !it.entry.Time.After(t) {
			p.at, p.time = it.entry.Position, it.entry.Time
		}
		return nil
	})
}

// findPoint finds the newest restore point with a name.
func (p *plan) findPoint(name string) error {
	found := 0
	for _, point := range p.manifest.Points {
		if point.Name == name {
			p.at, p.time, found = point.At.Position, point.Time, found+1
		}
	}
	if found == 0 {
		return errs.New(errs.NotFound, "the repository has no restore point %q from %s to %s", name, instant(p.manifest.FromTime), instant(p.manifest.Covered)).
			WithHint("`miracledb backup points` lists them.")
	}
	if found > 1 {
		p.warnings = append(p.warnings, fmt.Sprintf("%d restore points are named %q; the newest is used", found, name))
	}
	return nil
}

// appendAt reads the Position and commit time of the append with a sequence; ok is false when the blocks do not have it.
func (p *plan) appendAt(ctx context.Context, s Store, sequence uint64) (e log.Entry, ok bool, err error) {
	n := sort.Search(len(p.blocks), func(i int) bool { return p.blocks[i].Last.Sequence >= sequence })
	if n == len(p.blocks) {
		return e, false, nil
	}
	b := &p.blocks[n]
	if b.Last.Sequence == sequence {
		return log.Entry{Position: b.Last.Position, Time: b.LastTime}, true, nil
	}
	if b.First.Sequence == sequence {
		return log.Entry{Position: b.First.Position, Time: b.FirstTime}, true, nil
	}
	raw, err := fetch(ctx, s, b)
	if err != nil {
		return e, false, err
	}
	err = b.visit(raw, func(it item) error {
		if it.entry.Position.Sequence == sequence {
			e, ok = log.Entry{Position: it.entry.Position, Time: it.entry.Time}, true
		}
		return nil
	})
	return e, ok, err
}

func instant(t time.Time) string { return t.UTC().Format(time.RFC3339Nano) }

// findOffsets finds the last append to some partitions before one of them passes its offset. The search begins again after a block that is
// known to be damaged, and succeeds if what follows shows that the target lies there.
func (p *plan) findOffsets(ctx context.Context, s Store, limits map[log.Partition]int64, known damageSet, progress func(done, total int64)) error {
	blocks, partial := p.blocks, p.manifest.trimmed()
	var skipped error
	for {
		p.at, p.time, p.leftOut = log.Position{}, time.Time{}, nil
		err := p.searchOffsets(ctx, s, blocks, partial, limits, progress)
		block, ok := errors.AsType[blockError](err)
		if !ok || !errs.Is(err, errs.Corrupt) {
			if skipped != nil && (errs.Is(err, errs.NotFound) || err == nil && p.at.IsZero()) {
				return skipped
			}
			return err
		}
		known.note(err)
		next := slices.IndexFunc(blocks, func(b Block) bool { return b.object() == block.object }) + 1
		for next < len(blocks) && blocks[next].First == blocks[next-1].Last { // it begins with the rest of an append
			next++
		}
		blocks, partial, skipped = blocks[next:], true, err
	}
}

// searchOffsets reads blocks until one of the partitions would pass its offset. partial says that they lack the log's beginning.
func (p *plan) searchOffsets(ctx context.Context, s Store, blocks []Block, partial bool, limits map[log.Partition]int64, progress func(done, total int64)) error {
	m := p.manifest
	// Without the log's beginning, a partition may have passed its offset before the first block. begins has where each stood then.
	begins, reached := map[log.Partition]int64{}, map[log.Partition]bool{}
	done, passed := int64(0), false
	var previous log.Entry
	for e, err := range entries(ctx, s, blocks, func(b *Block) { done += b.Raw; progress(done, m.Raw) }) {
		if err != nil {
			return err
		}
		written := findWritten(&e, limits)
		for partition, offsets := range written {
			if _, seen := begins[partition]; !seen {
				begins[partition] = offsets.first
			}
			if offsets.last >= limits[partition] {
				reached[partition] = true
			}
			passed = passed || offsets.first > limits[partition]
		}
		if len(written) > 0 && !passed {
			p.at, p.time = e.Position, e.Time
			if p.leftOut = m.describeDivided(written, limits); p.leftOut != nil {
				p.at, p.time, passed = previous.Position, previous.Time, true
			}
		}
		previous = e
		if passed && (!partial || len(begins) == len(limits)) || len(reached) == len(limits) {
			break
		}
	}
	if p.leftOut != nil && p.at.IsZero() {
		return errs.New(errs.NotFound, "the history in the repository has no append before the target: %s", p.leftOut[0])
	}
	for partition, most := range limits {
		t := m.topicOf(partition)
		begin, seen := begins[partition]
		if !seen {
			begin = t.Partitions[partition.Index].End
		}
		if partial && (begin > most+1 || begin > most && p.at.IsZero()) {
			return errs.New(errs.NotFound, "the history in the repository begins at offset %d of %s partition %d, the target is %d", begin, t.Name, partition.Index, most)
		}
	}
	return nil
}

// offsetRange is the first and the last offset that an append has in a partition.
type offsetRange struct{ first, last int64 }

// findWritten returns what an append writes to the partitions that have a limit. A large append has several batches in one partition.
func findWritten(e *log.Entry, limits map[log.Partition]int64) map[log.Partition]offsetRange {
	written := map[log.Partition]offsetRange{}
	for _, b := range e.Batches {
		if _, named := limits[b.Partition]; !named {
			continue
		}
		offsets, seen := written[b.Partition]
		if !seen {
			offsets.first = b.BaseOffset
		}
		offsets.last = b.BaseOffset + int64(b.Records) - 1
		written[b.Partition] = offsets
	}
	return written
}

// describeDivided describes the partitions in which a limit would divide an append, or returns nil.
func (m *Manifest) describeDivided(written map[log.Partition]offsetRange, limits map[log.Partition]int64) (texts []string) {
	for partition, offsets := range written {
		if offsets.last > limits[partition] {
			texts = append(texts, fmt.Sprintf("%s/%d ends before offset %d, because offsets %[3]d to %d were written together",
				m.topicOf(partition).Name, partition.Index, offsets.first, offsets.last))
		}
	}
	slices.Sort(texts)
	return texts
}

// topicOf returns the topic of a partition that limits has returned.
func (m *Manifest) topicOf(partition log.Partition) *Topic {
	return &m.Topics[slices.IndexFunc(m.Topics, func(t Topic) bool { return t.ID == partition.Topic.String() })]
}

// limits resolves the offsets of a target to partitions.
func (m *Manifest) limits(targets []TargetOffset) (map[log.Partition]int64, error) {
	limits := map[log.Partition]int64{}
	for _, t := range targets {
		partition, err := m.partition(t)
		if err != nil {
			return nil, err
		}
		if old, twice := limits[partition]; !twice || t.Offset < old {
			limits[partition] = t.Offset
		}
	}
	return limits, nil
}

// partition finds the partition that holds the record: of the newest topic of that name which does.
func (m *Manifest) partition(t TargetOffset) (log.Partition, error) {
	err := errs.New(errs.NotFound, "backup %s has no topic %s", m.ID, t.Topic)
	for i := range slices.Backward(m.Topics) {
		topic := &m.Topics[i]
		if topic.Name != t.Topic {
			continue
		}
		if int(t.Partition) >= len(topic.Partitions) {
			err = errs.New(errs.NotFound, "topic %s has %d partitions in backup %s", t.Topic, len(topic.Partitions), m.ID)
			continue
		}
		r := topic.Partitions[t.Partition]
		if t.Offset >= r.Start && t.Offset < r.End {
			id, err := parseTopicID(topic.ID)
			return log.Partition{Topic: id, Index: t.Partition}, err
		}
		err = errs.New(errs.NotFound, "backup %s holds offsets %d to %d of %s partition %d, the target is %d", m.ID, r.Start, r.End-1, t.Topic, t.Partition, t.Offset)
		if r.Start == r.End {
			err = errs.New(errs.NotFound, "%s partition %d is empty in backup %s", t.Topic, t.Partition, m.ID)
		}
	}
	return log.Partition{}, err
}
