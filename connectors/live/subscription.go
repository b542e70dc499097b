package live

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"
	"github.com/zeebo/xxh3"

	"github.com/miracledb/miracledb/connectors/feed"
	"github.com/miracledb/miracledb/connectors/tabular"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/auth"
	"github.com/miracledb/miracledb/sql/session"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

const (
	// A subscription ends when its unsent changes exceed twice the size of its result by maxBacklog. Twice the result is the size of one change
	// of every row.
	maxBacklog = 4 * limit.MiB
	// resumeWithin bounds the time for reading the past for a resume. Beyond that, a new snapshot is cheaper.
	resumeWithin = 5 * time.Second
)

var (
	errBehind    = errs.New(errs.NotFound, "the subscriber has not read its messages, and is too far behind")
	errOtherRows = errs.New(errs.NotFound, "cannot resume from this token: it is too old, or was given to another user or for another query")
)

// Request is what a subscriber asks for.
type Request struct {
	// ID names the subscription in its frames. It is empty for the only subscription of a connection.
	ID           string
	User, Claims string
	Query        string
	Params       []json.RawMessage
	Snapshot     bool   // send the existing rows before the changes
	From         string // the token to resume from, or "" to begin now
	// Admitted, unless it is nil, is called whenever the subscription counts against its role's limits and begins to wait for its rows.
	Admitted func()
}

// Subscription is one subscriber's interest in the result of a live query.
type Subscription struct {
	id, user  string
	subject   string // see holder.user
	query     *session.Standing
	signer    *auth.Signer
	timeline  string // the suffix of its tokens, which names the database's timeline
	group     *group
	usage     *usage
	bytes     limit.Bytes
	notBefore log.Position // the log's end when it began, which its first rows must include

	// The subscription's connection owns these fields. digest is the hash of the rows that the subscriber has, and written counts the rows
	// of the present message that are in batches.
	digest                        uint64
	written                       int
	begun, wantsSnapshot, resumes bool

	shared struct {
		result   *result
		snapshot *change // the rows with which it begins; nil until they are computed
		queue    []*change
		backlog  limit.Bytes
		// unsent are the changes of the next message. isDue says that the connection is sending that message, and isCut that the
		// subscription has ended meanwhile and has dropped them.
		unsent       []*change
		isDue, isCut bool
		wake         chan struct{}
		err          error // why it has ended
	}
}

// Open plans a query and waits for its first result. The caller closes the subscription, or adds it to a Connection.
// Errors: those of the query, 53200 and 53400 for the role's limits, and those for which MustResnapshot holds.
func (h *Hub) Open(ctx context.Context, r Request) (*Subscription, error) {
	s, err := h.open(ctx, r, false)
	if errors.Is(err, errExpensive) {
		return h.open(ctx, r, true)
	}
	return s, err
}

func (h *Hub) open(ctx context.Context, r Request, apart bool) (*Subscription, error) {
	var from log.Position
	resumes := r.From != "" && !r.Snapshot
	q, p, err := h.o.Database.Standing(ctx, session.StandingRequest{User: r.User, Claims: r.Claims, Text: r.Query,
		Params: func(f row.Format, types []row.Type) ([]row.Value, error) {
			return tabular.Arguments(f, types, r.Params)
		}})
	if err == nil && resumes {
		if from, err = h.o.Feed.PositionOf(ctx, r.From); errs.Is(err, errs.Invalid) && strings.Contains(r.From, feed.MarkSeparator) {
			err = errOtherRows // such as the token of a database that was replaced by an older copy
		}
	}
	if err != nil {
		return nil, err
	}
	s := &Subscription{id: r.ID, user: r.User, query: q, notBefore: h.o.Log.End(), wantsSnapshot: r.Snapshot, resumes: resumes}
	s.bytes = subscriptionBytes + limit.Bytes(len(r.Query)+len(r.Claims)) + limit.Bytes(q.Arguments.Bytes())
	for _, value := range r.Params {
		s.bytes += limit.Bytes(len(value))
	}
	s.timeline = h.o.Feed.TimelineMark()
	s.subject = auth.TokenSubject(r.Claims)
	if s.signer, err = auth.NewSigner(ctx, h.o.Log, r.User, r.Claims, r.Query, r.Params...); err != nil {
		return nil, err
	}
	s.shared.wake = make(chan struct{}, 1)
	if err := h.enter(ctx, s, p, apart); err != nil {
		return nil, err
	}
	if r.Admitted != nil {
		r.Admitted()
	}
	present, err := s.await(ctx)
	if err == nil {
		s.digest = present.digest
		if r.Snapshot || resumes && from.IsZero() {
			s.beginWith(present)
		} else if resumes {
			err = s.resume(ctx, r.From, from, present)
		}
	}
	if err != nil {
		s.Close()
		return nil, s.explain(ctx, err)
	}
	return s, nil
}

// await returns the rows with which the subscription begins.
func (s *Subscription) await(ctx context.Context) (*change, error) {
	var timeout <-chan time.Time
	if s.query.Timeout > 0 {
		timeout = time.After(s.query.Timeout)
	}
	select {
	case <-s.shared.wake:
	case <-timeout:
		return nil, errs.SQL(codes.QueryCanceled, "canceling statement due to statement timeout")
	case <-ctx.Done():
		return nil, errs.New(errs.Unavailable, "the subscription has not begun: %v", context.Cause(ctx))
	}
	s.group.hub.mu.Lock()
	defer s.group.hub.mu.Unlock()
	snapshot := s.shared.snapshot
	s.shared.snapshot = &change{}
	return snapshot, s.shared.err
}

// resume finds the rows that a token stands for, and queues their difference from the present rows.
func (s *Subscription) resume(ctx context.Context, token string, at log.Position, present *change) error {
	token, given := s.signer.Verify(token)
	if version.CheckTimeline(s.group.hub.o.Log, token, at) != nil {
		return errOtherRows
	}
	token, _ = version.CutTimeline(token)
	if token == s.token(at, present.digest) {
		return nil
	}
	// A user of an identity provider needs a valid signature to read the past: a digest can be computed from guessed rows, and the answer
	// would confirm the guess.
	if !given {
		return errOtherRows
	}
	ctx, cancel := context.WithTimeout(ctx, resumeWithin)
	defer cancel()
	select {
	case s.group.hub.resuming <- struct{}{}:
		defer func() { <-s.group.hub.resuming }()
	case <-ctx.Done():
		return errOtherRows
	}
	past := newResult(0, s.query, s.usage)
	if s.group.runWhole(ctx, past, nil, at) != nil {
		return errOtherRows
	}
	past.bytes = past.growth()
	past.commit(at)
	if token != s.token(at, past.digest) {
		return errOtherRows
	}
	s.beginWith(&change{removed: past.snapshot().added, bytes: past.bytes}, present)
	return nil
}

// beginWith sets the changes of the first message.
func (s *Subscription) beginWith(changes ...*change) {
	h := s.group.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	if s.shared.err == nil {
		s.shared.unsent = changes
		h.mu.unsent.hold(changes...)
	}
}

// token returns the text from which a subscriber resumes, given a Position and the hash of its rows there. It is valid only for this
// subscription's role.
func (s *Subscription) token(at log.Position, digest uint64) string {
	return at.String() + feed.MarkSeparator + strconv.FormatUint(xxh3.HashStringSeed(s.user, digest), 36)
}

// explain returns the error that the subscriber is told. A lost privilege or a new definition comes first, since it may be the cause.
func (s *Subscription) explain(ctx context.Context, err error) error {
	if err := s.query.Check(ctx); err != nil {
		return err
	}
	return version.Disclose(err, s.query.ReadsAll)
}

// MustResnapshot reports whether a subscription that has ended with an error can begin again with a snapshot.
func MustResnapshot(err error) bool {
	return errors.Is(err, session.ErrRedefined) || errors.Is(err, errBehind) || errors.Is(err, errOtherRows) || errors.Is(err, errExpensive)
}

// Close ends the subscription, and with the last one its group.
func (s *Subscription) Close() {
	if g := s.group; g.hub.leave(s) {
		g.cancel()
		<-g.done
	}
}

// enqueue queues a change for the subscriber, or ends the subscription if it is too far behind. size is the size of the whole result. The
// caller holds the hub's mutex.
func (s *Subscription) enqueue(c *change, size limit.Bytes) {
	switch {
	case s.shared.snapshot == nil: // The snapshot is not taken yet, and will include the change.
	case s.shared.backlog > maxBacklog+2*size, s.group.hub.mu.unsent.refuses(s.shared.backlog):
		s.end(errBehind)
	default:
		s.shared.queue, s.shared.backlog = append(s.shared.queue, c), s.shared.backlog+c.bytes
		s.group.hub.mu.unsent.hold(c)
		signal(s.shared.wake)
	}
}

// dequeue moves the changes up to a Position to unsent. The caller holds the hub's mutex.
func (s *Subscription) dequeue(at log.Position) {
	n := 0
	for ; n < len(s.shared.queue) && !at.Less(s.shared.queue[n].at); n++ {
		s.shared.backlog -= s.shared.queue[n].bytes
	}
	s.shared.unsent = append(s.shared.unsent, s.shared.queue[:n]...)
	if s.shared.queue = slices.Delete(s.shared.queue, 0, n); len(s.shared.queue) > 0 {
		signal(s.shared.wake)
	}
	s.merge()
	s.shared.isDue = true
}

// hasChangesOf reports whether an unsent or queued change up to a Position was computed from one of some views.
// The caller holds the hub's mutex.
func (s *Subscription) hasChangesOf(views []delta.RelationID, at log.Position) bool {
	isListed := func(rel *catalog.Relation) bool { return slices.Contains(views, rel.ID) }
	readsOne := func(c *change) bool {
		return !at.Less(c.at) && (slices.ContainsFunc(s.group.plan.Relations, isListed) || slices.ContainsFunc(c.reads, isListed))
	}
	return slices.ContainsFunc(s.shared.unsent, readsOne) || slices.ContainsFunc(s.shared.queue, readsOne)
}

// end detaches the subscription from its result, and drops what it has not sent. Only a message that is a part of a commit is completed if
// there is memory for it, because the connection has to close otherwise. The caller holds the hub's mutex.
func (s *Subscription) end(why error) {
	if s.shared.err != nil {
		return
	}
	s.group.hub.mu.unsent.release(s.shared.queue...)
	s.shared.err, s.shared.queue = why, nil
	if !s.shared.isDue || s.id == "" || !s.group.hub.mu.unsent.adopt(s.shared.unsent...) {
		s.shared.isCut = len(s.shared.unsent) > 0
		s.forgetUnsent()
	}
	if r := s.shared.result; r != nil {
		s.shared.result = nil
		delete(r.shared.subscriptions, s)
		s.group.shared.abandoned = append(s.group.shared.abandoned, r)
		s.group.nudge()
	}
	signal(s.shared.wake)
}
