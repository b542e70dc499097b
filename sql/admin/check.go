package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/exec"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// checkRelation is check_relation(regclass), and with repair repair_relation(regclass). Both return what they find in the committed rows.
func (p *Procedures) checkRelation(id delta.RelationID, repair bool) (row.Value, error) {
	if !p.s.Subject().Super {
		return row.Null, errs.SQL(codes.InsufficientPrivilege, "permission denied: only a superuser may check or repair a relation")
	}
	if err := p.s.MayWrite("repair_relation()"); repair && err != nil {
		return row.Null, err
	}
	rel, err := p.s.Relation(id)
	if err != nil {
		return row.Null, err
	}
	if !slices.Contains([]catalog.Kind{catalog.Table, catalog.Stream, catalog.MaterializedView}, rel.Kind) || rel.Temporary() {
		return row.Null, errs.SQL(codes.WrongObjectType, "%q is not a permanent table, a stream or a materialized view", rel.Name)
	}
	if partial := p.reader.RefusePartial(rel, "repair_relation()"); partial != nil && repair {
		return row.Null, partial
	} else if partial != nil {
		p.s.Warn(codes.Warning, "check_relation checks only this node's shard of %q", rel.Name)
	}
	ctx := p.s.Context()
	rel, findings, err := p.inspect(ctx, rel)
	if err == nil && repair && slices.ContainsFunc(findings, func(f version.Finding) bool { return f.Repairable }) {
		if err = p.changer.Lock(ctx); err == nil {
			err = p.s.Lock(ctx, rel, txn.Exclusive)
		}
		if err == nil {
			err = p.changer.Rebuild(ctx, rel, findings)
		}
	}
	if err != nil {
		return row.Null, err
	}
	return jsonList(findings)
}

// inspect checks the newest committed version of a relation, and returns its definition there.
func (p *Procedures) inspect(ctx context.Context, rel *catalog.Relation) (committed *catalog.Relation, findings []version.Finding, err error) {
	held, err := p.reader.Durable(ctx, rel)
	if err != nil {
		return nil, nil, err
	}
	defer func() { err = errors.Join(err, held.Release()) }()
	v := held.Value
	committed, ok := v.Catalog.ByID(rel.ID)
	if !ok {
		return nil, nil, errs.SQL(codes.ObjectNotInPrerequisiteState, "%q has no committed rows to check", rel.Name)
	}
	if findings, err = p.o.Circuits.Inspect(ctx, v, committed); err != nil || rel.Kind != catalog.MaterializedView {
		return committed, findings, err
	}
	f := version.Finding{Part: version.PartView, Repairable: isRecomputable(committed, v.Catalog)}
	switch stopped := v.View(rel.ID).Broken; {
	case stopped != nil:
		f.Problem = "it has stopped: " + stopped.Error()
	case !f.Repairable:
		f.Problem, f.Unchecked = "its rows are history, which its query cannot give again", true
	default:
		missing, extra, err := p.o.Circuits.Verify(ctx, v, committed)
		if errs.Is(err, errs.Corrupt) {
			f.Problem, f.Repairable = err.Error(), false
		} else if exec.OutOfMemory(err) {
			f.Problem, f.Repairable, f.Unchecked = err.Error(), false, true
		} else if err != nil || missing+extra == 0 {
			return committed, findings, err
		} else {
			f.Problem = fmt.Sprintf("it lacks %d rows of its query, and has %d others", missing, extra)
		}
	}
	return committed, append(findings, f), nil
}

// isRecomputable reports whether the query of a materialized view can produce the view's rows again from its present inputs.
func isRecomputable(view *catalog.Relation, in *catalog.Snapshot) bool {
	return !view.DefinedByPast() && in.FindExpiringInput(view) == nil
}
