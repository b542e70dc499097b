package postgres

import (
	"cmp"
	"context"
	"maps"
	"slices"
)

// coverage decides which changes of a table the source sends. PostgreSQL says nothing when it changes, so it is compared with the stored one.
type coverage struct {
	// Memberships are the ways in which the publications include the table. One that is removed and added again has another name.
	Memberships []string `json:"memberships"`
	// Whole are those of them that send all rows and operations.
	Whole []string `json:"whole,omitempty"`
	// Omits lists the operations that no publication sends.
	Omits string `json:"omits,omitempty"`
	// Partitions are all those below a partitioned table, by OID.
	Partitions map[uint32]partition `json:"partitions,omitempty"`
	// Versions is that of the table's storage. When it changes with the files of partitions, ALTER TABLE has rewritten them.
	Versions string `json:"versions"`
	// File is the table's relfilenode, and Changed the transaction that last changed its row of pg_class.
	File    uint32 `json:"file,omitempty"`
	Changed uint32 `json:"changed,omitempty"`
	// Named says that a publication lists the table by itself, which keeps it from becoming UNLOGGED.
	Named bool `json:"named,omitempty"`
}

// partition is a partition of a table that is published through its root.
type partition struct {
	File uint32 `json:"file"`
	// Link is the transaction that made it a partition. It is 0 for one that only the stream has named.
	Link uint32 `json:"link,omitempty"`
	// Changed is the transaction that last changed its row of pg_class, or in which the stream named it.
	Changed uint32 `json:"changed,omitempty"`
	// Attached says that it was a table of its own before.
	Attached bool `json:"attached,omitempty"`
}

// membershipsSQL has a row for each way in which publications $1 include table c.
const membershipsSQL = `(SELECT concat_ws('/', pub.oid, pub.xmin, m.id, (SELECT xmin FROM pg_inherits WHERE inhrelid = c.oid AND m.relid <> c.oid LIMIT 1)) AS name,
		m.filtered, pubinsert, pubupdate, pubdelete, pubtruncate
	FROM pg_publication pub, LATERAL (SELECT c.oid UNION SELECT relid FROM pg_partition_ancestors(c.oid)) a (relid), LATERAL (
		SELECT a.relid, 'all', false WHERE puballtables AND a.relid = c.oid
		UNION ALL SELECT a.relid, oid::text, prqual IS NOT NULL FROM pg_publication_rel WHERE prpubid = pub.oid AND prrelid = a.relid
		UNION ALL SELECT a.relid, concat(s.oid, '/', d.xmin), false FROM pg_publication_namespace s JOIN pg_depend d ON refobjid = pnnspid
			WHERE pnpubid = pub.oid AND classid = 'pg_class'::regclass AND objid = a.relid AND refclassid = 'pg_namespace'::regclass) m (relid, id, filtered)
	WHERE pubname = ANY($1))`

// partitionsSQL has a row of pg_class for each partition below table c. Unlike pg_partition_tree it waits for no lock.
const partitionsSQL = `(WITH RECURSIVE tree AS (SELECT inhrelid, xmin::text::int8 AS link FROM pg_inherits WHERE inhparent = c.oid AND c.relkind = 'p'
		UNION ALL SELECT i.inhrelid, i.xmin::text::int8 FROM pg_inherits i JOIN tree ON i.inhparent = tree.inhrelid)
	SELECT l.oid, l.relkind, l.relfilenode, l.relreplident, l.xmin::text::int8 AS changed, link FROM tree JOIN pg_class l ON l.oid = inhrelid)`

// coverageSQL is the coverage of table c. ATTACH PARTITION writes the rows of all columns in pg_attribute again, except those of system columns.
const coverageSQL = `(SELECT json_build_object('versions', ` + versionsSQL + `, 'memberships', array_agg(name ORDER BY name),
	'file', c.relfilenode::int8, 'changed', c.xmin::text::int8,
	'named', EXISTS (SELECT FROM pg_publication_rel JOIN pg_publication pub ON pub.oid = prpubid WHERE prrelid = c.oid AND pubname = ANY($1)),
	'whole', array_agg(name ORDER BY name) FILTER (WHERE NOT filtered AND pubinsert AND pubupdate AND pubdelete AND pubtruncate),
	'omits', concat_ws(' ', CASE WHEN NOT bool_or(pubinsert) THEN 'insert' END, CASE WHEN NOT bool_or(pubupdate) THEN 'update' END,
		CASE WHEN NOT bool_or(pubdelete) THEN 'delete' END, CASE WHEN NOT bool_or(pubtruncate) THEN 'truncate' END),
	'partitions', (SELECT json_object_agg(l.oid, json_build_object('file', relfilenode::int8, 'link', link, 'changed', changed,
		'attached', NOT EXISTS (SELECT FROM pg_attribute a JOIN pg_attribute s USING (attrelid)
			WHERE attrelid = l.oid AND a.attnum > 0 AND NOT a.attisdropped AND s.attnum = -1 AND a.xmin = s.xmin AND a.cmin = s.cmin))) FROM ` + partitionsSQL + ` l))
	FROM ` + membershipsSQL + ` m)`

func samePartition(a, b partition) bool { return a.File == b.File && a.Link == b.Link }

func (c *coverage) equal(other *coverage) bool {
	return c != nil && c.File == other.File && (c.Partitions == nil || c.Versions == other.Versions) && slices.Equal(c.Memberships, other.Memberships) && maps.EqualFunc(c.Partitions, other.Partitions, samePartition)
}

// continuedBy reports whether the publications have sent the same changes all the time between c and now.
func (c *coverage) continuedBy(now *coverage) bool {
	return slices.Equal(c.Memberships, now.Memberships) || slices.ContainsFunc(c.Whole, func(name string) bool { return slices.Contains(now.Whole, name) })
}

// notePartition remembers a partition whose rows the stream delivers: it may be gone before the catalog is read. A table's first file has its OID.
func (w *worker) notePartition(t *table, oid uint32) {
	if t.Coverage == nil || t.Coverage.Partitions[oid].File != 0 {
		return
	}
	if t.Coverage.Partitions == nil {
		t.Coverage.Partitions = map[uint32]partition{}
	}
	t.Coverage.Partitions[oid], t.Fingerprint = partition{File: oid, Changed: w.tx.xid}, ""
	w.touch(t)
}

const partitionRewritten = "a partition was truncated or rewritten on the source"

// checkCoverage raises an alarm when the source has changed rows without sending them. The stream has passed the snapshot of the pass.
func (w *worker) checkCoverage(ctx context.Context, p *pass) (err error) {
	t, was, now := p.t, p.t.Coverage, p.def.Coverage
	t.Coverage = now
	if was == nil {
		return nil
	}
	if t.mayHaveBeenUnlogged(was) && !(p.whole && !t.Ready && (t.Stale || t.Key == nil)) { // Such a copy removes what the source lacks.
		w.recopy(t)
	}
	reason := "its publication was changed, or did not include it for a while"
	if was.continuedBy(now) {
		if reason, err = w.changedPartitions(ctx, p, was); reason == "" {
			return err
		}
	}
	w.raise(t, p.whole, "%s", reason)
	copies := p.whole && !t.Ready
	// A first copy does not look for rows that the stream has brought and the source has lost since.
	if copies && !t.Stale && t.Key != nil || !copies && reason == partitionRewritten && was.Versions != now.Versions {
		w.recopy(t)
	}
	return nil
}

// mayHaveBeenUnlogged reports whether the source may have left changes out of its WAL since an earlier coverage. SET LOGGED leaves no other
// trace than a new file, as VACUUM FULL does, and a load may follow a TRUNCATE in the same transaction.
func (t *table) mayHaveBeenUnlogged(was *coverage) bool {
	now := t.Coverage
	staysLogged := now.Named && slices.Equal(was.Memberships, now.Memberships)
	return was.File != 0 && was.File != now.File && !staysLogged
}

func (w *worker) changedPartitions(ctx context.Context, p *pass, was *coverage) (reason string, err error) {
	now, attached := p.def.Coverage, []uint32{}
	for oid, is := range now.Partitions {
		if is.Attached && was.Partitions[oid].Link == 0 {
			attached = append(attached, oid)
		}
	}
	for oid, old := range was.Partitions {
		switch is, ok := now.Partitions[oid]; {
		case old.Link == 0 && !p.snapshot.sees(old.Changed):
			if now.Partitions == nil {
				now.Partitions = map[uint32]partition{}
			}
			now.Partitions[oid], p.def.Fingerprint = old, ""
		case !ok || old.Link != 0 && is.Link != old.Link:
			reason = "a partition was dropped or detached on the source"
		case is.File != old.File && is.Changed != p.t.Truncated:
			reason = cmp.Or(reason, partitionRewritten)
		}
	}
	if reason == "" && len(attached) > 0 {
		err = w.src.QueryRow(ctx, `SELECT CASE WHEN sum(pg_relation_size(relid)) = 0 THEN '' ELSE 'a partition with rows was attached on the source' END
			FROM unnest($1::oid[]) o, pg_partition_tree(o)`, attached).Scan(&reason)
	}
	return reason, err
}
