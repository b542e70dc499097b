package postgres

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/views/catalog"
)

// slotName makes the default name of a slot from a subscription's name, which may have any characters.
func slotName(subscription string) string {
	return strings.Map(func(r rune) rune {
		if r >= 'a' && r <= 'z' || r >= '0' && r <= '9' {
			return r
		}
		return '_'
	}, strings.ToLower(subscription))
}

// createSlot waits for the source's running transactions, as PostgreSQL demands.
func createSlot(ctx context.Context, repl *pgconn.PgConn, sub *catalog.Subscription) error {
	name, options := sub.Slot, "(SNAPSHOT 'nothing')"
	if sub.Failover {
		options = "(SNAPSHOT 'nothing', FAILOVER)"
	}
	_, err := pglogrepl.CreateReplicationSlot(ctx, repl, sql.Quote(name), "pgoutput",
		pglogrepl.CreateReplicationSlotOptions{Mode: pglogrepl.LogicalReplication, SnapshotAction: options})
	switch state := stateOf(err); state {
	case codes.DuplicateObject:
		return errs.SQL(state, "replication slot %q already exists on the source", name).
			WithHint("Here: add WITH (slot_name = 'another') or WITH (create_slot = false). Or on the source: SELECT pg_drop_replication_slot(%s);", sql.Literal(name))
	case codes.ConfigurationLimitExceeded:
		return errs.SQL(state, "all replication slots of the source are in use").
			WithHint("On the source: SELECT pg_drop_replication_slot('...') for an unused one of pg_replication_slots, or raise max_replication_slots with ALTER SYSTEM SET and restart it.")
	}
	return err
}

// setFailover decides whether the source's standbys keep a copy of the slot.
func setFailover(ctx context.Context, sub *catalog.Subscription, connection string, on bool) error {
	src, err := connect(ctx, sub, connection)
	if err != nil {
		return err
	}
	defer hangUp(src)
	if version, err := src.version(ctx); err != nil || version < failoverVersion && !on {
		return err
	}
	if err := src.check(ctx); err != nil {
		return err
	}
	repl, err := src.replication(ctx)
	if err != nil {
		return err
	}
	defer hangUp(repl)
	for began := time.Now(); ; clock.Sleep(ctx, 20*time.Millisecond) {
		err := repl.Exec(ctx, "ALTER_REPLICATION_SLOT "+sql.Quote(sub.Slot)+" (FAILOVER "+strconv.FormatBool(on)+")").Close()
		if stateOf(err) != codes.ObjectInUse || time.Since(began) > releaseTime {
			return err
		}
	}
}

// releaseTime is how long the source may take to notice that a slot's connection is closed.
const releaseTime = 10 * time.Second

// dropSlot reports whether there was a slot.
func dropSlot(ctx context.Context, sub *catalog.Subscription, connection string) (bool, error) {
	src, err := connect(ctx, sub, connection)
	if err != nil {
		return false, err
	}
	defer hangUp(src)
	for began := time.Now(); ; clock.Sleep(ctx, 20*time.Millisecond) {
		tag, err := src.Exec(ctx, `SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name = $1 AND database = current_database()`, sub.Slot)
		if stateOf(err) != codes.ObjectInUse || time.Since(began) > releaseTime {
			return tag.RowsAffected() > 0, err
		}
	}
}

// gap is the error of a subscription that cannot continue without losing or inventing changes.
func gap(sub *catalog.Subscription, format string, args ...any) error {
	return errs.SQL(codes.ObjectNotInPrerequisiteState, format, args...).
		WithHint("The tables must be copied again. Here: DROP SUBSCRIPTION %s; CREATE SUBSCRIPTION again WITH (copy_data = false); then resync_table for each table.", sql.Quote(sub.Name))
}

// lostSQL is why the source has invalidated slot s, or the empty text. Before PostgreSQL 17 the reason has no column.
const lostSQL = `coalesce(to_jsonb(s) ->> 'invalidation_reason', CASE wal_status WHEN 'lost' THEN 'wal_removed' ELSE '' END)`

func invalidated(sub *catalog.Subscription, reason string) error {
	switch reason {
	case "wal_removed":
		return gap(sub, "the source has removed WAL that replication slot %q needs (see its max_slot_wal_keep_size)", sub.Slot)
	case "idle_timeout":
		return gap(sub, "the source has invalidated replication slot %q, which was not in use (see its idle_replication_slot_timeout)", sub.Slot)
	}
	return gap(sub, "the source has invalidated replication slot %q (%s)", sub.Slot, reason)
}

// checkSlot fails unless the slot can deliver everything after p, and gives the slot's confirmed position. PostgreSQL itself would skip
// to that position in silence. A zero p is set to it.
func (s *source) checkSlot(ctx context.Context, repl *pgconn.PgConn, p *position) (confirmed lsn, err error) {
	if err := s.checkHistory(ctx, repl, p); err != nil {
		return 0, err
	}
	var fits bool
	var lost string
	name := s.sub.Slot
	err = s.QueryRow(ctx, `SELECT (plugin = 'pgoutput' AND database = current_database() AND NOT two_phase) IS TRUE,
		`+lostSQL+`, coalesce(confirmed_flush_lsn, '0/0')::text FROM pg_replication_slots s WHERE slot_name = $1`, name).
		Scan(&fits, &lost, &confirmed)
	switch gone := errors.Is(err, pgx.ErrNoRows); {
	case gone && p.end == 0:
		return 0, errs.SQL(codes.UndefinedObject, "replication slot %q does not exist on the source", name).
			WithHint("On the source: SELECT pg_create_logical_replication_slot(%s, 'pgoutput');", sql.Literal(name))
	case gone:
		return 0, gap(s.sub, "replication slot %q no longer exists on the source", name)
	case err != nil:
		return 0, err
	case !fits:
		return 0, errs.SQL(codes.ObjectNotInPrerequisiteState, "replication slot %q must be a pgoutput slot of the source's database, without two_phase", name).
			WithHint("Here: CREATE SUBSCRIPTION ... WITH (slot_name = 'another') creates such a slot.")
	case lost != "":
		return 0, invalidated(s.sub, lost)
	case p.end == 0:
		p.end = confirmed
	case confirmed > p.end:
		return 0, gap(s.sub, "replication slot %q is at %s, ahead of the subscription at %s: another client has read it, or this server was restored", name, confirmed, p.end)
	}
	return confirmed, nil
}

// checkHistory fails when p is no part of the source's history, and notes the source's identity in p.
func (s *source) checkHistory(ctx context.Context, repl *pgconn.PgConn, p *position) error {
	system, err := pglogrepl.IdentifySystem(ctx, repl)
	if err != nil {
		return err
	}
	if p.end != 0 && system.SystemID != p.system {
		return gap(s.sub, "the source is another PostgreSQL cluster than before: its system identifier is %s, not %s", system.SystemID, p.system)
	}
	shared := system.XLogPos
	if p.end != 0 && system.Timeline != p.timeline {
		if shared, err = timelineEnd(ctx, repl, p.timeline, system.Timeline); err != nil {
			return err
		}
	}
	if shared < p.end {
		return gap(s.sub, "the source was restored to an older state: it has the subscription's history up to %s, not up to %s", shared, p.end)
	}
	p.system, p.timeline = system.SystemID, system.Timeline
	return nil
}

// timelineEnd is where the current timeline has left an old one; 0 when it does not descend from it.
func timelineEnd(ctx context.Context, repl *pgconn.PgConn, old, current int32) (lsn, error) {
	if current < old {
		return 0, nil
	}
	history, err := pglogrepl.TimelineHistory(ctx, repl, current)
	for line := range strings.Lines(string(history.Content)) {
		if f := strings.Fields(line); len(f) > 1 && f[0] == strconv.Itoa(int(old)) {
			return pglogrepl.ParseLSN(f[1])
		}
	}
	return 0, err
}
