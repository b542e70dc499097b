package ddl

import (
	"cmp"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// respelling rewrites the stored texts that spell the name or a label of a type that is renamed. A text that cannot be analyzed fails
// already, and is left as it is.
type respelling struct {
	bind.TypeChange
	// changed is set when a text was rewritten. labelsAsText names the stored result that depends on the spelling of the labels; "": none.
	changed      bool
	labelsAsText string
}

// respell adds the definitions that a rename changes to its statement. It refuses to rename a label that a stored result holds as text.
func (a *checker) respell(st *plan.AlterType, label bool) error {
	change := bind.TypeChange{Catalog: a.o.Catalog, New: st.New}
	for _, r := range a.o.Catalog.Relations() {
		if r.Kind == catalog.System {
			continue
		}
		s := &respelling{TypeChange: change}
		if next := s.relation(r); s.changed {
			st.Users = append(st.Users, next)
		}
		if label && s.labelsAsText != "" {
			return errs.SQL(codes.DependentObjectsStillExist, "cannot rename a label of type %s because other objects depend on it", st.Old.Name).
				WithDetail("%s%s uses the labels as text.", s.labelsAsText, a.Describe(r)).
				WithHint("Drop it, and create it again after the rename.")
		}
	}
	for _, u := range a.o.Catalog.Types() {
		if u.Domain == nil || u.ID == st.New.ID {
			continue
		}
		s, next, domain := &respelling{TypeChange: change}, *u, *u.Domain
		over := bind.DomainRelation(u.Name, domain.Base, a.o.Catalog.Enums())
		domain.Checks = s.checks(domain.Checks, over)
		if s.expression(&domain.Default, over, &over.Columns[0]); s.changed {
			next.Domain = &domain
			st.Domains = append(st.Domains, &next)
		}
	}
	return nil
}

func (s *respelling) relation(r *catalog.Relation) *catalog.Relation {
	next := copyOf(r)
	if r.Query != "" {
		if out, err := s.Query(r); err == nil && s.take(&next.Query, out) && r.Kind == catalog.MaterializedView {
			s.labelsAsText = "The query of "
		}
		next.Respelled = cmp.Or(r.Respelled, r.Version)
		return next
	}
	for i := range next.Columns {
		c := &next.Columns[i]
		if s.expression(&c.Default, r, c); s.expression(&c.Generated, r, c) {
			s.labelsAsText = "The generated column " + c.Name + " of "
		}
		if c.Domain != nil {
			domain := *c.Domain
			domain.Checks, c.Domain = s.checks(domain.Checks, bind.DomainRelation(domain.Name, c.Type, r.Enums)), &domain
		}
	}
	for i := range next.Exprs {
		indexed := slices.ContainsFunc(r.Indexes, func(x catalog.Index) bool { return x.Where == -1-i || slices.Contains(x.Columns, -1-i) })
		if s.expression(&next.Exprs[i].Text, r, nil) && indexed {
			s.labelsAsText = "An index of "
		}
	}
	next.Checks, next.Policies = s.checks(r.Checks, r), slices.Clone(r.Policies)
	for i := range next.Policies {
		s.expression(&next.Policies[i].Using, r, nil)
		s.expression(&next.Policies[i].Check, r, nil)
	}
	return next
}

func (s *respelling) checks(list []catalog.Check, over *catalog.Relation) []catalog.Check {
	list = slices.Clone(list)
	for i := range list {
		s.expression(&list[i].Expr, over, nil)
	}
	return list
}

// expression rewrites a text in place, and reports whether it uses the labels as text.
func (s *respelling) expression(text *string, over *catalog.Relation, into *catalog.Column) bool {
	if *text == "" {
		return false
	}
	out, err := s.Expression(*text, over, into)
	return err == nil && s.take(text, out)
}

func (s *respelling) take(text *string, out bind.Respelled) (labelsAsText bool) {
	s.changed, *text = s.changed || out.Text != *text, out.Text
	return out.LabelsAsText
}
