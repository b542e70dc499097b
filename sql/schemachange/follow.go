package schemachange

import (
	"cmp"
	"context"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/bind/ddl"
	"github.com/miracledb/miracledb/views/catalog"
)

// follow keeps the meaning of the views and policies that read a relation which is about to get the definition next. It rewrites them where
// a name would otherwise resolve differently, and refuses the change where it cannot. It rewrites the relation's own policies in next.
func (d *definer) follow(old, next *catalog.Relation) error {
	if sameNames(old, next) && slices.Equal(old.Key, next.Key) {
		return nil
	}
	c := bind.Change{Old: old, New: clone(next), Before: d.s.snapshot()}
	c.New.ID, c.New.InheritedOID, c.New.Database = old.ID, old.InheritedOID, old.Database
	var err error
	if c.After, err = c.Before.With(&catalog.Record{ID: old.ID, Version: c.Before.Version(old.ID) + 1, Relation: c.New}); err != nil {
		return err
	}
	for _, view := range innermostFirst(c.Before.Dependents(old.ID)) {
		if err := d.followView(&c, view); err != nil {
			return err
		}
	}
	for _, r := range c.Before.Relations() {
		switch {
		case r.ID == old.ID:
			next.Policies, _, err = followPolicies(c, old, next.Policies)
		case slices.ContainsFunc(r.Policies, func(p catalog.Policy) bool { return len(p.DependsOn) > 0 }):
			current, _ := d.s.snapshot().ByID(r.ID) // the query of a materialized view may have been rewritten above
			other, changed := clone(cmp.Or(current, r)), false
			if other.Policies, changed, err = followPolicies(c, r, r.Policies); changed && err == nil {
				err = d.add(&catalog.Record{ID: r.ID, Relation: other, Topic: d.s.topicOf(r)})
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// replaceView is replace by the view's owner, whose new query may have more columns. Those of a materialized view may differ in any way.
func (d *definer) replaceView(ctx context.Context, old, next *catalog.Relation) error {
	if !d.s.who().Owns(&old.Access) {
		return denied("must be owner of %s %s", old.Kind, old.Name)
	}
	addsColumns := len(next.Shown()) > len(old.Shown())
	mayExtend := addsColumns && checkReplaced(old, next) == nil
	if mayExtend && !reads(d.s.snapshot(), next, old.ID, map[delta.RelationID]bool{}) { // A view must not read itself.
		shown := clone(old) // The hidden columns are left out, because the new columns are inserted before them.
		shown.Columns = old.Shown()
		if err := d.follow(shown, next); err != nil {
			return err
		}
	}
	return d.replace(ctx, old, next)
}

func sameNames(old, next *catalog.Relation) bool {
	return old.Schema == next.Schema && old.Name == next.Name && slices.EqualFunc(old.Columns, next.Columns, sameName)
}

func sameName(a, b catalog.Column) bool { return a.Name == b.Name }

// innermostFirst returns the views of a list, each after those of the list that it reads.
func innermostFirst(list []*catalog.Relation) (ordered []*catalog.Relation) {
	waiting := map[delta.RelationID]*catalog.Relation{}
	for _, r := range list {
		waiting[r.ID] = r
	}
	var visit func(delta.RelationID)
	visit = func(id delta.RelationID) {
		if r := waiting[id]; r != nil && r.Query != "" {
			delete(waiting, id)
			for _, on := range r.DependsOn {
				visit(on)
			}
			ordered = append(ordered, r)
		}
	}
	for _, r := range list {
		visit(r.ID)
	}
	return ordered
}

// followView rewrites the text of a view if it must, also in c.After.
func (d *definer) followView(c *bind.Change, view *catalog.Relation) error {
	next, texts := bind.Texts(view)
	b, err := texts[0].Bind(c.Before)
	if err != nil {
		return nil // it fails already
	}
	if next.Query, err = c.Follow(b); err != nil {
		return cannotFollow(c, texts[0], err)
	}
	if next.Query == view.Query {
		return nil
	}
	next.Respelled = cmp.Or(view.Respelled, view.Version)
	if err := d.add(&catalog.Record{ID: view.ID, Relation: next}); err != nil {
		return cannotFollow(c, texts[0], err)
	}
	c.After, err = c.After.With(&catalog.Record{ID: view.ID, Version: next.Version, Relation: clone(next)})
	return err
}

// followPolicies returns policies of a table after a change, and whether one was rewritten.
func followPolicies(c bind.Change, table *catalog.Relation, policies []catalog.Policy) (_ []catalog.Policy, changed bool, _ error) {
	holder := *table
	holder.Policies = policies
	next, texts := bind.Texts(&holder)
	for _, t := range texts {
		if t.Part != bind.PolicyPart {
			continue
		}
		b, err := t.Bind(c.Before)
		if err != nil || table.ID != c.Old.ID && !b.Names(c.Old) {
			continue
		}
		sql, err := c.Follow(b)
		if err != nil {
			return nil, false, cannotFollow(&c, t, err)
		}
		changed, *t.SQL = changed || sql != *t.SQL, sql
	}
	return next.Policies, changed, nil
}

// cannotFollow returns the error for a stored text that cannot be rewritten for a change.
func cannotFollow(c *bind.Change, t bind.Text, why error) error {
	owner := ownerOfText(t)
	return errs.SQL(codes.DependentObjectsStillExist, "cannot change %s %s because other objects depend on it", c.Old.Kind.Word(), c.Old.Name).
		WithDetail("%s cannot follow the change: %v", owner.name, why).WithHint("%s", ddl.AdviceToDrop(c.Before, owner.view))
}
