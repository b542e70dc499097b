package postgres

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/views/catalog"
)

const (
	// monitorEvery is how often the slot is looked at, and tablesEvery how often the source's catalog is.
	monitorEvery = time.Second
	tablesEvery  = 3 * time.Second
	// monitorTimeout ends a look at a source that does not answer.
	monitorTimeout = time.Minute
	// maxNamed bounds the tables that an alarm lists.
	maxNamed = 10
	// defaultWALAlarm is PostgreSQL's default max_wal_size: the WAL that every source has room for.
	defaultWALAlarm = int64(limit.GiB)
)

// monitor watches a subscription's slot and tables at the source. It also runs while the subscription is disabled or failing, because
// that is when the slot retains WAL.
type monitor struct {
	status  *status
	logger  *slog.Logger
	catalog *catalog.Catalog

	// mark is an end of the source's WAL that the subscription has yet to reach, and markedAt when it was the end.
	mark                 lsn
	markedAt, tablesAt   time.Time
	walAlarm, tableAlarm string
}

// run drops errors: the worker meets and reports the same ones.
func (m *monitor) run(ctx context.Context, sub *catalog.Subscription, connection string) {
	backoff := clock.Backoff{First: monitorEvery, Longest: monitorTimeout}
	for ctx.Err() == nil {
		if src, err := connect(ctx, sub, connection); err == nil {
			for m.look(ctx, src) == nil && clock.Sleep(ctx, monitorEvery) {
				backoff.Reset()
			}
			hangUp(src)
		}
		backoff.Sleep(ctx)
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
	var awaited bool
	var lost string
	now := time.Now()
	if err := src.QueryRow(ctx, `SELECT f::text, coalesce(f - restart_lsn, 0)::int8, coalesce(f - confirmed_flush_lsn, 0)::int8, safe_wal_size,
		`+awaitedSQL+`, `+lostSQL+` FROM pg_current_wal_flush_lsn() f LEFT JOIN pg_replication_slots s ON slot_name = $1`, src.sub.Slot).
		Scan(&flushed, &retained, &unconfirmed, &safe, &awaited, &lost); err != nil {
		return err
	}
	var state string
	m.status.update(func(v *statusValues) {
		v.flushed, v.RetainedBytes, v.awaited, state = flushed, retained, awaited, v.State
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
	m.walAlarm = ""
	if lost != "" {
		e := explain(invalidated(src.sub, lost))
		m.walAlarm = e.Message + ". " + e.Hint
		return nil
	}
	if retained < src.sub.WALAlarm && (safe == nil || *safe > retained) {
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

// unpublished stands for the fingerprint of a table that no publication has.
const unpublished = "unpublished"

// publishedTable is a table of the publications or of the subscription.
type publishedTable struct {
	OID uint32
	// Text is its name in the source's SQL, or its OID once it is dropped.
	Schema, Name, Text string
	Published          bool
}

// lookAtTables compares the publications' tables with the subscription's, and fetches the fingerprints for the worker.
func (m *monitor) lookAtTables(ctx context.Context, src *source) error {
	oids, ours := []uint32{}, map[log.TopicID]uint32{}
	m.status.update(func(v *statusValues) {
		for oid, t := range v.tables {
			oids, ours[t.Topic] = append(oids, oid), oid
		}
	})
	rows, _ := src.Query(ctx, `WITH published AS (SELECT DISTINCT relid FROM pg_publication, pg_get_publication_tables(pubname::text) WHERE pubname = ANY($1))
		SELECT relid, coalesce(nspname, ''), coalesce(relname, ''), relid::regclass::text, p.relid IS NOT NULL
		FROM published p FULL JOIN unnest($2::oid[]) o (relid) USING (relid) LEFT JOIN pg_class c ON c.oid = relid LEFT JOIN pg_namespace n ON n.oid = relnamespace
		WHERE o.relid IS NOT NULL OR NOT EXISTS (SELECT FROM pg_partition_ancestors(p.relid) a WHERE a.relid::oid = ANY($2)) ORDER BY 1`, src.sub.Publications, oids)
	tables, err := pgx.CollectRows(rows, pgx.RowToStructByPos[publishedTable])
	if err != nil {
		return err
	}
	fingerprints, err := src.fingerprints(ctx, oids...)
	if err != nil {
		return err
	}
	var gone, added, replaced []string
	snap := m.catalog.Current().In(src.sub.Database)
	for _, t := range tables {
		switch rel, named := snap.Lookup(src.localSchema(snap, t.Schema), t.Name); {
		case !t.Published:
			gone, fingerprints[t.OID] = append(gone, t.Text), unpublished
		case named && ours[rel.Topic] != 0 && ours[rel.Topic] != t.OID:
			replaced = append(replaced, fmt.Sprintf("table %q follows another table than the source's %s. Here: %s", rel.Name, t.Text, resyncCall(rel)))
		case !slices.Contains(oids, t.OID):
			added = append(added, t.Text)
		}
	}
	namesakes, err := unpublishedNamesakes(ctx, src, snap, ours, tables)
	if err != nil {
		return err
	}
	replaced = append(replaced, namesakes...)
	refresh := func(what string, names []string) string {
		if len(names) == 0 {
			return ""
		}
		return fmt.Sprintf("the source %s %s. Here: ALTER SUBSCRIPTION %s REFRESH PUBLICATION;", what, strings.Join(names[:min(len(names), maxNamed)], ", "), sql.Quote(src.sub.Name))
	}
	m.tableAlarm = joinAlarms(append(replaced[:min(len(replaced), maxNamed)], refresh("no longer publishes", gone), refresh("also publishes", added))...)
	m.status.update(func(v *statusValues) { v.fingerprints = fingerprints })
	return nil
}

// unpublishedNamesakes has an alarm for each table that the source has renamed, and whose name it has given to one that is not published.
func unpublishedNamesakes(ctx context.Context, src *source, snap *catalog.Snapshot, ours map[log.TopicID]uint32, known []publishedTable) (alarms []string, _ error) {
	topics := map[uint32]log.TopicID{}
	for topic, oid := range ours {
		topics[oid] = topic
	}
	for _, t := range known {
		topic, followed := topics[t.OID]
		if rel, ok := snap.ByTopic(topic); followed && ok && t.Name != "" && rel.Name != t.Name {
			var other uint32
			if err := src.QueryRow(ctx, `SELECT coalesce((SELECT c.oid FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
				WHERE nspname = $1 AND relname = $2 AND relkind IN ('r', 'p')), 0)`, t.Schema, rel.Name).Scan(&other); err != nil {
				return nil, err
			}
			if other != 0 && !slices.ContainsFunc(known, func(k publishedTable) bool { return k.OID == other && k.Published }) {
				alarms = append(alarms, fmt.Sprintf("table %q follows the source's %s, and another table has its name there. On the source: "+
					"ALTER PUBLICATION %s ADD TABLE %s; Here: %s", rel.Name, t.Text, sql.Quote(src.sub.Publications[0]), qualified(t.Schema, rel.Name), resyncCall(rel)))
			}
		}
	}
	return alarms, nil
}
