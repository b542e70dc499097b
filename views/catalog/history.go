package catalog

import (
	"maps"
	"reflect"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
)

// history has the Positions of the last catalog changes after which the same query reads different rows, although no row has changed. A
// subscriber can resume only from a token after such a change. The history is not stored; each start computes it from the catalog's
// records.
type history struct {
	// taken is when each name was last given to a relation, and vacated is when it last stopped naming one.
	taken, vacated map[qualifiedName]log.Position
	// reshaped is when a relation's columns, a plain view's query, the name of an enum's label or the form of a publication's records last changed.
	reshaped map[delta.RelationID]log.Position
	// revalued is when the stored rows of a relation last came to show other values: see showsOtherValues.
	revalued map[delta.RelationID]log.Position
	// columnNames has, by a relation's OID, the index of the last column that had each name. reselected is when the row filter or column list
	// of a relation in a publication last changed, by the ids of the publication and the relation.
	columnNames map[delta.RelationID]map[string]int
	reselected  map[delta.RelationID]map[delta.RelationID]log.Position
	// retyped is when the name of a type last came to mean other values in a cast: the type has taken the name of another one, or its labels
	// or fields have changed.
	retyped map[delta.RelationID]log.Position
	// created is when a materialized view got its first definition.
	created map[delta.RelationID]log.Position
	// recomputed lists when an append-only view got a definition that computes its rows again.
	recomputed map[delta.RelationID][]log.Position
	// widths has, for each view whose query an earlier release has stored (it is not Canonical), the number of columns that each of its
	// relations had when the query was stored.
	widths map[delta.RelationID]map[delta.RelationID]int
	// pruned is the last Prune.Until. Up to that Position, vacated lacks the names that no relation had at the time of the prune.
	pruned log.Position
}

func newHistory() history {
	return history{
		taken:       map[qualifiedName]log.Position{},
		vacated:     map[qualifiedName]log.Position{},
		reshaped:    map[delta.RelationID]log.Position{},
		revalued:    map[delta.RelationID]log.Position{},
		columnNames: map[delta.RelationID]map[string]int{},
		reselected:  map[delta.RelationID]map[delta.RelationID]log.Position{},
		retyped:     map[delta.RelationID]log.Position{},
		created:     map[delta.RelationID]log.Position{},
		recomputed:  map[delta.RelationID][]log.Position{},
		widths:      map[delta.RelationID]map[delta.RelationID]int{},
	}
}

// noteWidths keeps widths up to date for a relation whose definition changes from before to after. Either may be nil.
func (h *history) noteWidths(s *Snapshot, before, after *Relation) {
	switch {
	case after == nil || after.Canonical:
		if before != nil {
			delete(h.widths, before.ID)
		}
	case after.Query != "":
		widths := map[delta.RelationID]int{}
		for i, id := range after.DependsOn {
			if before != nil && before.Query == after.Query && i < len(before.DependsOn) { // a rewritten table has the same index in DependsOn
				widths[id] = h.widths[after.ID][before.DependsOn[i]]
			} else if in := s.byID.at(id); in != nil {
				widths[id] = len(in.Columns)
			}
		}
		h.widths[after.ID] = widths
	}
}

// WidthFor returns how many columns a relation had when an earlier release stored the query of a view, or 0 if that is not known.
func (c *Catalog) WidthFor(id delta.RelationID, view *Relation) int {
	r, exists := c.Current().ByID(id)
	c.mu.Lock()
	defer c.mu.Unlock()
	width := c.mu.history.widths[view.ID][id]
	if exists && width > 0 { // System columns that were added later change neither * nor a whole row.
		width = r.widthWithSystemColumns(width)
	}
	return width
}

// note updates the history for the record of the object id, which has turned the snapshot old into s.
func (h *history) note(old, s *Snapshot, id delta.RelationID, at log.Position) {
	h.noteType(old.types[id], s.types[id], at)
	h.notePublication(old.publications[id], s.publications[id], at)
	before, after := old.byID.at(id), s.byID.at(id)
	h.noteWidths(s, before, after)
	isCreatedOrDropped := before == nil || after == nil
	moved := isCreatedOrDropped || before.key() != after.key() || before.Kind != after.Kind || !slices.Equal(before.Key, after.Key)
	if moved && before != nil && before.PartOf == 0 {
		h.vacated[before.key()] = at
		delete(h.taken, before.key())
	}
	if moved && after != nil && after.PartOf == 0 {
		h.taken[after.key()] = at
	}
	if !isCreatedOrDropped && after.AppendOnly && !after.SameRows(before) {
		h.recomputed[id] = append(h.recomputed[id], at)
	}
	if !isCreatedOrDropped && h.showsOtherValues(before, after) {
		h.revalued[id] = at
	}
	switch {
	case before == nil:
		if after != nil && after.Kind == MaterializedView {
			h.created[id] = at
		}
	case after == nil:
		delete(h.created, id)
		delete(h.recomputed, id)
		delete(h.reshaped, id)
		delete(h.revalued, id)
		if _, isReplaced := s.ByOID(before.OID()); !isReplaced {
			delete(h.columnNames, before.OID())
		}
	case gainsOnlySystemColumns(before, after): // No earlier query reads them.
	case !slices.EqualFunc(before.Columns, after.Columns, readsSameValue) || after.Kind == View && before.Query != after.Query:
		h.reshaped[id] = at
	}
}

// showsOtherValues reports whether a copy of a relation's rows, whose columns go by their names, lacks values under the definition after. That
// is so if a column has another type, is new and has a default, is no longer generated, or has taken the name of another.
func (h *history) showsOtherValues(before, after *Relation) (differs bool) {
	names := h.columnNames[after.OID()]
	for i, was := range before.Columns {
		if isGone := i >= len(after.Columns) || after.Columns[i].Name != was.Name; isGone && !was.Hidden {
			if names == nil {
				names = map[string]int{}
				h.columnNames[after.OID()] = names
			}
			names[was.Name] = i
		}
	}
	for i, c := range after.Columns {
		was := Column{Type: c.Type}
		if i < len(before.Columns) {
			was = before.Columns[i]
		}
		holder, wasTaken := names[c.Name]
		isTakenOver, hasDefault := c.Name != was.Name && wasTaken && holder != i, was.Name == "" && c.Before != nil
		differs = differs || !c.Hidden && (isTakenOver || hasDefault || c.Type.OID != was.Type.OID || c.Generated == "" && was.Generated != "")
	}
	return differs || after.Kind == View && before.Query != after.Query
}

// Reselected returns the last Position at which a member got another row filter or column list.
func (c *Catalog) Reselected(m *Member) log.Position {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.history.reselected[m.Publication][m.Published()]
}

// Revalued returns the last Position at which rows of a relation got other values, or were removed, without a change of those rows that a
// reader could follow.
func (c *Catalog) Revalued(r *Relation) log.Position {
	var types []row.Type
	for _, column := range r.Columns {
		if !column.Hidden {
			types = append(types, column.Type)
		}
	}
	last := maxPosition(c.Retyped(types), r.RestatedAt)
	for _, e := range c.Erasures() {
		if r.Kind == Stream && e.Topic == r.Topic {
			last = maxPosition(last, e.At)
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return maxPosition(last, c.mu.history.revalued[r.ID])
}

// gainsOnlySystemColumns reports whether a stream's columns have changed by nothing but more hidden ones.
func gainsOnlySystemColumns(before, after *Relation) bool {
	n := len(before.Columns)
	return n < len(after.Columns) && after.widthWithSystemColumns(n) == len(after.Columns) && slices.EqualFunc(before.Columns, after.Columns[:n], readsSameValue)
}

// widthWithSystemColumns extends a number of leading columns by the system columns that follow them at once.
func (r *Relation) widthWithSystemColumns(width int) int {
	for system := r.SystemColumns(); slices.Contains(system, width); {
		width++
	}
	return width
}

// notePublication is note for a publication. was is nil if the record creates it, and is if the record drops it.
func (h *history) notePublication(was, is *Publication, at log.Position) {
	isChanged := func(option string) bool { return was.Options[option] != is.Options[option] }
	switch {
	case was == nil:
	case is == nil:
		delete(h.reshaped, was.ID)
		delete(h.reselected, was.ID)
	case h.noteSelections(was, is, at) || slices.ContainsFunc(RecordOptions, isChanged):
		h.reshaped[is.ID] = at
	}
}

// noteSelections reports whether a publication's row filters or column lists have changed.
func (h *history) noteSelections(was, is *Publication, at log.Position) (isChanged bool) {
	for _, id := range slices.AppendSeq(slices.Collect(maps.Keys(was.Selections)), maps.Keys(is.Selections)) {
		if reflect.DeepEqual(was.Selections[id], is.Selections[id]) {
			continue
		}
		if h.reselected[is.ID] == nil {
			h.reselected[is.ID] = map[delta.RelationID]log.Position{}
		}
		h.reselected[is.ID][id], isChanged = at, true
	}
	return isChanged
}

// noteType is note for a type. The old definition, was, is nil if the record creates the type. The new definition, is, is nil if the record
// drops it. Types and relations share their names.
func (h *history) noteType(was, is *UserType, at log.Position) {
	nameOf := func(t *UserType) qualifiedName { return nameIn(t.Database, t.Schema, t.Name) }
	moved := was == nil || is == nil || nameOf(was) != nameOf(is)
	if moved && was != nil && was.Locale == "" {
		h.vacated[nameOf(was)] = at
	}
	switch {
	case is == nil:
	case moved:
		if _, isReused := h.vacated[nameOf(is)]; isReused {
			h.retyped[is.ID] = at
		}
	case hasChangedLabel(was.Labels, is.Labels):
		h.reshaped[is.ID], h.retyped[is.ID] = at, at
	case !slices.Equal(was.Fields, is.Fields):
		h.retyped[is.ID] = at
	}
}

// Retyped returns the last Position at which one of the types changed in a way that alters the result of a query that casts to it: the type
// took over a name that was in use before, or its labels or fields changed.
func (c *Catalog) Retyped(types []row.Type) (last log.Position) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, t := range types {
		last = maxPosition(last, c.mu.history.retyped[delta.RelationID(t.Composite())])
		for _, e := range t.AppendEnums(nil) {
			last = maxPosition(last, c.mu.history.retyped[delta.RelationID(e.EnumOID())])
		}
	}
	return last
}

func hasChangedLabel(before, after []row.Label) bool {
	return slices.ContainsFunc(before, func(was row.Label) bool {
		return !slices.ContainsFunc(after, func(is row.Label) bool { return is.Number == was.Number && is.Name == was.Name })
	})
}

// readsSameValue reports whether a query reads the same value from a stored row under two definitions of a column. It ignores defaults and
// constraints, which concern only new rows.
func readsSameValue(a, b Column) bool {
	sameType := a.Type.OID == b.Type.OID && (!b.Type.HasAddedField() || a.Type.SameFields(b.Type))
	return a.Name == b.Name && sameType && a.Hidden == b.Hidden && a.Collation == b.Collation && reflect.DeepEqual(a.Before, b.Before)
}

// Vacated returns the last Position at which the name of r stopped naming a relation, because that relation was dropped, renamed or
// rewritten. If pruning may have removed that fact, it returns the latest Position that is possible. It makes no such guess for keyed
// streams and append-only views: their readers hold no rows, and their Positions may be older than the name.
func (c *Catalog) Vacated(r *Relation) log.Position {
	c.mu.Lock()
	defer c.mu.Unlock()
	h := &c.mu.history
	if at, known := h.vacated[r.key()]; known || r.Events != nil || r.AppendOnly {
		return at
	}
	return slices.MinFunc([]log.Position{h.taken[r.key()], h.pruned}, log.Position.Compare)
}

// Named returns the Position at which r got its name.
func (c *Catalog) Named(r *Relation) log.Position {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.history.taken[r.key()]
}

// Created is the Position of a materialized view's first definition.
func (c *Catalog) Created(r *Relation) log.Position {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.history.created[r.ID]
}

// Reformed is the last Position from which the records of a member's relation have other fields or keys, or zero.
func (c *Catalog) Reformed(m *Member) log.Position {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maxPosition(c.mu.history.reshaped[m.Relation], c.mu.history.reshaped[m.Publication])
}

// IsOnlyErased reports whether an append-only view existed at a Position, and nothing but erasures has had it computed again since.
func (c *Catalog) IsOnlyErased(view *Relation, since log.Position) bool {
	_, erasures := c.SplitErasures(since)
	erasedAt := map[log.Position]bool{}
	for _, e := range erasures {
		erasedAt[e.At] = erasedAt[e.At] || slices.Contains(e.Views, view.ID)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	h := &c.mu.history
	return !since.Less(h.created[view.ID]) && !slices.ContainsFunc(h.recomputed[view.ID], func(at log.Position) bool { return since.Less(at) && !erasedAt[at] })
}

// Reshaped returns the last Position at which a relation's name, key or columns changed. Its stored rows have had one form since then.
func (c *Catalog) Reshaped(r *Relation) log.Position {
	last := c.Redefined([]*Relation{r}, nil, nil) // as for a query of r alone, without a search path or result types
	c.mu.Lock()
	defer c.mu.Unlock()
	if taken := c.mu.history.taken[r.key()]; last.Less(taken) {
		return taken
	}
	return last
}

// Redefined returns the last Position at which the meaning of a query changed. The query reads relations, resolves names along the search
// path path, and has results of the given types.
func (c *Catalog) Redefined(relations []*Relation, path []string, types []row.Type) (last log.Position) {
	c.mu.Lock()
	defer c.mu.Unlock()
	h, now := &c.mu.history, c.current.Load()
	raise := func(at log.Position) {
		if last.Less(at) {
			last = at
		}
	}
	enum := func(t row.Type) {
		for _, e := range t.AppendEnums(nil) {
			raise(h.reshaped[delta.RelationID(e.EnumOID())])
		}
	}
	for _, t := range types {
		enum(t)
	}
	for _, r := range relations {
		raise(h.vacated[r.key()])
		raise(h.reshaped[r.ID])
		for i := range r.Columns {
			enum(r.Columns[i].Type)
		}
		for _, schema := range path {
			other := nameIn(r.Database, schema, r.Name)
			raise(h.vacated[other])
			if schema != r.Schema && now.byName.at(other) != nil {
				raise(h.taken[r.key()]) // until then the name may have resolved to the relation in the other schema
			}
		}
	}
	return last
}
