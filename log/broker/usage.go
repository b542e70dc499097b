package broker

import (
	"math"
	"slices"
	"time"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/segment"
)

// This file computes which segments of a topic have expired, and reports each topic's size on disk. The report shows the bytes that would
// be gone but for a pin: a Position after which some reader, such as a backup, has yet to read the log.

// expiryFunc returns a function that computes the offset below which a partition of t may lose its segments, or -1 if it keeps them all. A segment
// always stays if it has an append whose sequence is above the parameter kept. The function considers retention and Options.Cut, but not
// compaction.
func (b *Broker) expiryFunc(t *log.Topic, now time.Time, history *log.History, kept uint64) func([]segment.Info) int64 {
	deletes, compacts := t.Cleanup()
	if t.ID == log.CatalogTopicID {
		return func([]segment.Info) int64 { return -1 }
	}
	age, size := b.RetentionMS(t), b.retention(t, "retention.bytes")
	cut := uint64(0) // The appends up to this sequence may be removed regardless of retention.
	h := *history
	// The clock was set back after its forward jump. Retention judges records by the clock, so that jump does not suspend it.
	if now.Before(h.Jumped) {
		h.Jumped = time.Time{}
	}
	if since := h.RetentionSuspendedSince(); !since.IsZero() && now.Sub(since).Milliseconds() < age {
		age = -1 // Retention by age is suspended, after a restore to the past or a forward jump of the clock.
	}
	if b.opts.Cut != nil && !compacts {
		cut = min(kept, b.settledAt(b.opts.Cut(t.ID)))
	}
	return func(infos []segment.Info) int64 {
		start := int64(-1)
		if deletes {
			start = b.firstRetainedOffset(age, size, infos, now, kept)
		}
		if cut > 0 {
			// With these limits every segment counts as expired, so only the sequence in the variable cut stops the removal.
			const anyAge, noBytes = -1, 0
			start = max(start, b.firstRetainedOffset(anyAge, noBytes, infos, now, cut))
		}
		return start
	}
}

// Usage is the size of a topic's segments.
type Usage struct {
	Topic   log.Topic
	Dropped bool
	Bytes   int64
	// Held is the number of bytes that would be removed if no reader had pinned the log. Holder names the reader with the oldest pin.
	Held   int64
	Holder string
}

// Usage returns the size on disk of each topic, including the dropped topics that still have files.
func (b *Broker) Usage() []Usage {
	return b.usage(func(topic log.TopicID) (pin, uint64) {
		lowest := b.pins.of(topic)
		return lowest, b.removableBehind(lowest)
	})
}

// usage returns the size on disk of each topic. pinOf returns a topic's pin, and the sequence of the newest append that may be removed.
// Usage.Held counts the expired segments that have a later append, and the topics that were dropped after the pin.
func (b *Broker) usage(pinOf func(log.TopicID) (_ pin, kept uint64)) (all []Usage) {
	now, history := b.opts.Clock.Now(), b.History()
	for _, t := range b.Topics() {
		u := Usage{Topic: t}
		pin, kept := pinOf(t.ID)
		expired := b.expiryFunc(&t, now, &history, math.MaxUint64) // what would expire without any pin
		for i := range t.Partitions {
			p := log.Partition{Topic: t.ID, Index: i}
			store := b.durable.store(p)
			bounds, err := b.Bounds(p)
			if store == nil || err != nil {
				continue
			}
			infos, _ := store.Segments()
			start := max(bounds.Start, expired(infos))
			for _, s := range infos {
				u.Bytes += s.Size
				if s.Next <= start && s.Last > kept {
					u.Held, u.Holder = u.Held+s.Size, pin.holder
				}
			}
		}
		all = append(all, u)
	}
	b.durable.mu.RLock()
	dropped := slices.Clone(b.durable.mu.state.dropped)
	b.durable.mu.RUnlock()
	for _, d := range dropped {
		u := Usage{Topic: d.topic, Dropped: true}
		for i := range d.topic.Partitions {
			u.Bytes += b.Size(log.Partition{Topic: d.topic.ID, Index: i})
		}
		if pin, _ := pinOf(d.topic.ID); d.at.Sequence > pin.sequence() {
			u.Held, u.Holder = u.Bytes, pin.holder
		}
		all = append(all, u)
	}
	return all
}
