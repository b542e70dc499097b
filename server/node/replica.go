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
	// logged and applied are when the newest Confirm began whose answer the log has, and the tables have. nil: there is none.
	logged, applied atomic.Pointer[time.Time]
}

// openReplica sets n.replica if other nodes have copies of the log.
func (n *Node) openReplica() {
	l, _ := n.Log.(log.Replicated)
	if n.config.replicate != nil {
		l = n.config.replicate(n.Log)
	} else if n.config.restoredSet() {
		l = frozenLog{n.Log, n}
	} else if !n.config.clustered() && !n.config.Follow {
		return
	}
	n.replica = &replica{n: n, log: l, maxAge: cmp.Or(n.config.MaxAge, settings.DefaultMaxAge)}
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
	hint := "Connect to another node. `miracledb cluster status` shows the members."
	if r.n.external != nil {
		hint = "It follows a Kafka cluster: /v1/health says what is wrong with that."
	}
	switch age := since(r.logged.Load()); {
	case age == session.UnknownAge:
		return errs.SQL(codes.CannotConnectNow, "this follower has not caught up with a leader yet").WithHint("%s", hint)
	case age > r.maxAge:
		return errs.SQL(codes.CannotConnectNow, "this follower has had no contact with a leader for %v", age.Round(100*time.Millisecond)).WithHint("%s", hint)
	}
	return nil
}

// Confirm: see session.Replication.
func (r *replica) Confirm(ctx context.Context) error {
	asking, cancel := context.WithTimeout(ctx, confirmWithin)
	defer cancel()
	at, err := r.log.Confirm(asking)
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case err != nil && r.n.external != nil:
		writer := "the server that runs without --follow"
		if r.n.config.sharded() {
			writer = "`miracledb cluster status`"
		}
		return errs.SQL(codes.CannotConnectNow, "cannot confirm that this node has the latest records: the Kafka cluster does not answer, or no writer has ordered them").
			WithDetail("%v", err).WithHint("Check %s, or accept older data with SET miracledb.read = session.", writer)
	case err != nil:
		return errs.SQL(codes.CannotConnectNow, "cannot confirm that this node has the latest commits: no leader with a majority has answered").
			WithDetail("%v", err).WithHint("Connect to another node, or accept older data with SET miracledb.read = session.")
	}
	return r.await(ctx, at)
}

// await waits until the tables have a Position, with all the records that they need.
func (r *replica) await(ctx context.Context, at log.Position) error {
	if err := r.n.Runner.WaitApplied(ctx, at); err != nil || r.n.external == nil {
		return err
	}
	select {
	case <-r.n.term().ready: // the start has settled its own lacks, which the operator may have accepted
		return r.n.settleLacks(ctx, false)
	case <-ctx.Done():
		return ctx.Err()
	}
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
	if f, ok := r.log.(commitsFollower); ok {
		applying.Go(func() { r.watchCommits(ctx, f) })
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

// commitsFollower is an external.Follower or an external.Member.
type commitsFollower interface {
	ConfirmCommits(context.Context) error
}

// watchCommits keeps logins possible while producers' records wait for a writer: roles change only in __commits.
func (r *replica) watchCommits(ctx context.Context, f commitsFollower) {
	for clock.Sleep(ctx, confirmEvery) {
		if began := time.Now(); since(r.logged.Load()) > 2*confirmEvery && f.ConfirmCommits(ctx) == nil {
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
	hint := "Queries fail until it has caught up."
	if r.n.external != nil {
		hint += " It gets the records of producers only while a server runs without --follow."
	}
	if age := r.Age(); age > r.maxAge {
		return errs.New(errs.Unavailable, "this follower's tables are behind the leader's by more than miracledb.max_age").WithHint("%s", hint)
	}
	return nil
}

// alarms raises those of a follower.
func (r *replica) alarms(raise func(severity, message, hint string)) {
	if role, _ := r.log.Role(); role.Self != 0 && role.Leader.ID == 0 {
		hint := "Writes need a majority of the voters. `miracledb cluster status` shows which are missing."
		if r.n.config.sharded() {
			hint = noWriterHint
		}
		raise("error", "the cluster has no leader that this node knows", hint)
	}
	if e, ok := errors.AsType[*errs.Error](r.unready()); ok {
		raise("error", e.Message, e.Hint)
	}
}
