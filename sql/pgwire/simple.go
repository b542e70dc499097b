package pgwire

import (
	"context"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql"
)

// This file runs the Query messages of the simple protocol (PostgreSQL 55.2.2).

// handleQuery handles a Query message of the simple protocol. It runs the statements of the text, up to the first error.
func (c *conn) handleQuery(ctx context.Context, body []byte) error {
	text, ok := cString(body)
	if !ok {
		return c.fatal(errs.SQL(codes.ProtocolViolation, "malformed query message"))
	}
	if c.session.Status() == sql.Idle {
		c.closePortals()
	} else if unnamed := c.portals[""]; unnamed != nil { // Within a transaction block, a Query destroys only the unnamed portal.
		c.dropPortal("", unnamed)
	}
	defer c.resetRateState()
	err := c.runStatements(ctx, text)
	if isConnectionError(err) {
		return err
	}
	if err != nil {
		c.session.Fail()
	}
	if c.session.Status() == sql.Idle {
		c.closePortals()
	}
	// runStatements commits only if it reaches the last statement. After an error, this Sync rolls the implicit transaction back.
	if serr := c.session.Sync(ctx); err == nil {
		err = serr
	}
	if err != nil {
		c.reportError(err)
	}
	c.writeReadyForQuery()
	return nil
}

func cString(b []byte) (string, bool) {
	if len(b) == 0 || b[len(b)-1] != 0 {
		return "", false
	}
	return string(b[:len(b)-1]), true
}

func (c *conn) runStatements(ctx context.Context, text string) error {
	if c.walsender != nil && replicationCommand.MatchString(text) {
		return c.runReplicationCommand(ctx, text)
	}
	list, err := c.session.Parse(text)
	if err != nil {
		return err
	}
	if len(list) == 0 {
		c.writeEmpty('I') // EmptyQueryResponse
		return nil
	}
	if len(list) > 1 {
		c.session.Group() // The statements of the message form one implicit transaction block.
	}
	for i, st := range list {
		// The argument false says that no further statement can follow these before the implicit transaction ends.
		if err := c.applyRateLimit(ctx, false, list[i:]...); err != nil {
			return err
		}
		p, err := c.session.Prepare(ctx, st, nil)
		if err != nil {
			return err
		}
		if len(p.Params()) > 0 {
			return errs.SQL(codes.UndefinedParameter, "there is no parameter $1")
		}
		r, err := c.session.ExecuteOnce(ctx, p, nil)
		if err != nil {
			return err
		}
		// COMMIT and ROLLBACK drop the portals of their transaction or savepoint. A Query has no portal of its own to keep, so it passes nil.
		c.dropEndedPortals(r.Tag(), nil)
		if i > 0 { // an earlier SET in this message may have changed the output format
			c.format = c.session.Format()
		}
		if err := c.writeResult(ctx, r); err != nil {
			_ = r.Close()
			return err
		}
		// The commit precedes the last statement's CommandComplete, because a client that has read it may rely on the write. All statements
		// of the message share one implicit transaction, as in PostgreSQL.
		if i == len(list)-1 {
			if err := c.session.Sync(ctx); err != nil {
				return err
			}
		}
		c.writeNotices()
		c.writeCommandComplete(r.Tag())
	}
	return nil
}
