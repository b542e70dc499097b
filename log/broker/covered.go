package broker

import (
	"slices"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/segment"
)

// A backup that has the server's tables, streams and views at some Position need not copy the segments whose records they already contain. Such
// segments are called covered. This file finds them, and lets a restore open the log without them.

// Prefix lists the oldest segments of one partition, which a backup may leave out because its tables and streams already contain their records.
// Paths are their files in a copy of the log (Linked).
type Prefix struct {
	Partition log.Partition
	// End is the offset after the last record in those segments.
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
			continue // The partition has no segments, or its key index is still being built and needs the records.
		}
		last := settled
		// The partition has no open transaction and no append after the Position at, so all its records have taken effect by then.
		if !l.open[p] && files.Segments[len(files.Segments)-1].Last <= at.Sequence {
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

// builtPartitions reports, for each partition with a key index, whether that index is completely built.
func (k *keyIndex) builtPartitions() map[log.Partition]bool {
	k.mu.RLock()
	defer k.mu.RUnlock()
	built := map[log.Partition]bool{}
	for p, one := range k.mu.partitions {
		built[p] = one.isBuilt()
	}
	return built
}
