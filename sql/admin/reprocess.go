package admin

import (
	"fmt"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/views/catalog"
)

// ownedWhole returns the relation that is the first argument of a function, if the role owns it and no policy hides some of its rows.
func (p *Procedures) ownedWhole(function string, args []row.Value, kinds ...catalog.Kind) (*catalog.Relation, error) {
	if err := p.s.MayWrite(function); err != nil {
		return nil, err
	}
	if slices.ContainsFunc(args, row.Value.IsNull) {
		return nil, errs.SQL(codes.NullValueNotAllowed, "the arguments of %s must not be null", function)
	}
	rel, err := p.s.Relation(delta.RelationID(args[0].Int()))
	switch {
	case err != nil:
		return nil, err
	case !p.s.Subject().Owns(&rel.Access):
		return nil, errs.SQL(codes.InsufficientPrivilege, "must be owner of %s %s", rel.Kind.Word(), rel.Name)
	case !slices.Contains(kinds, rel.Kind) || rel.Temporary() || rel.PartOf != 0:
		return nil, errs.SQL(codes.WrongObjectType, "%s does not apply to %s %q", function, rel.Kind, rel.Name)
	}
	return rel, p.s.Subject().MayAllRows(p.s.Catalog(), rel, catalog.Select)
}

// removeEvents is remove_events(stream, condition). It returns the number of removed events.
func (p *Procedures) removeEvents(args []row.Value) (row.Value, error) {
	stream, err := p.ownedWhole("remove_events()", args, catalog.Stream)
	if err != nil {
		return row.Null, err
	}
	if err := p.refuseTriggers("remove_events", stream); err != nil {
		return row.Null, err
	}
	condition, err := p.s.EventCondition(stream, args[1].Str())
	if err != nil {
		return row.Null, err
	}
	events, err := p.changer.RemoveEvents(p.s.Context(), stream, condition)
	if err == nil && events > 0 {
		p.s.Audit("removal", fmt.Sprintf("removal of %d events of %s.%s", events, stream.Schema, stream.Name))
	}
	return row.NewInt(events), err
}

// reprocess is reprocess(relation [, discard_expired]).
func (p *Procedures) reprocess(args []row.Value) (row.Value, error) {
	rel, err := p.ownedWhole("reprocess()", args, catalog.Stream, catalog.MaterializedView)
	if err != nil {
		return row.Null, err
	}
	done, err := p.changer.Reprocess(p.s.Context(), rel, len(args) > 1 && args[1].Bool())
	if err != nil {
		return row.Null, err
	}
	return jsonOf(done)
}
