package schemachange

import (
	"context"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

func (s *Changer) createSchema(ctx context.Context, st *plan.CreateSchema) error {
	d, err := s.defineShared(ctx)
	if err != nil {
		return err
	}
	if _, ok := s.snapshot().Namespace(st.Name); ok {
		if st.IfNotExists {
			s.notice(codes.DuplicateSchema, "schema %q already exists, skipping", st.Name)
			return nil
		}
		return errs.SQL(codes.DuplicateSchema, "schema %q already exists", st.Name)
	}
	id := d.id()
	ns := &catalog.Namespace{ID: id, Name: st.Name}
	if st.Owner != nil {
		to, err := s.roleNamed(s.roles(), *st.Owner)
		if err != nil {
			return err
		}
		if !s.who().Member(to.OID) {
			return denied("must be member of role %q", to.Name)
		}
		ns.Owner = to.OID
	}
	if err := d.add(&catalog.Record{ID: id, Namespace: ns}); err != nil {
		return err
	}
	return s.session.InSchema(st.Name, func() error {
		for _, text := range st.Elements {
			if err := s.session.Run(ctx, text); err != nil {
				return err
			}
		}
		return nil
	})
}
