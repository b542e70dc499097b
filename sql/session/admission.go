package session

import (
	"context"
	"maps"
	"sync"

	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file supports the rate limits that the protocol servers apply to clients. A client over its limit may be refused if its statements
// only read, which OnlyReads tells. Otherwise the client is delayed, through Wait.

// builtinsWithEffects returns the names of the built-in functions that may have side effects.
var builtinsWithEffects = sync.OnceValue(func() map[string]bool {
	names := map[string]bool{}
	for _, f := range expr.Functions() {
		if f.Volat == expr.Volatile && !volatileWithoutEffects[f.Name] {
			names[f.Name] = true
		}
	}
	return names
})

type functionsWithEffectsKey struct{}

// functionsWithEffects returns the names of the functions that may have side effects, including the volatile ones that users have created.
func functionsWithEffects(snap *catalog.Snapshot) map[string]bool {
	return catalog.Derived(snap, functionsWithEffectsKey{}, func() map[string]bool {
		names := maps.Clone(builtinsWithEffects())
		for _, r := range snap.Routines() {
			names[r.Name] = names[r.Name] || r.Volatility == "volatile"
		}
		return names
	})
}

// OnlyReads implements sql.Session. It reports whether a statement changes nothing. It judges by the syntax alone, because a statement cannot
// be planned before the earlier statements of its message have run.
func (s *Session) OnlyReads(st sql.Statement) bool {
	ps, ok := st.(*parse.Statement)
	return ok && ps.OnlyReads(functionsWithEffects(s.snapshot()))
}

// Wait implements sql.Session. It calls wait, which delays a statement for a rate limit. Meanwhile pg_stat_activity shows the statement as
// waiting, and the client can cancel it.
func (s *Session) Wait(ctx context.Context, st sql.Statement, wait func(context.Context)) error {
	ctx, done := s.beginActivityWithTimeout(ctx, st.Text(), 0)
	defer done()
	s.setWaitEvent("Timeout", "RateLimit")
	defer s.setWaitEvent("", "")
	wait(ctx)
	err := s.clientError(ctx, ctx.Err())
	if err != nil {
		s.fail()
	}
	return err
}

func (s *Session) setWaitEvent(kind, event string) {
	s.running.Lock()
	defer s.running.Unlock()
	s.running.activity.WaitType, s.running.activity.Wait = kind, event
}
