package schemachange

import (
	"slices"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/row/mapping"
	"github.com/miracledb/miracledb/views/catalog"
)

// completeStream gives a new stream its hidden columns, and a keyed stream its indexes.
func (d *definer) completeStream(rel *catalog.Relation) error {
	keyed := rel.Options[catalog.KeyOption] != ""
	switch {
	case rel.Kind != catalog.Stream:
		return nil
	case !keyed && rel.Options[catalog.EventIDOption]+rel.Options[catalog.TagsOption] != "":
		return errs.SQL(codes.InvalidParameterValue, "parameters %q and %q need %q", catalog.EventIDOption, catalog.TagsOption, catalog.KeyOption)
	case keyed && d.s.db.shared():
		return errs.SQL(codes.FeatureNotSupported, "a keyed stream is not supported with --brokers").
			WithDetail("Producers write to the Kafka cluster directly, so the server cannot number or refuse their events.")
	}
	rel.Columns = slices.Concat(rel.Columns, rel.MissingPlaceColumns())
	if !keyed {
		return nil
	}
	return d.defineEvents(rel)
}

// defineEvents completes a keyed stream, which numbers the events of each key by a revision. It adds the hidden column of that revision,
// assigns the ids of the stream's indexes, and resolves the columns that the options name.
func (d *definer) defineEvents(rel *catalog.Relation) error {
	rel.Columns = append(rel.Columns, catalog.Column{Name: catalog.SystemRevision, Type: row.T(row.Int8), Hidden: true})
	e := &catalog.Events{Revision: rel.SystemColumn(catalog.SystemRevision), Position: rel.SystemColumn(catalog.SystemPosition),
		Heads: d.id(), IDs: d.id(), Terms: d.id(), Arrivals: d.id()}
	if e.Revision < 0 || e.Position < 0 {
		return errs.SQL(codes.DuplicateColumn, "the names %q and %q belong to system columns of a keyed stream", catalog.SystemRevision, catalog.SystemPosition)
	}
	for option, place := range map[string]*int{catalog.KeyOption: &e.Key, catalog.EventIDOption: &e.ID, catalog.TagsOption: &e.Tags} {
		name := rel.Options[option]
		if *place = rel.ColumnIndex(name); name != "" && (*place < 0 || rel.Columns[*place].Hidden) {
			return errs.SQL(codes.UndefinedColumn, "column %q named in %s does not exist", name, option)
		}
		if *place >= 0 && rel.Columns[*place].Type.OID == row.JSON {
			return errs.SQL(codes.DatatypeMismatch, "column %q named in %s cannot be of type json", name, option)
		}
	}
	if e.Tags >= 0 && rel.Columns[e.Tags].Type.Element().OID != row.Text {
		return errs.SQL(codes.DatatypeMismatch, "column %q named in tags must be of type text[]", rel.Columns[e.Tags].Name)
	}
	rel.Events, rel.Columns[e.Key].NotNull = e, true
	return nil
}

// keepsEvents refuses a definition of a keyed stream under which a key could lose events, or an event its revision.
func (d *definer) keepsEvents(r *catalog.Record) error {
	rel := r.Relation
	if rel == nil || rel.Events == nil {
		return nil
	}
	refuse := func(what string) *errs.Error {
		return errs.SQL(codes.FeatureNotSupported, "keyed stream %q cannot %s", rel.Name, what)
	}
	const copyHint = "Create another stream, and copy the events with INSERT ... SELECT."
	_, known := d.s.snapshot().ByID(r.ID)
	owner, owned := d.s.snapshot().ByTopic(rel.Topic)
	_, sharded := rel.ShardKey()
	switch {
	case rel.Retention > 0:
		return refuse("have a retention").WithDetail("It keeps every event, so that a projection can be rebuilt.").WithHint("Remove a key's events with erase_key.")
	case sharded:
		return refuse("have a shard_key")
	case rel.Options["on_fault"] == "reject":
		return refuse("have on_fault = 'reject'").WithDetail("It refuses every record that does not fit.")
	case !rel.Columns[rel.Events.Key].NotNull:
		return refuse("have events without a key")
	case !known && owned && owner.Events != nil:
		return refuse("be rewritten").WithHint(copyHint)
	case !known && rel.Starts != nil && !slices.Equal(rel.Starts, d.s.stableOffsets(rel)):
		return refuse("be declared over a topic that has records").WithHint(copyHint)
	case r.Topic != nil && strings.Contains(r.Topic.Config[cleanupPolicy], "compact"):
		return refuse("have a compacted topic")
	}
	for _, i := range []int{rel.Events.Key, rel.Events.ID, rel.Events.Tags} {
		if i < 0 {
			continue
		}
		if part := mapping.SourceOf(rel.Columns[i].Options).Part; part == mapping.Offset || part == mapping.Partition || part == mapping.Timestamp {
			return refuse("take its key or event id from a record's " + string(part))
		} else if rel.Columns[i].Dropped {
			return refuse("lose the column of its key, event id or tags")
		}
	}
	return nil
}
