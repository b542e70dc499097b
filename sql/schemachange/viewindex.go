package schemachange

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// checkViewIndex fails when a materialized view has rows that violate a new index. It asks by a query, which also sees a view that the
// transaction has defined. A violation that comes later is a fault of the view.
func (s *Changer) checkViewIndex(ctx context.Context, view *catalog.Relation, x *catalog.Index) error {
	var names, keys, known []string // known counts the values of each key that are not NULL, because NULLs are no duplicates
	var types []row.Type
	for _, place := range x.Columns {
		key := "(" + view.NameOf(place) + ")"
		if place >= 0 {
			key = sql.Quote(view.NameOf(place))
		}
		names = append(names, view.NameOf(place))
		types = append(types, view.TypeOf(place))
		keys = append(keys, key)
		known = append(known, "count("+key+")")
	}
	from := sql.Quote(view.Schema) + "." + sql.Quote(view.Name)
	if x.Where != 0 {
		from += " WHERE " + view.NameOf(x.Where)
	}
	// For an index that is not unique, the query only evaluates its expressions and predicate (negative places), which may fail.
	query := fmt.Sprintf("SELECT count(*), %s FROM %s", strings.Join(known, ", "), from)
	if x.Unique {
		groups := make([]string, len(keys))
		for i := range keys {
			groups[i] = fmt.Sprint(i + 1)
		}
		if x.NullsEqual {
			known = []string{"count(*)"}
		}
		query = fmt.Sprintf("SELECT %s FROM %s GROUP BY %s HAVING %s > 1", strings.Join(keys, ", "), from, strings.Join(groups, ", "), strings.Join(known, " > 1 AND "))
	} else if x.Where == 0 && slices.Min(x.Columns) >= 0 {
		return nil
	}
	return s.session.EachOf(ctx, query, func(r row.Row) error {
		if !x.Unique {
			return nil
		}
		e := errs.SQL(codes.UniqueViolation, "could not create unique index %q", x.Name).WithDetail("Key %s is duplicated.", rows.Describe(names, types, r))
		e.Schema, e.Table, e.Constraint = view.Schema, view.Name, x.Name
		return e
	})
}

// checkKeptIndexes fails if the new query of a view gives rows that violate one of its unique indexes.
func (d *definer) checkKeptIndexes(ctx context.Context, view *catalog.Relation) error {
	if d.untried || view.SkipsFaults() || view.DefinedByPast() || d.s.estimateInput(view) > triedRows {
		return nil
	}
	for i := range view.Indexes {
		if x := &view.Indexes[i]; x.Unique {
			if e, ok := errors.AsType[*errs.Error](d.s.checkViewIndex(ctx, view, x)); ok && e.State == codes.UniqueViolation {
				return e
			}
		}
	}
	return nil
}

// keepIndexes gives the replacement of a materialized view the indexes of the old one, whose columns it has in the same places.
func keepIndexes(old, rel *catalog.Relation) {
	rel.Indexes, rel.Exprs, rel.Comments = slices.Clone(old.Indexes), old.Exprs, maps.Clone(old.Comments)
}

// renumberIndexes gives the indexes of a view's successor ids of their own.
func (d *definer) renumberIndexes(rel *catalog.Relation) {
	for i := range rel.Indexes {
		rel.Indexes[i].ID = d.id()
	}
}
