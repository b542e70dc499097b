package replica

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/session"
)

const (
	// ConfirmEvery is how often a node asks how far the leader is.
	ConfirmEvery = 200 * time.Millisecond
	// ConfirmWithin is how long a statement waits for a leader. It outlasts an election.
	ConfirmWithin = 10 * time.Second
	// rolesWithin is how long a login waits for a leader.
	rolesWithin = time.Second
)

// Options are what a Replica needs of its node.
type Options struct {
	// MaxAge is the age above which a follower refuses logins and is not ready.
	MaxAge time.Duration
	// WaitApplied waits until the tables have a Position.
	WaitApplied func(context.Context, log.Position) error
	// DiskFull reports whether the log refuses appends for lack of space.
	DiskFull func() bool
}

// Source is the log whose leader a Replica measures itself against. Log.Confirm asks that leader for its last commit.
type Source struct {
	Log    log.Replicated
	Advice Advice
	// Settle, if set, runs once the tables have reached a confirmed Position.
	Settle func(context.Context) error
	// ConfirmCommits, if set, confirms the roles and definitions alone: see watchCommits.
	ConfirmCommits func(context.Context) error
}

// Replica knows how far a node with peers is behind the leader.
type Replica struct {
	Options
	Source
	// logged is a time as of which the log has every commit, and applied is the same for the tables. Each is the start of a call of
	// Log.Confirm, or nil before the first has succeeded.
	logged, applied atomic.Pointer[time.Time]
}

// New returns a Replica whose age is unknown until Watch runs.
func New(o Options, s Source) *Replica { return &Replica{Options: o, Source: s} }

// HasCaughtUp reports whether the tables have ever had every commit.
func (r *Replica) HasCaughtUp() bool { return r.applied.Load() != nil }

// Advice is the wording of a follower's errors and alarms, which depends on what it follows.
type Advice struct {
	Login, Behind, NoLeader      string // hints
	Unconfirmed, UnconfirmedHint string
}

// RaftAdvice is that of a member of a Raft cluster.
var RaftAdvice = Advice{
	Login:           "Connect to another node. `miracledb cluster status` shows the members.",
	Behind:          "Queries fail until it has caught up.",
	NoLeader:        "Writes need a majority of the voters. `miracledb cluster status` shows which are missing.",
	Unconfirmed:     "cannot confirm that this node has the latest commits: no leader with a majority has answered",
	UnconfirmedHint: "Connect to another node, or accept older data with SET miracledb.read = session.",
}

// Leader returns the leader, or the zero Member if this node leads or knows no leader.
func (r *Replica) Leader() log.Member {
	if role, _ := r.Log.Role(); role.Leader.ID != role.Self {
		return role.Leader
	}
	return log.Member{}
}

// Age returns how long ago the tables last had every commit, or session.UnknownAge.
func (r *Replica) Age() time.Duration { return since(r.applied.Load()) }

func since(t *time.Time) time.Duration {
	if t == nil {
		return session.UnknownAge
	}
	return min(time.Since(*t), session.UnknownAge)
}

// MayLogIn fails if the node's log is too far behind to accept logins. The log has the roles, so tables that are busy with a large load lock
// nobody out.
func (r *Replica) MayLogIn() error {
	hint := r.Advice.Login
	switch age := since(r.logged.Load()); {
	case age == session.UnknownAge:
		return errs.SQL(codes.CannotConnectNow, "this follower has not caught up with a leader yet").WithHint("%s", hint)
	case age > r.MaxAge && r.DiskFull():
		return errs.SQL(codes.CannotConnectNow, "this follower's disk is full, and it is %v behind", age.Round(time.Second)).WithHint("%s", hint)
	case age > r.MaxAge:
		return errs.SQL(codes.CannotConnectNow, "this follower has had no contact with a leader for %v", age.Round(100*time.Millisecond)).WithHint("%s", hint)
	}
	return nil
}

// Confirm asks the leader for its last commit, and waits until the tables have it.
func (r *Replica) Confirm(ctx context.Context) error {
	asking, cancel := context.WithTimeout(ctx, ConfirmWithin)
	defer cancel()
	at, err := r.Log.Confirm(asking)
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case err != nil:
		return errs.SQL(codes.CannotConnectNow, "%s", r.Advice.Unconfirmed).WithDetail("%v", err).WithHint("%s", r.Advice.UnconfirmedHint)
	}
	return r.await(ctx, at)
}

// AwaitRoles waits until a follower's log has the roles that the leader has acknowledged. If no leader answers, the follower goes on with
// the roles that it has, whose age MayLogIn bounds: an operator must be able to reach a member that is cut off.
func (r *Replica) AwaitRoles(ctx context.Context) {
	if role, _ := r.Log.Role(); role.Leads || r.MayLogIn() != nil {
		return
	}
	asking, cancel := context.WithTimeout(ctx, rolesWithin)
	defer cancel()
	if r.ConfirmCommits != nil {
		_ = r.ConfirmCommits(asking)
	} else if r.Leader().ID != 0 {
		_, _ = r.Log.Confirm(asking)
	}
}

// await waits until the tables have a Position, with all the records that they need.
func (r *Replica) await(ctx context.Context, at log.Position) error {
	if err := r.WaitApplied(ctx, at); err != nil || r.Settle == nil {
		return err
	}
	return r.Settle(ctx)
}

// confirmation is the answer to a Confirm, and when that began.
type confirmation struct {
	began time.Time
	at    log.Position
}

// Watch keeps the ages until ctx ends. A leader does so too, to know its age once it is deposed.
// caughtUp is called whenever the node is found to be an up-to-date follower.
func (r *Replica) Watch(ctx context.Context, caughtUp func()) error {
	newest := make(chan confirmation, 1)
	var applying sync.WaitGroup
	defer applying.Wait()
	defer close(newest)
	applying.Go(func() {
		for c := range newest {
			if r.await(ctx, c.at) != nil {
				continue
			}
			r.applied.Store(&c.began)
			if r.follows() {
				caughtUp()
			}
		}
	})
	if r.ConfirmCommits != nil {
		applying.Go(func() { r.watchCommits(ctx) })
	}
	for ; ctx.Err() == nil; clock.Sleep(ctx, ConfirmEvery) {
		began := time.Now()
		// An answer that comes late is old already, so the call is made again.
		asking, cancel := context.WithTimeout(ctx, r.MaxAge)
		at, err := r.Log.Confirm(asking)
		cancel()
		if err != nil {
			continue
		}
		r.logged.Store(&began)
		select { // The new confirmation replaces one that is still waiting.
		case <-newest:
		default:
		}
		newest <- confirmation{began, at}
	}
	return nil
}

// watchCommits keeps logins possible while producers' records wait for a writer: roles change only in __commits.
func (r *Replica) watchCommits(ctx context.Context) {
	for clock.Sleep(ctx, ConfirmEvery) {
		if began := time.Now(); since(r.logged.Load()) > 2*ConfirmEvery && r.ConfirmCommits(ctx) == nil {
			r.logged.Store(&began)
		}
	}
}

// follows reports whether the node is up to date as a follower, and is not about to lead.
func (r *Replica) follows() bool {
	role, _ := r.Log.Role()
	isElected := role.Self != 0 && role.Leader.ID == role.Self
	return !role.Leads && !isElected && r.Age() <= r.MaxAge
}

// Unready is why a follower is of no use to clients now; nil: it answers queries.
func (r *Replica) Unready() error {
	if err := r.MayLogIn(); err != nil {
		return err
	}
	if age := r.Age(); age > r.MaxAge {
		return errs.New(errs.Unavailable, "this follower's tables are behind the leader's by more than miracledb.max_age").WithHint("%s", r.Advice.Behind)
	}
	return nil
}

// Alarms raises those of a follower.
func (r *Replica) Alarms(raise func(severity, message, hint string)) {
	if role, _ := r.Log.Role(); role.Self != 0 && role.Leader.ID == 0 {
		raise("error", "the cluster has no leader that this node knows", r.Advice.NoLeader)
	}
	if e, ok := errors.AsType[*errs.Error](r.Unready()); ok {
		raise("error", e.Message, e.Hint)
	}
}
