package feed

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/auth"
	"github.com/miracledb/miracledb/sql/parametric"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/version"
)

// Subscription is the state of one subscriber. Run sends the first frame and the snapshot, if one was requested. It then alternates between
// reading the stores by itself until it has caught up (catchup.go), and relaying the batches of the shared channel (channel.go).
type Subscription struct {
	feed    *Feed
	request Request
	result  *result
	// checked is the definition that is checked before each write. It is the result's own at first, and then the equal one of the shared
	// reader (channel), so that all its subscribers share one check.
	checked       *definition
	authenticated time.Time    // when the credential was last checked
	opened        log.Position // a Position that covers all commits before the subscription
	at            token        // what the subscriber has seen
	sent          string       // the last token that it was sent
	caughtUp      bool         // the caught_up frame has been sent
	isReopened    bool         // it continues a connected subscription that follows events
	signer        *auth.Signer
	send          func(...*Batch) error
}

// Run sends a subscriber its batches in order, until ctx ends, send fails, or the relation's rows cannot be delivered. A call of send without
// batches is a heartbeat. Notices for the client are sent as frames, and the error is the reason why the subscription ended.
func (s *Subscription) Run(ctx context.Context, send func(...*Batch) error) error {
	err := s.run(ctx, send)
	for errors.Is(err, errChanged) && s.followsEvents() {
		next, refused := s.reopen(ctx)
		if refused != nil && !errs.Is(refused, errs.Unsupported) { // the token resumes once the query is valid again
			return refused
		}
		if refused != nil || next.result.since == s.result.since && !s.request.Follow || !next.followsEvents() {
			break
		}
		next.caughtUp, next.isReopened = s.caughtUp, true
		s = next
		err = s.run(ctx, send)
	}
	if ctx.Err() == nil && errs.Is(err, errs.NotFound) {
		if s.request.Follow { // It cannot ask for a snapshot.
			return refuseToken(s.result.rel.Name, err, send)
		}
		return Resnapshot(s.result.rel.Name, err, send)
	}
	return version.Disclose(err, s.result.query.ReadsAll)
}

// run is Run for one definition.
func (s *Subscription) run(ctx context.Context, send func(...*Batch) error) error {
	s.send, s.authenticated, s.sent = send, time.Now(), s.at.String()
	if err := s.begin(ctx); err != nil {
		return err
	}
	return s.follow(ctx)
}

// followsEvents reports whether the subscriber only follows events and keeps no rows, so that a new definition changes nothing that it has.
func (s *Subscription) followsEvents() bool {
	return s.request.Follow || s.result.rel.Events != nil && !s.result.mirror || s.result.followsView
}

// reopen plans the query again, for the events after the last that was sent.
func (s *Subscription) reopen(ctx context.Context) (*Subscription, error) {
	request := s.request
	request.From, _ = cutMark(s.sent)
	if request.Follow {
		request.From += s.result.mark
	}
	return s.feed.Open(ctx, request)
}

// Resnapshot tells a subscriber that its rows cannot be brought up to date, and returns the error that ends the subscription.
func Resnapshot(relation string, why error, send func(...*Batch) error) error {
	return refuseToken(relation, fmt.Errorf("%w: subscribe again with snapshot=true", why), send)
}

func refuseToken(relation string, why error, send func(...*Batch) error) error {
	return errors.Join(send(NewBatch(&Frame{Type: "must_resnapshot", Relation: relation, Message: why.Error()})), why)
}

// write sends batches that admit allows.
func (s *Subscription) write(ctx context.Context, batches ...*Batch) error {
	if err := s.admit(ctx, batches); err != nil {
		return err
	}
	return s.deliver(batches)
}

// admit checks that the subscriber's credential, privileges and definition still hold, and records the batches as sent. The credential is
// checked at most once in checkEvery. A snapshot or a backlog can take long enough for any of the three to end.
func (s *Subscription) admit(ctx context.Context, batches []*Batch) error {
	if check := s.request.Authenticated; check != nil && time.Since(s.authenticated) >= checkEvery {
		if err := check(); err != nil {
			return err
		}
		s.authenticated = time.Now()
	}
	if err := s.checked.valid(ctx); err != nil {
		return err
	}
	for _, b := range batches {
		if n := len(b.frames); n > 0 {
			s.sent = cmp.Or(b.frames[n-1].id, s.sent)
		}
	}
	return nil
}

func (s *Subscription) deliver(batches []*Batch) error {
	if s.signer == nil || len(batches) == 0 || batches[0].spilled != nil {
		return s.send(batches...)
	}
	for _, b := range batches {
		for piece := range b.signed(s.signer) {
			if err := s.send(piece); err != nil {
				return err
			}
		}
	}
	return nil
}

// progress returns a frame with the subscriber's current token.
func (s *Subscription) progress() *Frame {
	return &Frame{Type: "progress", Relation: s.result.rel.Name, Token: s.at.String() + s.result.mark}
}

// resumes reports whether the subscriber has given a token.
func (s *Subscription) resumes() bool { return s.request.From != "" && !s.request.Snapshot }

// begin sends the first frame, and the snapshot or the rest of the transaction or snapshot in which the subscriber's token lies.
func (s *Subscription) begin(ctx context.Context) error {
	first := s.progress()
	if s.request.Query != "" {
		first.Columns = s.result.Columns
	}
	err := s.reading(ctx, s.at.end(), func(v *views.Held[*version.Version]) error {
		if s.request.Snapshot {
			s.at, first.Token = token{from: v.Value.At, snapshot: true}, ""
		} else if s.resumes() {
			return s.resumable(ctx)
		}
		return nil
	})
	if err == nil && (first.Token != "" || first.Columns != nil) {
		err = s.write(ctx, NewBatch(first))
	}
	if err != nil {
		return err
	}
	return s.catchUp(ctx, log.Position{})
}

// resumable fails with NotFound when the rows that a client has at its token are not known, or are those of another definition.
func (s *Subscription) resumable(ctx context.Context) error {
	r, oldest := s.result, s.at.from
	if oldest.IsZero() { // the client began with no rows
		oldest = s.at.end()
	}
	from, given := s.signer.Verify(s.request.From)
	if !given && !oldest.IsZero() {
		return errs.New(errs.NotFound, "a user of an identity provider can resume only from a token that this subscription has sent to that user")
	}
	if r.store() != nil && !oldest.IsZero() && oldest.Less(r.query.ReadsSince()) { // Past events are present rows.
		return errs.New(errs.NotFound, "the token is older than the role's privileges")
	}
	if err := r.o.checkTimeline(from, s.at.end()); err != nil {
		return err
	}
	if strings.Contains(from, MarkSeparator) { // A bare Position may come from the answer to a write.
		if err := r.o.checkMarked(from, s.at.end()); err != nil {
			return err
		}
	}
	from, _ = version.CutTimeline(from)
	_, mark := cutMark(from)
	own, _ := version.CutTimeline(r.mark)
	fromPosition := mark == "" && (s.request.Follow || parametric.CarriesEvents(s.feed.o.Catalog.Current(), r.rel)) // the client asks for later events, and holds no rows
	namesSource := strings.Contains(mark, sourceMark)
	if s.request.Follow && r.rel.Events != nil && !s.at.snapshot && !namesSource { // A place among events is the same for every role and query.
		fromPosition = true
	}
	if mark != own && !oldest.IsZero() && namesSource && s.request.Follow {
		return errs.New(errs.NotFound, "the token is no place in %q, from which the query now reads its events", r.rel.Name)
	}
	if mark != own && !oldest.IsZero() && !fromPosition {
		return errs.New(errs.NotFound, "the token is of another role, query or number of shards")
	}
	sameEvents := namesSource && r.namesEvents // whichever names the stream has had
	misnamed := s.at.naming != byCount && !r.namesEvents || s.at.naming == byDigest && r.rel.Events == nil
	since := r.readableSince()
	if !s.request.Follow && !s.isReopened { // A token without a mark may be of the rows that a plain view had from another relation.
		since = later(since, r.viewsRedefinedAt())
	}
	if !oldest.IsZero() && oldest.Less(since) && !sameEvents || misnamed {
		return errs.New(errs.NotFound, "%v", redefined(r.rel)) // It is not errChanged, because another plan would not help.
	}
	if r.namesEvents && !s.at.snapshot && !s.at.outlastsChanges() {
		return errs.New(errs.NotFound, "the token counts rows, and names no event (from=%v%s repeats those rows)", s.at.from, r.mark)
	}
	if err := r.known(ctx, s.at.from); err != nil {
		return err
	}
	return r.known(ctx, s.at.end())
}

// reading calls fn with a version at or after a Position.
func (s *Subscription) reading(ctx context.Context, at log.Position, fn func(*views.Held[*version.Version]) error) error {
	held, err := s.feed.o.acquire(ctx, s.result.rel, at)
	if err != nil {
		return err
	}
	if err = s.result.running(held.Value); err == nil {
		err = fn(held)
	}
	return errors.Join(err, held.Release())
}

// follow sends the batches of the reader that the query's subscribers share (channel). What that reader no longer holds, follow reads from
// the stores by itself.
func (s *Subscription) follow(ctx context.Context) error {
	c, err := s.feed.enter(ctx, s.result.definition)
	if err != nil {
		return err
	}
	defer s.feed.leave(c)
	s.checked = c.result.definition
	for {
		head, next, err := c.place(ctx, later(s.at.end(), s.opened))
		if err == nil {
			err = s.catchUp(ctx, head)
		}
		if err == nil && s.resumes() && !s.caughtUp {
			notice := s.progress()
			notice.CaughtUp = true
			err = s.write(ctx, NewBatch(notice))
			s.caughtUp = err == nil
		}
		if err == nil {
			err = s.relay(ctx, c, next)
		}
		if err != nil {
			return err
		}
	}
}

// relay sends a channel's batches from a number on, until the subscriber is behind what the channel keeps.
func (s *Subscription) relay(ctx context.Context, c *channel, next uint64) error {
	idle := time.NewTimer(s.feed.o.Idle)
	defer idle.Stop()
	for few := make([]*Batch, 4); ; clear(few) {
		batches, head, ok, err := c.take(ctx, few[:0], next, idle.C)
		if err != nil || !ok {
			return err
		}
		next += uint64(len(batches))
		switch {
		case len(batches) > 0:
			s.at = batches[len(batches)-1].after
			err = s.write(ctx, batches...)
			s.feed.share.release(batches...)
		case s.at.from.Less(head): // Only other rows have changed. A newer token can be resumed for longer.
			s.at.from = head
			err = s.write(ctx, NewBatch(s.progress()))
		default:
			err = s.write(ctx)
		}
		if err != nil {
			return err
		}
		idle.Reset(s.feed.o.Idle)
	}
}
