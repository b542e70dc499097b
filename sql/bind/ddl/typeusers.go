package ddl

import (
	"cmp"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// respell rewrites the stored texts that spell a renamed type or label, and adds their definitions to st. label says that a label is
// renamed, which changes any result that has the label as text. An index or a generated column with such a result makes the rename fail.
func (a *checker) respell(st *plan.AlterType, label bool) error {
	change := bind.TypeChange{Catalog: a.o.Catalog, New: st.New}
	for _, r := range a.o.Catalog.Relations() {
		if r.Kind == catalog.System {
			continue
		}
		next, texts := bind.Texts(r)
		changed, asText := change.RespellAll(texts...)
		if changed && r.Query != "" {
			next.Respelled = cmp.Or(r.Respelled, r.Version)
		}
		for _, t := range asText {
			if holder := holderOf(t); label && holder != "" {
				return errs.SQL(codes.DependentObjectsStillExist, "cannot rename a label of type %s because other objects depend on it", st.Old.Name).
					WithDetail("%s %s uses the labels as text.", holder, a.Describe(r)).WithHint("%s", AdviceToDetach(a.o.Catalog, nil))
			}
		}
		if changed {
			st.Users = append(st.Users, next)
		}
	}
	for _, u := range a.o.Catalog.Types() {
		if u.Domain == nil || u.ID == st.New.ID {
			continue
		}
		next, texts := bind.DomainTexts(u, a.o.Catalog.Enums())
		if changed, _ := change.RespellAll(texts...); changed {
			st.Domains = append(st.Domains, next)
		}
	}
	return nil
}

// holderOf names what stores the results of a text and cannot compute them again, or returns "".
func holderOf(t bind.Text) string {
	switch {
	case t.Part == bind.GeneratedPart:
		return "The generated column " + t.Name + " of"
	case t.Part == bind.IndexPart && t.Name != "":
		return "An index of"
	}
	return ""
}
