package postgres

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/miracledb/miracledb/sql/pgcatalog"
)

// The states of a subscription.
const (
	stateDisabled   = "disabled"
	stateConnecting = "connecting"
	stateStreaming  = "streaming"
	stateError      = "error"
)

// status is what the goroutines of one subscription tell each other and the system relations.
type status struct {
	mu struct {
		sync.Mutex
		statusValues
	}
}

type statusValues struct {
	pgcatalog.SubscriptionStatus
	durable lsn
	// flushed is the end of the source's WAL. complete is a time up to which all its commits are durable here.
	flushed  lsn
	complete time.Time
	tables   map[uint32]pgcatalog.SubscribedTable
	// delays say why tables are not being copied.
	delays map[uint32]string
	// fingerprints go from the monitor to the worker.
	fingerprints map[uint32]string
	// verified says that the worker has found its position in the source's history.
	verified bool
	// awaited says that the source's commits may wait for the subscription.
	awaited bool
	// blocked is a table that could not follow the source's definition. Its error stays until it has.
	blocked uint32
	// checks go from Verify to the worker.
	checks map[uint32]*check
}

func (s *status) update(fn func(*statusValues)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	fn(&s.mu.statusValues)
}

func (s *status) isAwaited() (awaited bool) {
	s.update(func(v *statusValues) { awaited = v.awaited })
	return awaited
}

// load shows what a progress table holds.
func (s *status) load(p *progress) {
	s.update(func(v *statusValues) {
		v.tables, v.delays = map[uint32]pgcatalog.SubscribedTable{}, map[uint32]string{}
		for oid, t := range p.tables {
			v.tables[oid] = t.shown(false)
		}
	})
	s.advance(p.position)
}

func (s *status) streaming() {
	s.update(func(v *statusValues) {
		v.verified = true
		v.recover()
	})
}

func (v *statusValues) recover() {
	if v.verified && v.blocked == 0 {
		v.State, v.Error, v.Hint = stateStreaming, "", ""
	}
}

func (s *status) block(oid uint32) { s.update(func(v *statusValues) { v.blocked = oid }) }

func (s *status) unblock(oid uint32) {
	s.update(func(v *statusValues) {
		if v.blocked == oid {
			v.blocked = 0
			v.recover()
		}
	})
}

// advance notes a durable position.
func (s *status) advance(p position) {
	s.update(func(v *statusValues) {
		v.durable = max(v.durable, p.end)
		if at := time.UnixMicro(p.lastTime); p.lastTime != 0 && at.After(v.complete) {
			v.complete = at
		}
	})
}

func (t *table) shown(copying bool) pgcatalog.SubscribedTable {
	out := pgcatalog.SubscribedTable{Topic: t.topic, State: "waiting", Copied: t.Copied, Left: max(t.Estimate-t.Copied, 0), Alarm: t.Alarm}
	if t.Ready {
		out.State, out.Left = "ready", 0
	} else if copying {
		out.State = "copying"
	}
	if t.Alarm == "" && t.Outdated && !t.Ready {
		out.Alarm = beingRecopied
	}
	return out
}

func (s *status) setTable(t *table, copying bool) {
	s.update(func(v *statusValues) {
		v.tables[t.oid] = t.shown(copying)
		delete(v.delays, t.oid)
	})
}

func (s *status) setDelay(t *table, why string) {
	s.update(func(v *statusValues) { v.tables[t.oid], v.delays[t.oid] = t.shown(false), why })
}

func (s *status) read() (out pgcatalog.SubscriptionStatus) {
	s.update(func(v *statusValues) {
		out = v.SubscriptionStatus
		out.Durable = v.durable.String()
		if v.flushed > v.durable {
			out.LagBytes = int64(v.flushed - v.durable)
		}
		if (out.LagBytes > 0 || v.State == stateError) && !v.complete.IsZero() {
			out.Lag = max(time.Since(v.complete), 0)
		}
		for _, oid := range slices.Sorted(maps.Keys(v.tables)) {
			out.Tables = append(out.Tables, v.tables[oid])
			out.Alarm = joinAlarms(out.Alarm, v.delays[oid])
		}
	})
	return out
}

func joinAlarms(alarms ...string) string {
	return strings.Join(slices.DeleteFunc(alarms, func(a string) bool { return a == "" }), "\n")
}
