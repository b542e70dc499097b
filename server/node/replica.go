package node

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/pgcatalog"
	"github.com/miracledb/miracledb/sql/session"
	"github.com/miracledb/miracledb/sql/settings"
)

const (
	// confirmEvery is how often a node asks how far the leader is.
	confirmEvery = 200 * time.Millisecond
	// confirmWithin is how long a statement waits for a leader. It outlasts an election.
	confirmWithin = 10 * time.Second
)

// replica knows how far a node with peers is behind the leader. It implements session.Replication and http.Follower.
type replica struct {
	n      *Node
	log    log.Replicated
	maxAge time.Duration
	advice advice
	// settle, if set, runs once the tables have reached a confirmed Position.
	settle func(context.Context) error
	// confirmCommits, if set, confirms the roles and definitions alone: see watchCommits.
	confirmCommits func(context.Context) error
	// logged and applied are when the newest Confirm began whose answer the log has, and the tables have. nil: there is none.
	logged, applied atomic.Pointer[time.Time]
}

// advice is the wording of a follower's errors and alarms, which depends on what it follows.
type advice struct {
	login, behind, noLeader      string // hints
	unconfirmed, unconfirmedHint string
}

var raftAdvice = advice{
	login:           "Connect to another node. `miracledb cluster status` shows the members.",
	behind:          "Queries fail until it has caught up.",
	noLeader:        "Writes need a majority of the voters. `miracledb cluster status` shows which are missing.",
	unconfirmed:     "cannot confirm that this node has the latest commits: no leader with a majority has answered",
	unconfirmedHint: "Connect to another node, or accept older data with SET miracledb.read = session.",
}

// useReplica makes the node take its roles from l.
func (n *Node) useReplica(l log.Replicated, a advice) {
	n.roles, n.replica = l, &replica{n: n, log: l, maxAge: cmp.Or(n.config.MaxAge, settings.DefaultMaxAge), advice: a}
}

// catchUp waits until the tables have every record that was acknowledged anywhere before the call.
func (n *Node) catchUp(ctx context.Context) error {
	if n.traits.failsOver {
		return n.replica.Confirm(ctx)
	}
	return n.term().sequencer.CatchUp(ctx)
}

// Leader is another member that leads.
func (r *replica) Leader() log.Member {
	if role, _ := r.log.Role(); role.Leader.ID != role.Self {
		return role.Leader
	}
	return log.Member{}
}

// Age: see session.Replication.
func (r *replica) Age() time.Duration { return since(r.applied.Load()) }

func since(t *time.Time) time.Duration {
	if t == nil {
		return session.UnknownAge
	}
	return min(time.Since(*t), session.UnknownAge)
}

// MayLogIn looks at the log alone, which has the roles: tables that are busy with a large load lock nobody out.
func (r *replica) MayLogIn() error {
	hint := r.advice.login
	switch age := since(r.logged.Load()); {
	case age == session.UnknownAge:
		return errs.SQL(codes.CannotConnectNow, "this follower has not caught up with a leader yet").WithHint("%s", hint)
	case age > r.maxAge && r.n.disk.Room() < 0:
		return errs.SQL(codes.CannotConnectNow, "this follower's disk is full, and it is %v behind", age.Round(time.Second)).WithHint("%s", hint)
	case age > r.maxAge:
		return errs.SQL(codes.CannotConnectNow, "this follower has had no contact with a leader for %v", age.Round(100*time.Millisecond)).WithHint("%s", hint)
	}
	return nil
}

// MayQuery: see session.Replication. A member that has just started is given the time to find its leader.
func (r *replica) MayQuery(user string) error {
	err := r.MayLogIn()
	if err == nil {
		return nil
	}
	s, role := r.n.raftStatus(), r.n.gate.Store.Current().Role(user)
	if s.Self != 0 && s.Leader == 0 && time.Since(r.n.running) > r.maxAge && role != nil && role.Superuser {
		return nil
	}
	return err
}

// Replayed: see session.Replication.
func (r *replica) Replayed() (log.Position, time.Time) {
	at := r.n.Tables.Position()
	committed, _ := r.n.Log.TimeOf(at)
	return at, committed
}

// Standbys: see session.Replication.
func (r *replica) Standbys() (list []pgcatalog.Standby) {
	s := r.n.raftStatus()
	for _, m := range s.Members {
		if m.Reachable && m.ID != s.Self {
			list = append(list, pgcatalog.Standby{Member: m.Member, Flushed: cmp.Or(m.Report.End, m.Report.Position), Replayed: m.Report.Position,
				FlushLag: m.Lag - m.Report.Lag, ReplayLag: m.Lag, Reported: time.Now().Add(-m.Contact)})
		}
	}
	return list
}

// Remedy: see session.Replication.
func (r *replica) Remedy(alone string) string { return r.n.disk.remedy(alone) }

// Confirm: see session.Replication.
func (r *replica) Confirm(ctx context.Context) error {
	asking, cancel := context.WithTimeout(ctx, confirmWithin)
	defer cancel()
	at, err := r.log.Confirm(asking)
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case err != nil:
		return errs.SQL(codes.CannotConnectNow, "%s", r.advice.unconfirmed).WithDetail("%v", err).WithHint("%s", r.advice.unconfirmedHint)
	}
	return r.await(ctx, at)
}

// await waits until the tables have a Position, with all the records that they need.
func (r *replica) await(ctx context.Context, at log.Position) error {
	if err := r.n.Runner.WaitApplied(ctx, at); err != nil || r.settle == nil {
		return err
	}
	return r.settle(ctx)
}

// confirmation is the answer to a Confirm, and when that began.
type confirmation struct {
	began time.Time
	at    log.Position
}

// watch keeps the ages until ctx ends. A leader does so too, to know its age once it is deposed.
func (r *replica) watch(ctx context.Context) error {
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
			if t := r.n.term(); r.follows() && !t.leads && log.Recovering(t.ready) == nil {
				r.n.announce()
			}
		}
	})
	if r.confirmCommits != nil {
		applying.Go(func() { r.watchCommits(ctx) })
	}
	for ; ctx.Err() == nil; clock.Sleep(ctx, confirmEvery) {
		began := time.Now()
		// An answer that comes late is old already, so the call is made again.
		asking, cancel := context.WithTimeout(ctx, r.maxAge)
		at, err := r.log.Confirm(asking)
		cancel()
		if err != nil {
			continue
		}
		r.logged.Store(&began)
		select {
		case <-newest:
		default:
		}
		newest <- confirmation{began, at}
	}
	return nil
}

// watchCommits keeps logins possible while producers' records wait for a writer: roles change only in __commits.
func (r *replica) watchCommits(ctx context.Context) {
	for clock.Sleep(ctx, confirmEvery) {
		if began := time.Now(); since(r.logged.Load()) > 2*confirmEvery && r.confirmCommits(ctx) == nil {
			r.logged.Store(&began)
		}
	}
}

// follows reports whether the node is up to date as a follower, and is not about to lead.
func (r *replica) follows() bool {
	role, _ := r.log.Role()
	return !role.Leads && (role.Self == 0 || role.Leader.ID != role.Self) && r.Age() <= r.maxAge
}

// unready is why a follower is of no use to clients now; nil: it answers queries.
func (r *replica) unready() error {
	if err := r.MayLogIn(); err != nil {
		return err
	}
	if age := r.Age(); age > r.maxAge {
		return errs.New(errs.Unavailable, "this follower's tables are behind the leader's by more than miracledb.max_age").WithHint("%s", r.advice.behind)
	}
	return nil
}

// alarms raises those of a follower.
func (r *replica) alarms(raise func(severity, message, hint string)) {
	if role, _ := r.log.Role(); role.Self != 0 && role.Leader.ID == 0 {
		raise("error", "the cluster has no leader that this node knows", r.advice.noLeader)
	}
	if e, ok := errors.AsType[*errs.Error](r.unready()); ok {
		raise("error", e.Message, e.Hint)
	}
}
