package pgwire

import (
	"context"
	"slices"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/log/access"
	"github.com/miracledb/miracledb/sql"
)

// This file applies the rate limits of the client's role and address (access.Gate) to statements. A client over its limit is refused only if its
// statements merely read, outside a transaction. Otherwise it is delayed, at a point where its transaction holds no lock.

const (
	// delayNoticeThreshold is the delay above which the client gets a NOTICE about it.
	delayNoticeThreshold = 5 * time.Second
	// rateCheckInterval is how often a delayed statement checks whether its limits have changed.
	rateCheckInterval = time.Second
)

// rateState is the rate-limiting state of the current transaction.
type rateState struct {
	begun   bool // a statement of the transaction has run
	counted bool // a statement of the transaction has been counted against the limits
}

// applyRateLimit counts the statement rest[0] against the rate limits of the client's role and address. The other elements of rest are the
// statements that follow it in the same message. If the client is over a limit:
//
//   - Transaction control statements, and statements that reset the session, run at once.
//   - A message that only reads, outside a transaction, is refused, because skipping it changes no data.
//   - Any other transaction waits before its first statement, while it holds no lock. Its further statements are counted, but never wait.
//
// The parameter more is true if further statements, which have not arrived yet, may follow before the next Sync. Errors: access.Limited, 57014
// (query_canceled).
func (c *conn) applyRateLimit(ctx context.Context, more bool, rest ...sql.Statement) error {
	gate := c.server.o.Gate
	if gate == nil {
		return nil
	}
	before := c.rateState
	c.rateState.begun = true
	// Resets is true for transaction control, and for statements that discard session state.
	if rest[0].Resets() {
		return nil
	}
	c.rateState.counted = true
	rates := gate.Rates(c.role.Name)
	// A rate of 0 means no limit.
	if rates.User == 0 && rates.Address == 0 {
		return nil
	}
	// mustRun is true if the statement may be delayed but not refused: it is part of a larger transaction, or the message changes something.
	mustRun := before.begun || more
	// Admit calls the function only if a limit is exceeded. If the function returns true, the statement is counted against the client's future rate.
	exceeded := gate.Admit(ListenerName, c.role.Name, access.AddressOf(c.net.RemoteAddr()), func() bool {
		mustRun = mustRun || slices.ContainsFunc(rest, func(st sql.Statement) bool { return !c.session.OnlyReads(st) })
		return mustRun
	})
	switch {
	// Only a transaction's first counted statement waits, because the transaction may hold locks afterwards.
	case exceeded == nil || before.counted:
		return nil
	case !mustRun:
		return exceeded
	}
	if exceeded.Wait > delayNoticeThreshold {
		c.writeNotice(sql.Notice{Severity: "NOTICE", State: string(codes.ConfigurationLimitExceeded),
			Message: exceeded.Error() + ": waiting " + exceeded.Wait.Round(time.Second).String()})
	}
	if err := c.flush(); err != nil {
		return connectionError{err}
	}
	// Within session.Wait, a cancel request can end the delay. A change of the role's limits ends it too.
	return c.session.Wait(ctx, rest[0], func(ctx context.Context) {
		for until := time.Now().Add(exceeded.Wait); time.Now().Before(until) && ctx.Err() == nil && gate.Rates(c.role.Name) == rates; {
			clock.Sleep(ctx, min(time.Until(until), rateCheckInterval))
		}
	})
}

// syncFollows reports whether the client's next message is already in the read buffer, and is a Sync.
func (c *conn) syncFollows() bool {
	next, _ := c.in.Peek(min(1, c.in.Buffered()))
	return len(next) == 1 && next[0] == 'S'
}

// resetRateState resets the rate-limiting state after a message or a batch, unless a transaction is still open.
func (c *conn) resetRateState() {
	if c.session.Status() == sql.Idle {
		c.rateState = rateState{}
	}
}
