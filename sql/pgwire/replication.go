package pgwire

import (
	"context"
	"strconv"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql"
)

// This file runs the commands of a connection with the startup parameter replication=database, which takes SQL too.

// isReplication reports whether the startup parameter replication asks for a connection for logical replication.
func isReplication(value string) (bool, error) {
	if value == "" || value == "database" {
		return value != "", nil
	}
	isPhysical, err := parseBoolean(value)
	if isPhysical {
		return false, errPhysical
	}
	return false, err
}

// becomeWalsender lets the connection take replication commands, or fails if its role may not use them.
func (c *conn) becomeWalsender(database string) error {
	w, ok := c.session.(sql.Walsender)
	if !ok {
		return errs.SQL(codes.FeatureNotSupported, "this listener does not serve logical replication")
	}
	c.walsender, c.database = w, database
	_, _, err := w.IdentifySystem()
	return err
}

func (c *conn) runReplicationCommand(ctx context.Context, text string) error {
	if c.session.Status() == sql.FailedTx {
		return errs.SQL(codes.InFailedSQLTransaction, "current transaction is aborted, commands ignored until end of transaction block")
	}
	t := scanCommand(text)
	name := strings.ToUpper(t.value())
	err := t.err
	switch name {
	case "":
	case "IDENTIFY_SYSTEM":
		err = c.identifySystem(t)
	case "CREATE_REPLICATION_SLOT":
		err = c.createSlot(ctx, t)
	case "DROP_REPLICATION_SLOT":
		slot, wait := t.value(), t.accept("WAIT")
		if err = t.end(); err == nil {
			err = c.walsender.DropSlot(ctx, slot, wait)
		}
	case "START_REPLICATION":
		err = c.startReplication(ctx, text, t)
	default:
		err = errs.SQL(codes.FeatureNotSupported, "%s is not supported", name)
	}
	if err == nil {
		c.writeCommandComplete(name)
	}
	return err
}

func textColumn(name string) sql.Column { return sql.Column{Name: name, Type: row.T(row.Text)} }

func (c *conn) writeOneRow(columns []sql.Column, values ...row.Value) {
	c.writeRowDescription(columns, nil)
	c.writeDataRow(values, columns, nil)
}

func (c *conn) identifySystem(t *tokens) error {
	if err := t.end(); err != nil {
		return err
	}
	system, end, err := c.walsender.IdentifySystem()
	if err != nil {
		return err
	}
	c.writeOneRow([]sql.Column{textColumn("systemid"), {Name: "timeline", Type: row.T(row.Int4)}, textColumn("xlogpos"), textColumn("dbname")},
		row.NewText(strconv.FormatUint(system, 10)), row.NewInt(int64(end.Epoch)), row.NewText(sql.LSNOf(end).String()), row.NewText(c.database))
	return nil
}

func (c *conn) createSlot(ctx context.Context, t *tokens) error {
	o, err := parseCreateSlot(t)
	if err != nil {
		return err
	}
	start, exported, err := c.walsender.CreateSlot(ctx, o)
	if err != nil {
		return err
	}
	snapshot := row.Null
	if exported != "" {
		snapshot = row.NewText(exported)
	}
	c.writeOneRow([]sql.Column{textColumn("slot_name"), textColumn("consistent_point"), textColumn("snapshot_name"), textColumn("output_plugin")},
		row.NewText(o.Name), row.NewText(start.String()), snapshot, row.NewText(o.Plugin))
	return nil
}

// startReplication streams until the client ends the copy. An error after the stream has begun ends the connection.
func (c *conn) startReplication(ctx context.Context, text string, t *tokens) error {
	r, err := parseStart(t)
	if err != nil {
		return err
	}
	r.Command = text
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	stream := &walStream{c: c, stop: stop}
	err = c.walsender.StartReplication(ctx, r, stream)
	if !stream.hasBegun {
		return err
	}
	if context.Cause(ctx) != errCopyDone {
		c.terminate(stream.reasonToEnd(ctx, err))
		stream.reading.Wait()
		return connectionError{c.fatal(c.termination.reason())}
	}
	stream.reading.Wait()
	c.limitRead(noDeadline)
	c.writeEmpty('c') // CopyDone
	c.writeCommandComplete("COPY 0")
	return nil
}
