package walsender

import (
	"context"
	"slices"

	"github.com/miracledb/miracledb/internal/iolock"
	"github.com/miracledb/miracledb/log"
)

// A single node ends its ticks by its own timing, and a replay after a crash would end them elsewhere. It would then not know the rows that a
// view had at the Position from which a subscriber resumes. So the ends of ticks are stored in the log before a subscriber learns of them.

const (
	// cutsKey is the key of the records that list them. No slot has that name.
	cutsKey = "-cuts"
	// The Positions of the topic's last maxImplied records count as listed. Otherwise each list would call for the next one.
	maxImplied = 64
)

// cutRecorder knows which ends of ticks a replay would find.
type cutRecorder struct {
	iolock.Mutex
	// All those up to listed are stored, and so are the Positions in implied.
	listed  log.Position
	implied []log.Position
}

// loadCuts reads the whole ledger, and returns the Positions at which a replay must end a tick.
func (s *Slots) loadCuts(ctx context.Context) (cuts []log.Position, err error) {
	durable := s.o.Views.DurablePosition()
	var offsets []int64
	err = s.ledger.load(ctx, func(offset int64, e entry) {
		offsets = append(offsets[max(0, len(offsets)-maxImplied):], offset)
		cuts = append(cuts, slices.DeleteFunc(e.Cuts, func(at log.Position) bool { return !durable.Less(at) })...)
	})
	p, _ := s.ledger.partition()
	for _, offset := range offsets {
		if at, err := s.o.Log.PositionOf(p, offset); err == nil { // A record without a known Position is older than any replay.
			cuts = append(cuts, at)
		}
	}
	for _, e := range s.ledger.slots() {
		cuts = append(cuts, e.Confirmed)
	}
	return slices.DeleteFunc(cuts, func(at log.Position) bool { return !durable.Less(at) }), err
}

// Cuts returns the Positions at which the replay of this start must end a tick.
func (s *Slots) Cuts() []log.Position { return s.replayCuts }

// imply notes the Position of a new record.
func (c *cutRecorder) imply(at log.Position) {
	c.implied = append(c.implied[max(0, len(c.implied)+1-maxImplied):], at)
}

// recordCuts returns once a replay would end a tick wherever this run has, up to a Position.
func (t *Term) recordCuts(ctx context.Context, through log.Position) error {
	c := &t.cuts
	c.Lock()
	defer c.Unlock()
	if durable := t.o.Views.DurablePosition(); c.listed.Less(durable) {
		c.listed = durable
	}
	if !c.listed.Less(through) {
		return nil
	}
	marks, err := t.o.Views.MarksAfter(c.listed)
	isMissing := func(at log.Position) bool { return !through.Less(at) && !slices.Contains(c.implied, at) }
	if err != nil || !slices.ContainsFunc(marks, isMissing) {
		return err
	}
	at, err := t.ledger.append(ctx, t.log, cutsKey, &entry{Cuts: marks})
	if err == nil {
		c.listed = marks[len(marks)-1]
		c.imply(at)
	}
	return err
}
