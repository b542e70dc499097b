package walsender

import (
	"context"
	"reflect"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/connectors/feed"
	"github.com/miracledb/miracledb/connectors/publish"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/schemachange"
	"github.com/miracledb/miracledb/views/catalog"
)

// output says how one relation is sent, under one state of the catalog. It unites the publications that name the relation.
type output struct {
	rel     *catalog.Relation
	columns []column
	// inputs are the relation itself, or the streams that a plain view reads.
	inputs    []input
	selection *catalog.Selection
	// The operations that are published.
	inserts, updates, deletes, truncates bool
	// since is when the relation joined the first of the publications, and copies says that its rows from before are sent too.
	since  log.Position
	copies bool
	// reselected is when its row filter or column list last changed.
	reselected log.Position
	// isFull says that the whole old row identifies a row, and not the key.
	isFull bool
	// isAnnounced is set once the subscriber has this definition.
	isAnnounced bool
}

// column is a column that is sent.
type column struct {
	*catalog.Column
	// index is its place in Relation.Columns, and place that in the rows of a change, which lack the hidden columns.
	index, place int
	isKey        bool
}

// input is a stored relation from whose changes an output's rows come.
type input struct {
	rel *catalog.Relation
	// rowsOf is nil unless a query or a filter gives the rows.
	rowsOf func(context.Context, *feed.Change) ([]row.Row, error)
}

// planOutputs returns the outputs of some publications.
func (s *Slots) planOutputs(snap *catalog.Snapshot, publications []string) (outputs []*output, _ error) {
	byID := map[delta.RelationID]*output{}
	for _, name := range publications {
		p := snap.Publication(name)
		if p == nil {
			return nil, errs.SQL(codes.UndefinedObject, "publication %q does not exist", name)
		}
		for _, m := range snap.MembersOf(p) {
			plan, err := schemachange.PlanRows(snap, p, m)
			if err != nil {
				return nil, err
			}
			out := byID[m.Published()]
			if out == nil {
				out = newOutput(plan)
				byID[m.Published()], outputs = out, append(outputs, out)
			}
			if err := out.add(p, plan); err != nil {
				return nil, err
			}
			out.reselected = later(out.reselected, s.o.Catalog.Reselected(m))
		}
	}
	return outputs, nil
}

func later(a, b log.Position) log.Position {
	if a.Less(b) {
		return b
	}
	return a
}

func newOutput(plan *schemachange.Records) *output {
	rel := plan.Relation
	out := &output{rel: rel, since: plan.Member.Since, selection: plan.Publication.Selections[rel.ID]}
	out.isFull = rel.Kind != catalog.Table || rel.FullIdentity || !rel.HasVisibleKey()
	place := 0
	for i := range rel.Columns {
		c, isKey := &rel.Columns[i], slices.Contains(rel.Key, i)
		// As in PostgreSQL 15, the subscriber computes generated columns itself. It then cannot be told a key that has one.
		if slices.Contains(plan.Value, i) && c.Generated == "" {
			out.columns = append(out.columns, column{c, i, place, isKey})
		} else if isKey {
			out.isFull = true
		}
		if !c.Hidden {
			place++
		}
	}
	return out
}

// add adds a member of a publication.
func (o *output) add(p *catalog.Publication, plan *schemachange.Records) (err error) {
	if !reflect.DeepEqual(o.selection, p.Selections[o.rel.ID]) {
		return errs.SQL(codes.FeatureNotSupported, "cannot use different row filters or column lists for %q in different publications", o.rel.Name)
	}
	o.inserts, o.updates = o.inserts || p.Publishes("insert"), o.updates || p.Publishes("update")
	o.deletes, o.truncates = o.deletes || p.Publishes("delete"), o.truncates || p.Publishes("truncate")
	o.copies = o.copies || p.Is("copy_data")
	if plan.Member.Since.Less(o.since) {
		o.since = plan.Member.Since
	}
	if slices.ContainsFunc(o.inputs, func(in input) bool { return in.rel == plan.Source }) {
		return nil
	}
	in := input{rel: plan.Source}
	if plan.Query != nil || plan.Filter != nil {
		in.rowsOf, err = publish.RowsOf(plan)
	}
	o.inputs = append(o.inputs, in)
	return err
}

// uniqueColumns returns the columns beside the key on which the subscriber's table may have a unique index. An update of them can be sent
// as a delete and an insert.
func (o *output) uniqueColumns() (columns []int) {
	if o.rel.OnlyAdds() || o.rel.Kind == catalog.View || !o.inserts || !o.updates || !o.deletes {
		return nil
	}
	// Nothing says which columns the subscriber of a view without a key takes for one.
	isAny := o.rel.Kind == catalog.MaterializedView && !o.rel.HasVisibleKey()
	for _, x := range o.rel.Indexes {
		if x.Unique {
			columns = append(columns, x.Columns...)
			isAny = isAny || x.Where != 0 || slices.Min(x.Columns) < 0 // It has an expression.
		}
	}
	if isAny {
		columns = nil
		for _, c := range o.columns {
			columns = append(columns, c.index)
		}
	}
	return columns
}

// mayTruncate reports whether the subscriber's table may be emptied and filled again. Beside rows that expire, it may be their only copy.
func (o *output) mayTruncate() bool {
	expires := func(in input) bool { return in.rel.OnlyAdds() && in.rel.Expires() }
	return o.truncates && o.inserts && !slices.ContainsFunc(o.inputs, expires)
}

// inputsOf returns the stored relations that outputs read.
func inputsOf(outputs []*output) (list []*catalog.Relation) {
	for _, out := range outputs {
		for _, in := range out.inputs {
			list = append(list, in.rel)
		}
	}
	return list
}
