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

const (
	// noticeAbove is the wait that a client is told of.
	noticeAbove = 5 * time.Second
	// ratesEvery is how often a statement that waits looks whether its limits have changed.
	ratesEvery = time.Second
)

// spending is how far a transaction is with the rate limits.
type spending struct {
	begun bool // a statement of it has run
	paid  bool // a statement of it was counted
}

// spend takes the first of a message's remaining statements from what the client's role and address may send. Over a limit:
//
//   - Transaction control and resets pass.
//   - A message that only reads, outside a transaction, is refused: leaving it out changes nothing.
//   - Any other transaction waits before its first statement, while it holds no lock. Its further statements are owed.
//
// more says that statements which are not known yet may follow in the same batch. Errors: access.Limited, 57014.
func (c *conn) spend(ctx context.Context, more bool, rest ...sql.Statement) error {
	gate := c.server.o.Gate
	if gate == nil {
		return nil
	}
	before := c.spent
	c.spent.begun = true
	if rest[0].Resets() {
		return nil
	}
	c.spent.paid = true
	rates := gate.Rates(c.role.Name)
	if rates.User == 0 && rates.Address == 0 {
		return nil
	}
	owes := before.begun || more
	over := gate.Admit(Door, c.role.Name, access.AddressOf(c.net.RemoteAddr()), func() bool {
		owes = owes || slices.ContainsFunc(rest, func(st sql.Statement) bool { return !c.session.OnlyReads(st) })
		return owes
	})
	switch {
	case over == nil || before.paid:
		return nil
	case !owes:
		return over
	}
	if over.Wait > noticeAbove {
		c.notice(sql.Notice{Severity: "NOTICE", State: string(codes.ConfigurationLimitExceeded),
			Message: over.Error() + ": waiting " + over.Wait.Round(time.Second).String()})
	}
	if err := c.flush(); err != nil {
		return broken{err}
	}
	return c.session.Wait(ctx, rest[0], func(ctx context.Context) {
		for until := time.Now().Add(over.Wait); time.Now().Before(until) && ctx.Err() == nil && gate.Rates(c.role.Name) == rates; {
			clock.Sleep(ctx, min(time.Until(until), ratesEvery))
		}
	})
}

// syncFollows reports whether the client's next message has arrived and ends the batch.
func (c *conn) syncFollows() bool {
	next, _ := c.in.Peek(min(1, c.in.Buffered()))
	return len(next) == 1 && next[0] == 'S'
}

// settle begins the count again when a message or a batch has left no transaction open.
func (c *conn) settle() {
	if c.session.Status() == sql.Idle {
		c.spent = spending{}
	}
}
