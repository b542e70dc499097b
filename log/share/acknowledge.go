package share

import (
	"errors"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
)

// ErrNotHeld is returned when a member acknowledges a record that it does not currently hold.
var ErrNotHeld = errors.New("the member does not have the record")

// Verdict is a member's acknowledgement of one record that it holds. The numbers are Kafka's acknowledge types.
type Verdict = int8

// The verdicts. A member sends Gap for an offset at which it found no record.
const (
	Gap     Verdict = 0
	Accept  Verdict = 1
	Release Verdict = 2
	Reject  Verdict = 3
	Renew   Verdict = 4
)

// Ack acknowledges the records from First to Last, with one verdict for all or one for each.
type Ack struct {
	First, Last int64
	Verdicts    []Verdict
}

// Check validates acknowledgements independently of the state: they must be in offset order and name no offset twice. Errors: Invalid,
// ErrNotHeld (for an offset that is named twice).
func Check(acks []Ack) error {
	first, next := int64(0), int64(0)
	for _, a := range acks {
		n := int64(len(a.Verdicts))
		switch {
		case a.First < first || a.Last < a.First:
			return errs.New(errs.Invalid, "acknowledgement of the records %d to %d: out of order", a.First, a.Last)
		case a.First < next:
			return errs.New(errs.Conflict, "%w: %d", ErrNotHeld, a.First)
		case n != 1 && n != a.Last-a.First+1:
			return errs.New(errs.Invalid, "acknowledgement of the records %d to %d: %d verdicts", a.First, a.Last, n)
		case slices.ContainsFunc(a.Verdicts, func(v Verdict) bool { return v < Gap || v > Renew }):
			return errs.New(errs.Invalid, "acknowledgement of the records %d to %d: unknown verdict", a.First, a.Last)
		}
		first, next = a.First, a.Last+1
	}
	return nil
}

// Acknowledge applies a member's acknowledgements, all or none. They must have passed Check. Offsets below the start are ignored. Errors:
// Invalid (the records were never delivered), ErrNotHeld.
func (p *Partition) Acknowledge(now time.Time, member string, acks []Ack, l Limits) error {
	for _, a := range acks {
		if a.Last >= p.start && a.Last >= p.end() {
			return errs.New(errs.Invalid, "the records %d to %d have not been delivered yet", a.First, a.Last)
		}
		for i := p.find(a.First); i < len(p.spans) && p.spans[i].first <= a.Last; i++ {
			if s := &p.spans[i]; s.status != Acquired || s.member != member {
				return errs.New(errs.Conflict, "%w: %d", ErrNotHeld, max(a.First, s.first))
			}
		}
	}
	// The spans are rebuilt in one pass. move takes the records below an offset from left, splitting a span if necessary, applies judge to
	// them, and adds them to out.
	left, out := p.spans, make([]span, 0, len(p.spans)+2*len(acks))
	move := func(before int64, judge func(*span)) {
		for len(left) > 0 && left[0].first < before {
			s := left[0]
			if s.last < before {
				left = left[1:]
			} else {
				s.last, left[0].first = before-1, before
			}
			judge(&s)
			out = append(out, s)
		}
	}
	unchanged := func(*span) {}
	for _, a := range acks {
		for i := 0; i < len(a.Verdicts); {
			first, last, verdict := a.First+int64(i), a.Last, a.Verdicts[i]
			for i < len(a.Verdicts) && a.Verdicts[i] == verdict { // Equal verdicts in a row are applied together.
				i++
			}
			if i < len(a.Verdicts) {
				last = a.First + int64(i) - 1
			}
			move(first, unchanged)
			move(last+1, func(s *span) { s.judge(verdict, now, l) })
		}
	}
	p.spans = append(out, left...)
	p.settle()
	return nil
}

func (s *span) judge(v Verdict, now time.Time, l Limits) {
	switch v {
	case Accept:
		s.become(Acknowledged)
	case Release:
		s.release(l)
	case Renew:
		s.until = now.Add(l.Lock)
	default:
		s.become(Archived)
	}
}
