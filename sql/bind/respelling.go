package bind

import (
	"slices"
	"strings"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/bind/textedit"
	"github.com/miracledb/miracledb/views/catalog"
)

// Respelling rewrites stored texts so that they keep their meaning through a change that may concern any of them.
type Respelling struct {
	before *catalog.Snapshot
	// prepare, unless it is nil, adds edits that leave the meaning alone. edit adds those that the change requires.
	prepare func(*Bound, *textedit.Editor)
	edit    func(*analyzer, *textedit.Editor)
}

// Text rewrites a text in place, and returns what it has meant. It returns nil for a text that fails already, which is left as it is.
func (r Respelling) Text(t Text) (was *Bound, changed bool) {
	original, err := t.with(*t.SQL, t.Of).Bind(r.before)
	if err != nil {
		return nil, false
	}
	if was, err = original.canonical(); err != nil {
		return original, false
	}
	unedited := *was.text.SQL
	if r.prepare != nil {
		was = was.prepared(r.prepare)
	}
	sql, err := was.edited(func(e *textedit.Editor) { r.edit(was.a, e) })
	if err != nil || sql == unedited {
		return original, false
	}
	*t.SQL = sql
	return was, true
}

// prepared returns a text after some edits, or as it is if it does not bind with them.
func (b *Bound) prepared(edit func(*Bound, *textedit.Editor)) *Bound {
	if sql, err := b.edited(func(t *textedit.Editor) { edit(b, t) }); err == nil && sql != *b.text.SQL {
		if edited, err := b.text.with(sql, b.text.Of).Bind(b.a.o.Catalog); err == nil {
			return edited
		}
	}
	return b
}

// Body rewrites the RETURN or BEGIN ATOMIC body of a routine in place, if it has one.
func (r Respelling) Body(of *catalog.Routine) (changed bool) {
	if of.StandardBody == "" {
		return false
	}
	body := editedBody(of, r.before, r.edit)
	changed = body != of.Body
	of.Body, of.StandardBody = body, StandardForm(body, strings.HasPrefix(of.StandardBody, "BEGIN"))
	return changed
}

// IsKeptBy fails unless a text means in the catalog in what b has meant. It must read the same columns, wherever its relations have
// them now, and a query must have the same columns.
func (b *Bound) IsKeptBy(same Text, in *catalog.Snapshot) error {
	other, err := same.Bind(in)
	switch {
	case err != nil:
		return err
	case !slices.Equal(b.a.columnsRead(), other.a.columnsRead()):
		return errOtherColumn
	case b.query != nil && len(b.query.Columns()) != len(other.query.Columns()):
		return errs.New(errs.Invalid, "it would have other columns")
	}
	return nil
}

var errOtherColumn = errs.New(errs.Invalid, "a name in it would mean another column")

// BodyIsKept is IsKeptBy for two versions of a routine. It accepts one that has no RETURN or BEGIN ATOMIC body, or that fails already.
func BodyIsKept(was, is *catalog.Routine, before, after *catalog.Snapshot) error {
	var old, now []use
	if was.StandardBody == "" || traceStoredBody(was, before, func(a *analyzer) { old = append(old, a.columnsRead()...) }) != nil {
		return nil
	}
	if err := traceStoredBody(is, after, func(a *analyzer) { now = append(now, a.columnsRead()...) }); err != nil {
		return err
	}
	if !slices.Equal(old, now) {
		return errOtherColumn
	}
	return nil
}

// columnsRead lists the reads of a traced statement. A column of a relation is listed by its own name, whatever an alias calls it. The
// fields of a whole row of anything else are left out, because it has whatever fields there are.
func (a *analyzer) columnsRead() (list []use) {
	for _, u := range a.trace.uses {
		if r, ok := a.o.Catalog.ByOID(u.relation); ok && u.column > 0 {
			list = append(list, use{entry: u.entry, name: r.Columns[u.place()].Name})
		} else if _, isStar := a.trace.openStars[u.at]; !isStar && !slices.Contains(a.trace.wholeRows, u.at) {
			list = append(list, use{entry: u.entry, name: u.name})
		}
	}
	return list
}
