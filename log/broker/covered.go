package broker

import (
	"slices"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/segment"
)

// A backup that has the stores at some Position need not copy the segments whose records those stores already contain. Such segments are
// called covered. This file finds them, and lets a restore open the log without them.

// Prefix lists the covered segments of one partition, which are its oldest, in a copy of the log's files (Linked).
type Prefix struct {
	Partition log.Partition
	// End is the offset after their last record.
	End   int64
	Paths []string
}

// Covered returns, for each partition that has any, the segments whose records have all taken effect at or before a Position. A reader
// in log order that has reached that Position never needs them.
func (b *Broker) Covered(l *Linked, at log.Position) (prefixes []Prefix) {
	settled := b.settledAt(at)
	for p, files := range l.segments {
		_, index := b.keys.get(p)
		isIndexIncomplete := index != nil && !l.indexed[p]
		if len(files.Segments) == 0 || isIndexIncomplete {
			continue // a key index that is being built needs the records
		}
		last := settled
		if !l.open[p] && files.Segments[len(files.Segments)-1].Last <= at.Sequence { // no transaction of the partition ends after at
			last = at.Sequence
		}
		prefix := Prefix{Partition: p}
		for i, one := range files.Segments {
			if one.Last > last {
				break
			}
			prefix.End = endOfSegment(files, i)
			prefix.Paths = append(prefix.Paths, segment.Paths(l.opts.segments(l.opts.directories(), p), one)...)
		}
		if len(prefix.Paths) > 0 {
			prefixes = append(prefixes, prefix)
		}
	}
	return prefixes
}

func endOfSegment(files segment.State, i int) int64 {
	if i+1 < len(files.Segments) {
		return files.Segments[i+1].Base
	}
	return files.End
}

// leaveOut removes a partition's segments below a new start offset from the snapshot, because a restore has not installed their files.
func (s *snapshot) leaveOut(m log.StartMove) {
	files, ok := s.segments[m.Partition]
	if !ok {
		return
	}
	files.Segments = slices.DeleteFunc(files.Segments, func(one segment.SegmentState) bool { return one.Base < m.Start })
	s.segments[m.Partition] = files
}

// builtPartitions returns the partitions whose index is complete.
func (k *keyIndex) builtPartitions() map[log.Partition]bool {
	k.mu.RLock()
	defer k.mu.RUnlock()
	built := map[log.Partition]bool{}
	for p, one := range k.mu.partitions {
		built[p] = one.isBuilt()
	}
	return built
}
