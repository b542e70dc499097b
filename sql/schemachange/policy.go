package schemachange

import (
	"context"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views/catalog"
)

// setPolicy is CREATE, ALTER and DROP POLICY.
func (s *Changer) setPolicy(ctx context.Context, st *plan.SetPolicy) error {
	if st.Table == nil {
		s.notice(codes.SuccessfulCompletion, "%s", st.Notice)
		return nil
	}
	d, err := s.define(ctx, st)
	if err != nil {
		return err
	}
	if err := d.lockTable(st.Table, txn.AccessExclusive); err != nil {
		return err
	}
	rel, ok := s.snapshot().ByID(st.Table.ID)
	if !ok || rel.Version != st.Table.Version {
		return errs.SQL(codes.SerializationFailure, "relation %q was changed concurrently", st.Table.Name).WithHint("Retry the statement.")
	}
	next := clone(rel)
	next.Policies = slices.DeleteFunc(slices.Clone(rel.Policies), func(p catalog.Policy) bool { return p.Name == st.Old })
	if st.New != nil {
		p := *st.New
		if p.ID == 0 {
			p.ID = d.id()
		}
		if len(st.To) > 0 {
			p.Roles = nil
		}
		for _, n := range st.To {
			oid := catalog.Everybody
			if !n.Public {
				r, err := s.roleNamed(s.roles(), n)
				if err != nil {
					return err
				}
				oid = r.OID
			}
			p.Roles = append(p.Roles, oid)
		}
		next.Policies = append(next.Policies, p)
		slices.SortFunc(next.Policies, func(a, b catalog.Policy) int { return int(int64(a.ID) - int64(b.ID)) })
	}
	return d.add(&catalog.Record{ID: rel.ID, Relation: next, Topic: s.topicOf(next)})
}
