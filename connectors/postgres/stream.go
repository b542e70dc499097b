package postgres

import (
	"context"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/views/catalog"
)

const (
	// reportEvery is how often a new durable position is reported, and pingEvery how often an old one is, with a request for an answer.
	reportEvery = 100 * time.Millisecond
	pingEvery   = time.Second
	// maxSilence is twice the connection's wal_sender_timeout. A busy source answers after half of that timeout.
	maxSilence = 2 * time.Minute
	// batchBytes and queuedBatches bound what is read ahead of the worker.
	batchBytes    = 64 << 10
	queuedBatches = 32
)

// frame is a message of pgoutput, or without data a keepalive that says how far the source has read its WAL.
type frame struct {
	data string
	end  lsn
}

// stream reads the replication connection, and reports the durable position also while the worker is busy.
type stream struct {
	conn    *pgconn.PgConn
	status  *status
	batches chan []frame
	// confirmTerm is Options.Confirm.
	confirmTerm func(context.Context) error

	received, reported        lsn
	sent, receipt, reportedAt time.Time
}

func startStream(ctx context.Context, conn *pgconn.PgConn, sub *catalog.Subscription, from lsn, st *status, confirmTerm func(context.Context) error) (*stream, error) {
	if err := confirmTerm(ctx); err != nil { // a former leader would keep the slot from its successor
		return nil, err
	}
	args := []string{"proto_version '2'", "publication_names " + sql.Literal(list(sub.Publications, sql.Quote))}
	if sub.Streaming {
		args = append(args, "streaming 'on'")
	}
	if sub.LocalOrigin {
		args = append(args, "origin 'none'")
	}
	err := pglogrepl.StartReplication(ctx, conn, sql.Quote(sub.Slot), from, pglogrepl.StartReplicationOptions{Mode: pglogrepl.LogicalReplication, PluginArgs: args})
	if stateOf(err) == codes.ObjectInUse {
		err = explain(err).WithHint("If this lasts, another client reads the slot, or a former leader that hangs. On the source: SELECT pg_terminate_backend(active_pid) FROM pg_replication_slots WHERE slot_name = %s;", sql.Literal(sub.Slot))
	}
	return &stream{conn: conn, status: st, confirmTerm: confirmTerm, batches: make(chan []frame, queuedBatches), receipt: time.Now()}, err
}

func (s *stream) run(ctx context.Context) error {
	for ctx.Err() == nil {
		if err := s.conn.Conn().SetReadDeadline(time.Now().Add(reportEvery)); err != nil { // before the report, so that no hurry is lost
			return err
		}
		if err := s.report(ctx); err != nil {
			return err
		}
		for due := false; !due; {
			batch, err := s.read()
			if due = pgconn.Timeout(err); err != nil && !due {
				return err
			}
			if err := s.deliver(ctx, batch); err != nil {
				return err
			}
		}
		if time.Since(s.receipt) > maxSilence {
			return errs.SQL(codes.ConnectionFailure, "the source has sent nothing for %v", maxSilence)
		}
	}
	return ctx.Err()
}

// hurry has the durable position reported at once, if the source's commits may be waiting for it. Any goroutine may call it.
func (s *stream) hurry() {
	if s.status.isAwaited() {
		_ = s.conn.Conn().SetReadDeadline(time.Now()) // run meets a broken connection too
	}
}

// read waits for a frame and gives it with those that have arrived behind it.
func (s *stream) read() (batch []frame, err error) {
	for size := 0; size == 0 || size < batchBytes && s.conn.Frontend().ReadBufferLen() > 0; {
		m, err := s.conn.ReceiveMessage(context.Background()) // the read deadline ends the wait
		if err != nil {
			return batch, err
		}
		switch m := m.(type) {
		case *pgproto3.CopyData:
			f, err := s.unwrap(m.Data)
			if err != nil {
				return nil, err
			}
			batch, size = append(batch, f), size+len(m.Data)
		case *pgproto3.ErrorResponse:
			err := pgconn.ErrorResponseToPgError(m)
			if stateOf(err) == codes.UndefinedObject {
				return nil, missingPublication(err)
			}
			return nil, err
		case *pgproto3.NoticeResponse:
			if m.Routine == "LoadPublications" { // PostgreSQL 18 only warns, and leaves the publication's changes out
				return nil, missingPublication(pgconn.ErrorResponseToPgError((*pgproto3.ErrorResponse)(m)))
			}
		case *pgproto3.CopyDone, *pgproto3.CommandComplete:
			return nil, errs.SQL(codes.ConnectionFailure, "the source has ended the replication stream")
		}
	}
	return batch, nil
}

// missingPublication explains that the source reads its publications as they were at each change.
func missingPublication(err error) error {
	return explain(err).WithHint("If the publication is newer than the subscription's position, here: ALTER SUBSCRIPTION ... DROP PUBLICATION ... " +
		"WITH (refresh = false); and add it again once lag_bytes is 0.")
}

func (s *stream) unwrap(data []byte) (frame, error) {
	switch {
	case len(data) == 0:
	case data[0] == pglogrepl.XLogDataByteID:
		x, err := pglogrepl.ParseXLogData(data[1:])
		s.received, s.sent = max(s.received, x.WALStart), x.ServerTime
		return frame{data: string(x.WALData)}, err
	case data[0] == pglogrepl.PrimaryKeepaliveMessageByteID:
		k, err := pglogrepl.ParsePrimaryKeepaliveMessage(data[1:])
		s.received, s.sent = max(s.received, k.ServerWALEnd), k.ServerTime
		return frame{end: k.ServerWALEnd}, err
	}
	return frame{}, malformed(0)
}

func (s *stream) deliver(ctx context.Context, batch []frame) error {
	for len(batch) > 0 {
		select {
		case s.batches <- batch:
			s.receipt = time.Now()
			return nil
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(reportEvery):
			if err := s.report(ctx); err != nil {
				return err
			}
		}
	}
	return nil
}

// report names the durable position as written, flushed and applied alike: pglogrepl would take the first for the others anyway.
func (s *stream) report(ctx context.Context) error {
	var at lsn
	s.status.update(func(v *statusValues) {
		v.Received, v.Sent, v.Receipt, v.Reported = s.received.String(), s.sent, s.receipt, s.reportedAt
		if v.verified { // until then the source's history is not known to be ours
			at = v.durable
		}
	})
	ping := time.Since(s.reportedAt) >= pingEvery
	if at == s.reported && !ping {
		return nil
	}
	if at != s.reported {
		if err := s.confirmTerm(ctx); err != nil {
			return err
		}
	}
	s.reported, s.reportedAt = at, time.Now()
	if err := s.conn.Conn().SetWriteDeadline(time.Now().Add(connectTimeout)); err != nil {
		return err
	}
	return pglogrepl.SendStandbyStatusUpdate(ctx, s.conn,
		pglogrepl.StandbyStatusUpdate{WALWritePosition: at, WALFlushPosition: at, WALApplyPosition: at, ReplyRequested: ping})
}
