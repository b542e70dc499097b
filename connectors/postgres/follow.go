package postgres

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/views/catalog"
)

// followStream alters a table to the columns that the stream has announced for it, unless the table is locked.
func (w *worker) followStream(ctx context.Context, t *table) error {
	if len(t.announced) == 0 && len(t.Columns) > 0 { // following would drop every column
		return malformed(w.message.kind)
	}
	var defs []*definition
	ok, err := w.consult(ctx, t, func(visible bool) (err error) {
		if !visible {
			if err := w.src.checkUnaltered(ctx, t.oid); err != nil {
				return err
			}
		}
		if sameShape(t.announced, t.Columns) {
			if now, err := w.src.fingerprints(ctx, t.oid); err != nil || now[t.oid] == t.Fingerprint {
				return err
			}
		}
		defs, err = w.src.describe(ctx, t.oid)
		return err
	})
	if !ok || len(defs) == 0 { // the columns of a table that was dropped since are matched by name
		return err
	}
	return w.follow(ctx, t, defs[0], number(t.announced, t.Columns, defs[0].Attributes))
}

// number finds the attribute of each announced column. The stream has neither attribute numbers nor DDL, and it describes a moment between
// the known columns and the source's current attributes. Columns keep their order, so this is the best alignment of two sequences.
func number(announced, known []column, attributes []attribute) []column {
	was := make([]column, len(attributes))
	for _, c := range known {
		was[c.Number-1] = c
	}
	// best[i][j] is the score of announced[i:] on attributes[j:].
	best := make([][]int32, len(announced)+1)
	best[len(announced)] = make([]int32, len(attributes)+1)
	take := func(i, j int) int32 { return likeness(announced[i], was[j], &attributes[j]) + best[i+1][j+1] }
	for i := len(announced) - 1; i >= 0; i-- {
		best[i] = make([]int32, len(attributes)+1)
		for j := len(attributes) - (len(announced) - i); j >= 0; j-- {
			best[i][j] = max(best[i][j+1], take(i, j))
		}
	}
	var out []column
	for j, a := range attributes {
		if i := len(out); i < len(announced) && take(i, j) == best[i][j] {
			c := announced[i]
			out = append(out, column{Number: a.Number, Name: c.Name, Type: c.Type, Mod: c.Mod, NotNull: a.NotNull, Collation: a.Collation})
		}
	}
	return out
}

// likeness scores c as a version of the attribute that is now. was is zero when the attribute is new.
func likeness(c, was column, now *attribute) (score int32) {
	if was.Number != 0 && now.Published { // it was there before and after, so it was there in between
		score += 100
	}
	if c.Name == now.Name {
		score += 8
	} else if c.Name == was.Name {
		score += 7
	}
	if c.Type == now.Type || c.Type == was.Type {
		score += 2
	}
	if was.Number != 0 || now.Published {
		score++
	}
	return score
}

// alteration changes one table.
type alteration struct {
	*definer
	t   *table
	def *definition
	// recopy says that rows have values at the source that the stream will not deliver.
	recopy bool
}

// follow alters a table to have columns, which are def's or an earlier version of them.
func (w *worker) follow(ctx context.Context, t *table, def *definition, columns []column) error {
	a := &alteration{definer: newDefiner(w.progress, w.src, w.warn), t: t, def: def}
	before := a.relation()
	if before == nil {
		return nil
	}
	if err := w.settle(ctx); err != nil {
		return err
	}
	if err := w.checkLabels(ctx, t); err != nil { // the alteration may read the table
		return err
	}
	if t.Coverage == nil && def.Published { // what is omitted decides about alarms and copies from here on
		t.Coverage = def.Coverage
	}
	a.recopy = t.Storage.Versions != "" && def.File != t.Storage.File && def.Versions != t.Storage.Versions || t.Forms != "" && t.Forms != def.Forms
	if err := a.run(ctx, columns); err != nil {
		w.status.block(t.oid)
		e := *explain(err)
		e.Message = fmt.Sprintf("table %q cannot follow the source's ALTER TABLE: %s", before.Name, e.Message)
		if !strings.HasPrefix(e.Hint, "Here:") {
			e.Hint = "Here: drop the views, constraints or publications that block it."
		}
		e.Hint += " Replication then continues by itself."
		return &e
	}
	w.status.unblock(t.oid)
	if a.relation() != before || !sameShape(columns, t.Columns) || !slices.Equal(t.Identity, def.Identity) {
		w.abandonPass(t)
		t.layout, t.index = nil, nil
	}
	t.Columns, t.Fingerprint, t.Storage, t.Identity, t.Forms = columns, "", def.storage, def.Identity, def.Forms
	if sameShape(columns, def.columns()) && t.Coverage.equal(def.Coverage) { // otherwise a pass has more to follow
		t.Fingerprint = def.Fingerprint
	}
	if len(columns) > 0 {
		t.Attributes = max(t.Attributes, columns[len(columns)-1].Number)
	}
	_, stale, err := a.linkEnums(ctx, t)
	if a.recopy || stale {
		w.recopyRewritten(t)
	}
	w.touch(t)
	return err
}

func (a *alteration) relation() *catalog.Relation {
	rel, _ := a.Catalog().ByTopic(a.t.topic)
	return rel
}

func (a *alteration) has(name string) bool {
	rel := a.relation()
	return rel != nil && placeOf(rel, name) >= 0
}

func (a *alteration) alter(ctx context.Context, change string) error {
	rel := a.relation()
	if rel == nil { // a user has dropped it meanwhile
		return errRestart
	}
	return a.Define(ctx, "ALTER TABLE "+qualified(rel.Schema, rel.Name)+" "+change)
}

func (a *alteration) run(ctx context.Context, columns []column) error {
	if err := a.followKey(ctx); err != nil {
		return err
	}
	if err := a.followGenerated(ctx, columns); err != nil {
		return err
	}
	if err := a.dropAndRename(ctx, columns); err != nil {
		return err
	}
	if err := a.renameGenerated(ctx, columns); err != nil {
		return err
	}
	for _, c := range columns {
		var err error
		if i := numbered(a.t.Columns, c.Number); i >= 0 {
			err = a.change(ctx, a.t.Columns[i], c)
		} else if err = a.addGenerated(ctx, columns, c.Number); err == nil {
			err = a.add(ctx, c)
		}
		if err != nil {
			return err
		}
	}
	return a.addGenerated(ctx, columns, math.MaxInt16)
}

// followKey replaces the primary key, or drops it when the rows here do not have the source's new one: the old key may no longer be unique.
func (a *alteration) followKey(ctx context.Context) error {
	rel, t := a.relation(), a.t
	if t.Key == nil || slices.Equal(t.Key, a.def.Key) || rel == nil {
		return nil
	}
	drop := "DROP CONSTRAINT IF EXISTS " + sql.Quote(rel.KeyName)
	t.Key, t.After, t.confirmed = nil, nil, nil
	if a.def.Key != nil && !slices.ContainsFunc(a.def.Key, func(n int16) bool { return numbered(t.Columns, n) < 0 }) {
		names := list(a.def.Key, func(n int16) string { return t.Columns[numbered(t.Columns, n)].quoted() })
		if a.alter(ctx, drop+", ADD PRIMARY KEY ("+names+")") == nil {
			t.Key = a.def.Key
			return nil
		}
	}
	return a.alter(ctx, drop)
}

// interimName is the name of a column between the two steps of its renaming.
func interimName(number int16) string { return fmt.Sprintf("miracledb_renaming_%d", number) }

// dropAndRename skips what a user has done here already.
func (a *alteration) dropAndRename(ctx context.Context, columns []column) error {
	var first, second []string
	for _, old := range a.t.Columns {
		switch i := numbered(columns, old.Number); {
		case !a.has(old.Name):
		case i < 0:
			first = append(first, "DROP COLUMN "+old.quoted())
		case columns[i].Name != old.Name: // in two steps, because columns may exchange their names
			between := interimName(old.Number)
			first = append(first, "RENAME COLUMN "+old.quoted()+" TO "+between)
			second = append(second, "RENAME COLUMN "+between+" TO "+columns[i].quoted())
		}
	}
	for _, change := range append(first, second...) {
		if err := a.alter(ctx, change); err != nil {
			return err
		}
	}
	return nil
}

// change follows a column's type and collation, and the end of its NOT NULL.
func (a *alteration) change(ctx context.Context, old, c column) error {
	clause := "ALTER COLUMN " + c.quoted()
	if old.NotNull && !c.NotNull && !slices.Contains(a.t.Key, c.Number) {
		if err := a.alter(ctx, clause+" DROP NOT NULL"); err != nil {
			return err
		}
	}
	if old.Type == c.Type && old.Mod == c.Mod && (old.Collation == 0 || old.Collation == c.Collation) {
		return nil
	}
	t, err := a.columnType(ctx, a.def, c)
	if err != nil {
		return err
	}
	if err := a.checkKey(ctx, c, t); err != nil {
		return err
	}
	a.recopy = a.recopy || a.rewritten() // the source's USING is not known
	if a.alter(ctx, clause+" TYPE "+t.name+t.collate) == nil {
		return nil
	}
	retype := clause + " DROP DEFAULT, " + clause + " TYPE " + t.name + t.collate + " USING "
	if err = a.alter(ctx, retype+c.quoted()+"::text::"+t.name); unfit(err) {
		a.recopy, err = true, a.alter(ctx, clause+" DROP NOT NULL, "+retype+"NULL")
	}
	return err
}

// checkKey fails when the rows may have got other keys with a column's new type. Another copy would add each row a second time, and only the
// user knows whether the rows here may be deleted.
func (a *alteration) checkKey(ctx context.Context, c column, t localType) error {
	rel := a.relation()
	if rel == nil || placeOf(rel, c.Name) < 0 || !slices.Contains(a.t.Key, c.Number) || !a.rewritten() || related(rel.Columns[placeOf(rel, c.Name)].Type.OID, t.oid) {
		return nil
	}
	if filled, err := a.hasRows(ctx, rel); !filled {
		return err
	}
	if a.t.Resync {
		return a.Define(ctx, "DELETE FROM "+qualified(rel.Schema, rel.Name))
	}
	return errs.SQL(codes.ObjectNotInPrerequisiteState, "key column %q now has type %s, and the new keys of the rows are not known", c.Name, t.source).
		WithHint("Here: ALTER TABLE %s ALTER %s TYPE %s USING ...; as on the source, or %[4]s or TRUNCATE %[1]s; to copy it again.",
			qualified(rel.Schema, rel.Name), c.quoted(), t.name, resyncCall(rel))
}

// rewritten reports whether the source may have rewritten the table since it was copied.
func (a *alteration) rewritten() bool { return a.def.Partitioned || a.def.File != a.t.File }

// add gives the existing rows the value that the source keeps for its own existing rows. Where there is no such single value, the table is copied again.
func (a *alteration) add(ctx context.Context, c column) error {
	if rel := a.relation(); rel != nil && placeOf(rel, c.Name) >= 0 {
		a.recopy = true
		if rel.Columns[placeOf(rel, c.Name)].Generated != "" { // the source sends its values from now on
			return a.alter(ctx, "ALTER COLUMN "+c.quoted()+" DROP EXPRESSION")
		}
		return nil
	}
	t, err := a.columnType(ctx, a.def, c)
	if err != nil {
		return err
	}
	at := a.def.Attributes[c.Number-1]
	reused := slices.ContainsFunc(a.t.Columns, func(old column) bool { return old.Name == c.Name }) // number may have mistaken the old column for the new
	a.recopy = a.recopy || reused || c.Number <= a.t.Attributes || at.Missing == nil && a.rewritten()
	text := "ADD COLUMN " + c.quoted() + " " + t.name + t.collate + " DEFAULT " + missingValue(at.Missing)
	if at.Missing != nil && c.NotNull {
		text += " NOT NULL"
	}
	if err = a.alter(ctx, text); unfit(err) {
		a.recopy, err = true, a.alter(ctx, "ADD COLUMN "+c.quoted()+" "+t.base+t.collate)
	}
	clause := "ALTER COLUMN " + c.quoted()
	if err == nil && (at.Expression == "" || a.alter(ctx, clause+" SET DEFAULT "+t.translate(at.Expression)) != nil) {
		err = a.alter(ctx, clause+" DROP DEFAULT")
	}
	return err
}

// missingValue turns attribute.Missing into a literal.
func missingValue(array *string) string {
	if array == nil {
		return "NULL"
	}
	v, err := row.ParseText(row.T(row.Text).Array(), *array)
	if err != nil || len(v.List()) != 1 { // only box has another delimiter than the comma, and it needs no quotes
		return sql.Literal((*array)[1 : len(*array)-1])
	}
	return sql.Literal(v.List()[0].Str())
}
