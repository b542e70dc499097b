package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/sql/write"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// deletable returns the relation that a regclass names, if the role may delete all its rows.
func (p *Procedures) deletable(id int64) (*catalog.Relation, error) {
	rel, err := p.s.Relation(delta.RelationID(id))
	if err != nil {
		return nil, err
	}
	return rel, p.s.Subject().MayAllRows(p.s.Catalog(), rel, catalog.Delete)
}

// erasable is deletable for a relation that must have a key.
func (p *Procedures) erasable(id int64) (*catalog.Relation, error) {
	rel, err := p.deletable(id)
	if err == nil && rel.ErasableKey() == nil {
		err = errs.SQL(codes.WrongObjectType, "%q has no key to erase", rel.Name).WithDetail("Erasure applies to keyed streams, and to permanent tables with a primary key.")
	}
	return rel, err
}

// eraseKey is erase_key(relation, key). It returns the id of the erasure.
func (p *Procedures) eraseKey(args []row.Value) (row.Value, error) {
	if err := p.s.MayWrite("erase_key()"); err != nil {
		return row.Null, err
	}
	if args[0].IsNull() || args[1].IsNull() {
		return row.Null, errs.SQL(codes.InvalidParameterValue, "erase_key needs a relation and a key")
	}
	ctx := p.s.Context()
	w, err := p.lockToErase(ctx, args[0].Int())
	if err != nil {
		return row.Null, err
	}
	if err := p.refuseTriggers("erase_key", w.Relation); err != nil {
		return row.Null, err
	}
	key, err := p.parseKey(w.Relation, args[1])
	if err != nil {
		return row.Null, err
	}
	e := p.newErasure(w.Relation, key)
	if err := p.noteRestatements(ctx, w.Relation, key, e); err != nil {
		return row.Null, err
	}
	prefix := rows.AppendOrderedKey(nil, w.Relation, w.Relation.ErasableKey(), key)
	before := p.s.Begin().Count()
	if err := p.erase(ctx, w, []*catalog.Erasure{e}, prefix, false); err != nil {
		return row.Null, err
	}
	if err := w.End(ctx); err != nil {
		return row.Null, err
	}
	return row.NewInt(int64(e.ID)), p.eraseCascaded(ctx, w.Relation, e, before)
}

// newErasure returns the erasure of a key. An erasure stores only a digest of the key. Old records were written under earlier definitions
// of the relation, so it also gets the key's digests under those (Former). Unreached lists the copies that it cannot find.
func (p *Procedures) newErasure(rel *catalog.Relation, key row.Row) *catalog.Erasure {
	e, columns := &catalog.Erasure{Erased: log.Erased{Topic: rel.Topic, Digest: rows.Digest(rel, key), Time: time.Now().UnixNano()}}, rel.ErasableKey()
	layouts := p.o.Catalog.Layouts(rel)
	for _, then := range layouts {
		sameKey := slices.Equal(then.ErasableKey(), columns) && then.KeyEra == rel.KeyEra
		if !sameKey || slices.ContainsFunc(columns, func(i int) bool { return !keepsText(then.Columns[i].Type, rel.Columns[i].Type) }) {
			e.Unreached = []catalog.Copy{{Kind: "earlier primary key", Name: rel.TopicName}}
			if d := digestOfMark(e, describeKey(then.Relation)); then.ErasableKey() != nil && !slices.Contains(e.Former, d) {
				e.Former = append(e.Former, d)
			}
		}
		if !sameKey {
			continue
		}
		if d := rows.DigestAs(then.Relation, rel, columns, key); d != e.Digest && d != (log.KeyDigest{}) && !slices.Contains(e.Former, d) {
			e.Former = append(e.Former, d)
		}
	}
	for era := range layouts[0].KeyEra { // Dropped tables have had other keys over the topic.
		e.Former = append(e.Former, digestOfMark(e, describeEra(era)))
	}
	if layouts[0].Starts != nil && rel.Events == nil && len(p.o.Purges.Backups()) > 0 {
		e.Unreached = append(e.Unreached, catalog.Copy{Kind: "topic before its table", Name: rel.TopicName})
	}
	return e
}

// digestOfMark stands for a key that has no digest under an earlier definition. It is listed with the key's digests, so a server that was
// restored to that definition learns that it cannot repeat the erasure. The time spreads the marks over the log's properties.
func digestOfMark(e *catalog.Erasure, definition string) log.KeyDigest {
	return log.DigestOf(e.Topic, fmt.Appendf(nil, "%d %s", e.Time, definition))
}

func describeEra(era uint32) string { return fmt.Sprintf("era %d", era) }

func describeKey(rel *catalog.Relation) string {
	text := describeEra(rel.KeyEra)
	for _, i := range rel.ErasableKey() {
		text += fmt.Sprintf(" %d:%d:%d", i, rel.Columns[i].Type.OID, rel.Columns[i].Type.Mod)
	}
	return text
}

// keepsText reports whether a cast leaves the text of each value as it is, so that the old key can be told from the new key.
func keepsText(from, to row.Type) bool {
	if from.Same(to) || to.OID == row.Text || to.OID == row.VarChar {
		return true
	}
	return row.KindOf(from.OID) == row.KindInt && row.KindOf(to.OID) == row.KindInt
}

// lockToErase keeps all other writers of a relation out until the transaction ends, and waits until the heap has their rows.
func (p *Procedures) lockToErase(ctx context.Context, id int64) (*write.Table, error) {
	if _, err := p.erasable(id); err != nil {
		return nil, err
	}
	if err := p.changer.LockForErasure(ctx); err != nil {
		return nil, err
	}
	rel, err := p.erasable(id) // it may have changed during the wait
	if err == nil {
		err = p.s.Lock(ctx, rel, txn.Exclusive)
	}
	if err != nil {
		return nil, err
	}
	return p.s.Table(rel)
}

// parseKey returns a row with the key that the argument of erase_key names. A key of several columns is the text of an array.
func (p *Procedures) parseKey(rel *catalog.Relation, v row.Value) (key row.Row, err error) {
	key = make(row.Row, len(rel.Columns))
	switch v.Kind() {
	case row.KindText:
	case row.KindInt:
		v = row.NewText(strconv.FormatInt(v.Int(), 10))
	default:
		v = row.NewText(v.StoredText(row.T(row.UUID)))
	}
	columns, parts := rel.ErasableKey(), []row.Value{v}
	if len(columns) > 1 {
		list, err := row.ParseText(row.T(row.Text).Array(), v.Str())
		parts = list.List()
		isNotText := func(v row.Value) bool { return v.Kind() != row.KindText }
		if err != nil || len(parts) != len(columns) || slices.ContainsFunc(parts, isNotText) {
			return nil, errs.SQL(codes.InvalidParameterValue, "the primary key of %q has %d columns", rel.Name, len(columns)).WithHint("Write their values like '{a,1}'.")
		}
	}
	for n, i := range columns {
		if key[i], err = p.s.Format().ParseText(rel.Columns[i].Type, parts[n].Str()); err != nil {
			return nil, err
		}
	}
	return key, nil
}

// erase deletes the rows of some keys and records their erasures. The heap's keys of those rows begin with prefix, which may be empty.
// atStart is set for the erasures that a restored server repeats.
func (p *Procedures) erase(ctx context.Context, w *write.Table, erasures []*catalog.Erasure, prefix []byte, atStart bool) error {
	byDigest, err := p.findCopies(ctx, w, erasures)
	if err != nil {
		return err
	}
	err = w.Erase(ctx, prefix, func(key []byte) bool {
		e := byDigest[rows.DigestOfKey(w.Relation, key)]
		if e != nil {
			e.Rows++
		}
		return e != nil
	})
	if err != nil {
		return err
	}
	return p.record(ctx, w.Relation, erasures, atStart)
}

// findCopies notes the backups and the rejected records with each erasure, and returns the erasures by their digests.
func (p *Procedures) findCopies(ctx context.Context, w *write.Table, erasures []*catalog.Erasure) (map[log.KeyDigest]*catalog.Erasure, error) {
	byDigest := map[log.KeyDigest]*catalog.Erasure{}
	for _, e := range erasures {
		byDigest[e.Digest] = e
		for _, name := range p.o.Purges.Backups() {
			e.NoteUnreached("backup", name)
		}
	}
	if err := p.noteFormerKeys(ctx, w.Relation, byDigest); err != nil {
		return nil, err
	}
	return byDigest, p.findRecords(ctx, w, byDigest)
}

// record adds erasures to the transaction and to the audit log.
func (p *Procedures) record(ctx context.Context, rel *catalog.Relation, erasures []*catalog.Erasure, atStart bool) error {
	for _, e := range erasures {
		if e.Rows > 0 { // A row that the source has deleted is gone here too.
			e.NoteUnreached("source of a subscription", p.s.SubscriptionOf(rel))
		}
		if err := p.changer.RecordErasure(ctx, rel, e, atStart, p.s.AcceptsPartialErasure()); err != nil {
			return err
		}
		p.s.Audit("erasure", fmt.Sprintf("erasure %d of a key of %s.%s", e.ID, rel.Schema, rel.Name))
	}
	return nil
}

// findRecords notes the rejected records of each key with its erasure, and those that may be any key's as unreached. It fails if a key may have
// a record in an open Kafka transaction, which would take effect after the erasure and yet be removed from the log.
func (p *Procedures) findRecords(ctx context.Context, w *write.Table, erasures map[log.KeyDigest]*catalog.Erasure) (err error) {
	rel := w.Relation
	finder := ingest.NewKeyFinder(p.o.Catalog, rel, p.o.Codec)
	var it record.Iterator
	for i := range rel.Partitions {
		partition := log.Partition{Topic: rel.Topic, Index: i}
		bounds, _ := p.o.Log.Bounds(partition) // a partition that does not exist yet has no records
		open := record.NewReader(p.o.Log, partition, bounds.Stable, bounds.End)
		for open.Next(ctx) {
			b := open.Batch()
			if !b.Transactional() || b.Control() || it.Reset(b) != nil {
				continue
			}
			for it.Next() {
				if erasures[finder.Digest(it.Record(), log.Effect{Partition: partition, Position: p.o.Log.End()})] != nil {
					return errs.SQL(codes.ObjectInUse, "an open Kafka transaction has written the key to %q", rel.Name).WithHint("Try again when it has ended.")
				}
			}
		}
		err = cmp.Or(err, open.Err(), finder.Err())
	}
	rejected, ok := p.s.Catalog().RejectedOf(rel.ID)
	if err != nil || !ok {
		return err
	}
	hasUnreadable := false
	err = w.EachCommitted(ctx, rejected, func(_ []byte, r row.Row) error {
		ofValue, ofKey, isCertain := finder.DigestsOfRejected(p.o.Log, r)
		if e := cmp.Or(erasures[ofValue], erasures[ofKey]); e != nil {
			e.Rejected = e.Rejected.With(int32(r[rejected.Key[0]].Int()), r[rejected.Key[1]].Int())
		} else if !isCertain {
			hasUnreadable = true
		}
		return finder.Err()
	})
	if hasUnreadable {
		for _, e := range erasures {
			e.NoteUnreached("rejected records", rejected.Schema+"."+rejected.Name)
		}
	}
	return err
}

// checkRepeatable fails if a restored relation lacks the key by which an erasure has named its rows.
func checkRepeatable(rel *catalog.Relation, erasures []*catalog.Erasure) error {
	var options []string
	key, era := describeKey(rel), describeEra(rel.KeyEra)
	for _, e := range erasures {
		if rel.ErasableKey() == nil || e.Digest == digestOfMark(e, key) || e.Digest == digestOfMark(e, era) {
			options = append(options, "--without-erasure "+time.Unix(0, e.Time).UTC().Format(time.RFC3339Nano))
		}
	}
	if len(options) == 0 {
		return nil
	}
	slices.Sort(options)
	return errs.New(errs.Invalid, "the restore brings erased rows back, because %q got its declaration or its primary key after the target", rel.Name).
		WithHint("Restore to a later moment. To accept these rows, restore again with %s", strings.Join(slices.Compact(options), " "))
}

// EraseAgain repeats and commits the erasures that a restore has taken back.
func (p *Procedures) EraseAgain(ctx context.Context, rel *catalog.Relation, erasures []*catalog.Erasure) error {
	if err := checkRepeatable(rel, erasures); err != nil {
		return err
	}
	for _, child := range p.s.Catalog().Referring(rel.ID) { // The restored rows that refer to a key may be others than those erased with it.
		for _, e := range erasures {
			e.NoteUnreached(referencingTable, child.Schema+"."+child.Name)
		}
	}
	w, err := p.lockToErase(ctx, int64(rel.ID))
	if err == nil {
		err = p.erase(ctx, w, erasures, nil, true)
	}
	if err == nil {
		err = w.EndErasure(ctx)
	}
	if err != nil {
		return err
	}
	return p.s.Commit(ctx)
}
