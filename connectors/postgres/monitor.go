package postgres

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/views/catalog"
)

const (
	// monitorEvery is how often the slot is looked at, and tablesEvery how often the source's catalog is.
	monitorEvery = time.Second
	tablesEvery  = 3 * time.Second
	// monitorTimeout ends a look at a source that does not answer.
	monitorTimeout = time.Minute
	// defaultWALAlarm is PostgreSQL's default max_wal_size: the WAL that every source has room for.
	defaultWALAlarm = int64(limit.GiB)
)

// monitor watches a subscription's slot and tables at the source. It also runs while the subscription is disabled or failing, because
// that is when the slot retains WAL.
type monitor struct {
	status *status
	logger *slog.Logger

	// mark is an end of the source's WAL that the subscription has yet to reach, and markedAt when it was the end.
	mark                 lsn
	markedAt, tablesAt   time.Time
	walAlarm, tableAlarm string
}

// run drops errors: the worker meets and reports the same ones.
func (m *monitor) run(ctx context.Context, sub *catalog.Subscription, connection string) {
	for wait := monitorEvery; ctx.Err() == nil; wait = min(2*wait, monitorTimeout) {
		if src, err := connect(ctx, sub, connection); err == nil {
			for m.look(ctx, src) == nil && clock.Sleep(ctx, monitorEvery) {
				wait = monitorEvery
			}
			hangUp(src)
		}
		clock.Sleep(ctx, wait)
	}
}

func (m *monitor) look(ctx context.Context, src *source) error {
	ctx, cancel := context.WithTimeout(ctx, monitorTimeout)
	defer cancel()
	quiet := m.walAlarm+m.tableAlarm == ""
	err := m.lookAtSlot(ctx, src)
	if err == nil && time.Since(m.tablesAt) >= tablesEvery {
		m.tablesAt, err = time.Now(), m.lookAtTables(ctx, src)
	}
	alarm := joinAlarms(m.walAlarm, m.tableAlarm)
	m.status.update(func(v *statusValues) { v.Alarm = alarm })
	if quiet && alarm != "" {
		m.logger.Warn(alarm)
	}
	return err
}

func (m *monitor) lookAtSlot(ctx context.Context, src *source) error {
	var flushed lsn
	var retained, unconfirmed int64
	var safe *int64
	now := time.Now()
	if err := src.QueryRow(ctx, `SELECT f::text, coalesce(f - restart_lsn, 0)::int8, coalesce(f - confirmed_flush_lsn, 0)::int8, safe_wal_size
		FROM pg_current_wal_flush_lsn() f LEFT JOIN pg_replication_slots ON slot_name = $1`, src.sub.Slot).Scan(&flushed, &retained, &unconfirmed, &safe); err != nil {
		return err
	}
	var state string
	m.status.update(func(v *statusValues) {
		v.flushed, v.RetainedBytes, state = flushed, retained, v.State
		if v.durable >= m.mark {
			if m.markedAt.After(v.complete) {
				v.complete = m.markedAt
			}
			m.mark, m.markedAt = flushed, now
		}
		if v.durable >= flushed || v.complete.IsZero() {
			v.complete = now
		}
	})
	if m.walAlarm = ""; retained < src.sub.WALAlarm && (safe == nil || *safe > retained) {
		return nil
	}
	holder := fmt.Sprintf("subscription %q (%s), which is %d MiB behind. Here: let it catch up (ALTER SUBSCRIPTION %s ENABLE), or DROP SUBSCRIPTION %[4]s;",
		src.sub.Name, state, unconfirmed>>20, sql.Quote(src.sub.Name))
	if unconfirmed < retained/2 { // a slot keeps the WAL from the beginning of the oldest open transaction
		if err := src.QueryRow(ctx, oldestTransactionSQL).Scan(&holder); err != nil || holder == "" {
			return err // without such a transaction the source is about to release the WAL
		}
	}
	m.walAlarm = fmt.Sprintf("replication slot %q retains %d MiB of WAL on the source, held by %s", src.sub.Slot, retained>>20, holder)
	return nil
}

const oldestTransactionSQL = `SELECT coalesce((SELECT who FROM (
	SELECT backend_xid, format('the open transaction of role %I (application %L). On the source: end it, or SELECT pg_terminate_backend(%s);',
		coalesce(usename, '?'), application_name, pid) FROM pg_stat_activity
		WHERE backend_xid IS NOT NULL AND (xact_start > now() - interval '1 second') IS NOT TRUE
	UNION ALL SELECT transaction, format('the prepared transaction %L of role %I. On the source: COMMIT PREPARED or ROLLBACK PREPARED it.', gid, owner)
		FROM pg_prepared_xacts) t (xid, who) ORDER BY age(xid) DESC LIMIT 1), '')`

// lookAtTables compares the publications' tables with the subscription's, and fetches the fingerprints for the worker.
func (m *monitor) lookAtTables(ctx context.Context, src *source) error {
	oids := []uint32{}
	m.status.update(func(v *statusValues) { oids = slices.AppendSeq(oids, maps.Keys(v.tables)) })
	var gone, added string
	if err := src.QueryRow(ctx, `WITH published AS (SELECT relid FROM pg_publication, pg_get_publication_tables(pubname::text) WHERE pubname = ANY($1)),
		ours AS (SELECT unnest($2::oid[]) AS relid)
		SELECT array_to_string(array(SELECT relid::regclass FROM (TABLE ours EXCEPT TABLE published) t LIMIT 10), ', '),
			array_to_string(array(SELECT relid::regclass FROM (TABLE published EXCEPT TABLE ours) t
				WHERE NOT EXISTS (SELECT FROM pg_partition_ancestors(t.relid) a WHERE a.relid::oid = ANY($2)) LIMIT 10), ', ')`,
		src.sub.Publications, oids).Scan(&gone, &added); err != nil {
		return err
	}
	refresh := fmt.Sprintf("Here: ALTER SUBSCRIPTION %s REFRESH PUBLICATION;", sql.Quote(src.sub.Name))
	if gone != "" {
		gone = "the source no longer publishes " + gone + ". " + refresh
	}
	if added != "" {
		added = "the source also publishes " + added + ". " + refresh
	}
	m.tableAlarm = joinAlarms(gone, added)
	fingerprints, err := src.fingerprints(ctx, oids...)
	m.status.update(func(v *statusValues) { v.fingerprints = fingerprints })
	return err
}
