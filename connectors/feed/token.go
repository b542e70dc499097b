package feed

import (
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/version"
)

// token is a subscriber's place in the changes, from which it can resume. Between transactions its text is just the Position from, so SQL
// and the other HTTP routes accept it too. Otherwise it is inside a span, which is the snapshot at from or the difference between two
// Positions, and its text is FROM.TO.SENT.SUM. For example:
//
//	1/40              after all changes up to 1/40
//	1/40.s.3.k3x9     after 3 rows of the snapshot at 1/40
//	1/40.2.3.k3x9     after 3 rows of the difference between 1/40 and 1/42
//	1/41.1.1.E5       after the event with index 5 in the append at 1/42
//	1/41.1.2.E5-k3x9  after 2 of the rows that the query computes from that event
//
// TO is "s", the distance from FROM, or a Position in another epoch. A span has the same rows in the same order whenever it is read, so a
// resume reads it again and skips SENT rows. SUM is a checksum of those rows, which detects a span that comes out differently after all.
//
// The rows of events can come out differently, after an erasure or under another definition. A token among events therefore names the
// last event: TO is its append, and SUM is replaced by the letter of a naming and the event's index or digest. Such a token lies after the
// whole event, however many rows the event has now. Only a token before an event's last row ends in "-SUM", and SENT and SUM then describe
// that event's rows.
type token struct {
	from, to log.Position
	snapshot bool
	sent     int64 // 0 between spans
	sum      uint64
	naming   naming
	event    uint64
	inEvent  bool
}

// naming is how a token names an event within its append.
type naming byte

const (
	byCount naming = 0
	byIndex naming = 'E'
	// byDigest is for the events that are read by their key, from the heap, which does not know their index.
	byDigest naming = 'K'
)

// outlastsChanges reports whether the token can be resumed even if the rows before it have changed.
func (t token) outlastsChanges() bool { return !t.inSpan() || t.naming != byCount }

// sumMask leaves five digits of base 36. The sum guards against accidents only.
const sumMask = 1<<25 - 1

// inSpan reports whether a snapshot, or the rest of a difference, is still to be sent.
func (t token) inSpan() bool { return t.snapshot || t.sent > 0 }

// end returns the Position that the subscriber reaches once the snapshot or difference is complete.
func (t token) end() log.Position {
	if t.snapshot || t.to.IsZero() {
		return t.from
	}
	return t.to
}

func (t token) String() string {
	if t.sent == 0 {
		return t.from.String()
	}
	b := append(append(make([]byte, 0, 48), t.from.String()...), '.')
	switch {
	case t.snapshot:
		b = append(b, 's')
	case t.to.Epoch == t.from.Epoch:
		b = strconv.AppendUint(b, t.to.Sequence-t.from.Sequence, 10)
	default:
		b = append(b, t.to.String()...)
	}
	b = strconv.AppendInt(append(b, '.'), t.sent, 10)
	if t.naming != byCount {
		b = strconv.AppendUint(append(b, '.', byte(t.naming)), t.event, 36)
		if t.inEvent {
			b = strconv.AppendUint(append(b, '-'), t.sum&sumMask, 36)
		}
		return string(b)
	}
	return string(strconv.AppendUint(append(b, '.'), t.sum&sumMask, 36))
}

// InSnapshot reports whether a token is that of a snapshot's row other than the last.
func InSnapshot(token string) bool { return strings.Contains(token, ".s.") }

// MarkSeparator begins a mark, which is a suffix that restricts where a token can be used. For example, if a token's rows are those of one
// role, its mark lets only that role resume from it.
const MarkSeparator = version.MarkSeparator

// mirrorMark ends the tokens of a subscriber that has begun with the snapshot of a keyed stream or of a view of events.
const mirrorMark = MarkSeparator + "rows"

// sourceMark and a relation's ID end the tokens of a subscriber with Request.Follow. Under another definition, its query may read the
// events of another relation.
const sourceMark = MarkSeparator + "of-"

// TimelineMark returns the last suffix of the tokens that this node gives out. It names the database's history since its last restore.
func (f *Feed) TimelineMark() string { return f.o.timelineMark() }

func (o *Options) timelineMark() string { return version.TimelineMark(o.forks()) }

func (o *Options) forks() []log.Fork {
	forks := o.Log.History().Forks
	if o.Frozen && len(forks) > 0 { // Each restored shard has begun a timeline of its own, which gets no append.
		forks = forks[:len(forks)-1]
	}
	return forks
}

// checkMarked fails with NotFound if a token lies after the restore at which this database has left the token's timeline. A token without
// a mark is of the timeline before all restores.
func (o *Options) checkMarked(text string, p log.Position) error {
	_, timeline := version.CutTimeline(text)
	forks := o.forks()
	next := 1 + slices.IndexFunc(forks, func(f log.Fork) bool { return f.Timeline == timeline })
	if next < len(forks) && p.Sequence > forks[next].At.After {
		return errs.New(errs.NotFound, "the token is not of this restored copy of the database")
	}
	return nil
}

// checkTimeline is version.CheckTimeline for a resume. Errors: NotFound.
func (o *Options) checkTimeline(text string, p log.Position) error {
	if err := version.CheckTimeline(o.Log, text, p); err != nil {
		return errs.New(errs.NotFound, "%v", err)
	}
	return nil
}

func cutMark(text string) (place, mark string) {
	place, _, _ = strings.Cut(text, MarkSeparator)
	return place, text[len(place):]
}

// PartialToken returns a token for a row in the middle of changes that cannot be read again. A resume from it gets must_resnapshot.
func PartialToken(at log.Position) string {
	return token{from: at, snapshot: true, sent: 1}.String() + MarkSeparator
}

// PositionOf returns the Position of a client's token, once this node's log has it. Errors: Invalid, Unavailable.
func (f *Feed) PositionOf(ctx context.Context, text string) (log.Position, error) {
	t, err := f.token(ctx, text)
	return t.end(), err
}

func parseToken(text string) (t token, err error) {
	text, _ = cutMark(text)
	parts := strings.SplitN(text, ".", 4)
	if t.from, err = delta.ParsePosition(parts[0]); err != nil || len(parts) == 1 {
		return t, err
	}
	invalid := errs.New(errs.Invalid, "invalid token %.60q", text)
	if len(parts) != 4 {
		return t, invalid
	}
	if distance, err := strconv.ParseUint(parts[1], 10, 63); err == nil {
		t.to = log.Position{Epoch: t.from.Epoch, Sequence: t.from.Sequence + distance}
	} else if t.snapshot = parts[1] == "s"; !t.snapshot {
		t.to, _ = delta.ParsePosition(parts[1]) // zero if invalid, which is refused below
	}
	sent, err1 := strconv.ParseInt(parts[2], 10, 64)
	last, field := parts[3], &t.sum
	if last != "" && !t.snapshot && (naming(last[0]) == byIndex || naming(last[0]) == byDigest) {
		t.naming, last, field = naming(last[0]), last[1:], &t.event
		if name, sum, found := strings.Cut(last, "-"); found {
			last, t.inEvent = name, true
			t.sum, err = strconv.ParseUint(sum, 36, 64)
		}
	}
	number, err2 := strconv.ParseUint(last, 36, 64)
	if err != nil || err1 != nil || err2 != nil || sent <= 0 || !t.snapshot && !t.from.Less(t.to) {
		return t, invalid
	}
	t.sent, *field = sent, number
	return t, nil
}

// token reads a client's token. Errors: Invalid.
func (f *Feed) token(ctx context.Context, text string) (token, error) {
	t, err := parseToken(text)
	if err != nil {
		return t, err
	}
	reached, err := version.Reached(ctx, f.o.Log, t.end())
	if err == nil && !reached {
		err = errs.New(errs.Invalid, "token %q is ahead of the log", text)
	}
	return t, err
}
