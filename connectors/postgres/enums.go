package postgres

import (
	"context"
	"fmt"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/views/catalog"
)

// firstUserOID is PostgreSQL's FirstNormalObjectId.
const firstUserOID = 16384

// label is a label of a source's enum. A rename keeps its OID there and its number here.
type label struct {
	OID    uint32 `json:"oid"`
	Name   string `json:"name"`
	Number int64  `json:"number,omitempty"`
}

// enumLink ties a source's enum to the one here. Local is 0 when the column here is text.
type enumLink struct {
	Source uint32  `json:"source"`
	Local  row.OID `json:"local,omitempty"`
	Labels []label `json:"labels"`
}

func sameLabels(a, b []label) bool {
	return slices.EqualFunc(a, b, func(x, y label) bool { return x.OID == y.OID && x.Name == y.Name })
}

func labelNamed(enum *catalog.UserType, name string) int {
	return slices.IndexFunc(enum.Labels, func(l row.Label) bool { return l.Name == name })
}

// enumOf finds the enum of a column's type or of its elements.
func enumOf(snap *catalog.Snapshot, t row.Type) (*catalog.UserType, bool) {
	if e := t.Element(); e.OID != 0 {
		t = e
	}
	return snap.TypeByID(t.OID)
}

// enumBeneath describes the enum beneath a type's arrays and domains. Enum is false when there is none.
func (s *source) enumBeneath(ctx context.Context, oid uint32) (st sourceType, err error) {
	for oid >= firstUserOID && err == nil {
		st, err = s.describeType(ctx, oid, -1)
		oid = max(st.Element, st.Base)
	}
	return st, err
}

// link finds a link that matches.
func (d *definer) link(matches func(enumLink) bool) (enumLink, bool) {
	if i := slices.IndexFunc(d.links, matches); i >= 0 {
		return d.links[i], true
	}
	for _, t := range d.tables {
		for _, l := range t.Enums {
			if _, exists := d.Catalog().TypeByID(l.Local); exists && matches(l) {
				return l, true
			}
		}
	}
	return enumLink{}, false
}

// enum finds or creates the type for a source's enum.
func (d *definer) enum(ctx context.Context, st sourceType) (localType, error) {
	l, linked := d.link(func(l enumLink) bool { return l.Source == st.OID })
	if !linked {
		have, err := d.enumNamed(ctx, st)
		if err != nil {
			return localType{}, err
		}
		l = enumLink{Source: st.OID, Local: have.OID()}
	}
	l, _, err := d.matchLabels(ctx, l, st.Labels)
	d.links = append(d.links, l)
	have, _ := d.Catalog().TypeByID(l.Local)
	name := qualified(have.Schema, have.Name)
	return localType{name: name, base: name, oid: l.Local}, err
}

// enumNamed returns the type with the name of a source's enum. One that belongs to an earlier enum of that name is renamed, as a migration
// that reorders or removes labels does on the source.
func (d *definer) enumNamed(ctx context.Context, st sourceType) (*catalog.UserType, error) {
	schema, err := d.schema(ctx, st.Schema)
	if err != nil {
		return nil, err
	}
	name := qualified(schema, st.Name)
	if have, ok := d.Catalog().Type(schema, st.Name); ok {
		if _, taken := d.link(func(l enumLink) bool { return l.Local == have.OID() }); !taken {
			return have, nil
		}
		clear(d.types)
		if err := d.Define(ctx, "ALTER TYPE "+name+" RENAME TO "+sql.Quote(fmt.Sprintf("%.12s_%d", st.Name, have.OID()))); err != nil {
			return nil, err
		}
	}
	err = d.Define(ctx, "CREATE TYPE "+name+" AS ENUM ("+list(st.Labels, func(l label) string { return sql.Literal(l.Name) })+")")
	made, _ := d.Catalog().Type(schema, st.Name)
	return made, err
}

// matchLabels returns the enum of a link the source's labels, and returns the new link. Labels that the source never had stay.
// stale says that rows here may have other labels than on the source, although they are renamed.
func (d *definer) matchLabels(ctx context.Context, l enumLink, labels []label) (_ enumLink, stale bool, err error) {
	renames := map[int64]string{}
	for _, was := range l.Labels {
		if i := slices.IndexFunc(labels, func(now label) bool { return now.OID == was.OID }); i >= 0 && labels[i].Name != was.Name {
			renames[was.Number] = labels[i].Name
			// The stream has names only, so a name that was given to another label has had two meanings.
			stale = stale || l.Local == 0 || slices.ContainsFunc(labels, func(now label) bool { return now.Name == was.Name })
		}
	}
	l.Labels = slices.Clone(labels)
	if l.Local == 0 {
		return l, stale, nil
	}
	blocked, err := d.renameLabels(ctx, l.Local, renames)
	if err == nil {
		err = d.addLabels(ctx, l.Local, labels)
	}
	if err != nil {
		return l, false, err
	}
	enum, _ := d.Catalog().TypeByID(l.Local)
	for i := range l.Labels {
		l.Labels[i].Number = enum.Labels[labelNamed(enum, labels[i].Name)].Number
	}
	return l, stale || blocked, nil
}

func (d *definer) alterEnum(ctx context.Context, enum *catalog.UserType, change string) error {
	return d.Define(ctx, "ALTER TYPE "+qualified(enum.Schema, enum.Name)+" "+change)
}

// renameLabels gives labels new names by their numbers. blocked says that a name belongs to a label which the source never had.
func (d *definer) renameLabels(ctx context.Context, oid row.OID, names map[int64]string) (blocked bool, err error) {
	for number, name := range names {
		enum, _ := d.Catalog().TypeByID(oid)
		own, other := slices.IndexFunc(enum.Labels, func(l row.Label) bool { return l.Number == number }), labelNamed(enum, name)
		if own < 0 || own == other {
			continue
		}
		if other >= 0 {
			holder := enum.Labels[other].Number
			if _, moves := names[holder]; !moves {
				blocked = true
				continue
			}
			if err := d.alterEnum(ctx, enum, fmt.Sprintf("RENAME VALUE %s TO 'miracledb_renaming_%d'", sql.Literal(name), holder)); err != nil {
				return false, err
			}
		}
		if err := d.alterEnum(ctx, enum, "RENAME VALUE "+sql.Literal(enum.Labels[own].Name)+" TO "+sql.Literal(name)); err != nil {
			return false, err
		}
	}
	return blocked, nil
}

// addLabels adds the missing labels, each before the one that follows it on the source.
func (d *definer) addLabels(ctx context.Context, oid row.OID, labels []label) error {
	before := ""
	for _, l := range slices.Backward(labels) {
		if enum, _ := d.Catalog().TypeByID(oid); labelNamed(enum, l.Name) < 0 {
			if err := d.alterEnum(ctx, enum, "ADD VALUE "+sql.Literal(l.Name)+before); err != nil {
				return err
			}
		}
		before = " BEFORE " + sql.Literal(l.Name)
	}
	enum, _ := d.Catalog().TypeByID(oid)
	if d.src.sub.AllowInexact || slices.IsSortedFunc(labels, func(a, b label) int { return labelNamed(enum, a.Name) - labelNamed(enum, b.Name) }) {
		return nil
	}
	return errs.SQL(codes.ObjectNotInPrerequisiteState, "type %q has its labels in another order than on the source", enum.Name).
		WithHint("Here: drop the type or create it in the source's order, or give the subscription the option allow_inexact.")
}

// eachEnum calls fn for the columns of a table that have an enum on the source. known is the index of the column's link in t.Enums, or -1.
func (d *definer) eachEnum(ctx context.Context, t *table, fn func(c column, now enumLink, known int) error) error {
	for _, c := range t.Columns {
		st, err := d.src.enumBeneath(ctx, c.Type)
		if err != nil {
			return err
		}
		rel, ok := d.Catalog().ByTopic(t.topic)
		if !st.Enum || !ok || placeOf(rel, c.Name) < 0 {
			continue
		}
		now := enumLink{Source: st.OID, Labels: st.Labels}
		if enum, ok := enumOf(d.Catalog(), rel.Columns[placeOf(rel, c.Name)].Type); ok {
			now.Local = enum.OID()
		}
		if err := fn(c, now, slices.IndexFunc(t.Enums, func(l enumLink) bool { return l.Source == now.Source && l.Local == now.Local })); err != nil {
			return err
		}
	}
	return nil
}

// linkEnums brings the links of a table's columns up to date. stale is as for matchLabels.
func (d *definer) linkEnums(ctx context.Context, t *table) (changed, stale bool, err error) {
	err = d.eachEnum(ctx, t, func(c column, now enumLink, i int) (err error) {
		if i < 0 {
			i, t.Enums = len(t.Enums), append(t.Enums, enumLink{Source: now.Source, Local: now.Local})
		} else if sameLabels(t.Enums[i].Labels, now.Labels) {
			return nil
		}
		var outdated bool
		t.Enums[i], outdated, err = d.matchLabels(ctx, t.Enums[i], now.Labels)
		// Names without OIDs do not tell what a missing one has become.
		lost := slices.ContainsFunc(t.Labels[c.Type], func(name string) bool {
			return !slices.ContainsFunc(now.Labels, func(l label) bool { return l.Name == name })
		})
		changed, stale = true, stale || outdated || lost
		return err
	})
	t.Labels = nil
	return changed, stale, err
}

// followEnums runs when a worker starts. A worker that meets other labels starts again, because its layouts and indexes have the old ones.
func (w *worker) followEnums(ctx context.Context) error {
	d := newDefiner(w.progress, w.src, w.warn)
	for _, t := range w.tables {
		changed, stale, err := d.linkEnums(ctx, t)
		if stale {
			w.recopyRewritten(t)
		}
		if changed && err == nil {
			err = w.storeTable(ctx, t)
		}
		if err != nil {
			return err
		}
	}
	if err := d.Commit(ctx); err != nil {
		return err
	}
	w.status.load(w.progress)
	return nil
}

// checkLabels returns errRestart when the source has changed the enum of a column since followEnums.
func (w *worker) checkLabels(ctx context.Context, t *table) error {
	return newDefiner(w.progress, w.src, w.warn).eachEnum(ctx, t, func(_ column, now enumLink, i int) error {
		if i >= 0 && !sameLabels(t.Enums[i].Labels, now.Labels) {
			return errRestart
		}
		return nil
	})
}
