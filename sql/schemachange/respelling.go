package schemachange

import (
	"cmp"
	"maps"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/bind/ddl"
	"github.com/miracledb/miracledb/views/catalog"
)

// respelling has the new definitions of a change that may concern any object, such as a new name for a schema. They fit only each other, so
// all are added before any is checked.
type respelling struct {
	before       *catalog.Snapshot
	types        map[delta.RelationID]*catalog.UserType
	routines     map[delta.RelationID]*catalog.Routine
	relations    map[delta.RelationID]*catalog.Relation
	publications []*catalog.Publication
	// meanings has what each of the texts of a relation has meant, or nil for one that was failing.
	meanings map[delta.RelationID][]*bind.Bound
}

// respelled returns the definitions whose stored texts a change rewrites.
func respelled(before *catalog.Snapshot, change bind.Respelling) *respelling {
	r := &respelling{before: before, types: map[delta.RelationID]*catalog.UserType{}, routines: map[delta.RelationID]*catalog.Routine{},
		relations: map[delta.RelationID]*catalog.Relation{}, meanings: map[delta.RelationID][]*bind.Bound{}}
	rewrite := func(texts ...bind.Text) (meanings []*bind.Bound, some bool) {
		for _, t := range texts {
			was, changed := change.Text(t)
			meanings, some = append(meanings, was), some || changed
		}
		return meanings, some
	}
	for _, t := range before.Types() {
		if t.Domain == nil {
			continue
		}
		next, texts := bind.DomainTexts(t, before.Enums())
		if _, changed := rewrite(texts...); changed {
			r.types[t.ID] = next
		}
	}
	for _, f := range before.Routines() {
		next, defaults := bind.RoutineTexts(f, before)
		hasNewBody := change.Body(next)
		if _, changed := rewrite(defaults...); changed || hasNewBody {
			r.routines[f.ID] = next
		}
	}
	for _, rel := range before.Relations() {
		next, texts := bind.Texts(rel)
		meanings, changed := rewrite(texts...)
		r.meanings[rel.ID] = meanings
		if next.Query != rel.Query {
			next.Respelled = cmp.Or(rel.Respelled, rel.Version)
		}
		if changed {
			r.relations[rel.ID] = clone(next)
		}
	}
	for _, p := range before.Publications() {
		next := respellFilters(before, p, func(t bind.Text) (changed bool) {
			_, changed = change.Text(t)
			return changed
		})
		if !maps.Equal(next.Selections, p.Selections) {
			r.publications = append(r.publications, next)
		}
	}
	return r
}

// userType, routine and relation return the new definition of an object, for the caller to change.
func (r *respelling) userType(t *catalog.UserType) *catalog.UserType {
	r.types[t.ID] = cmp.Or(r.types[t.ID], new(*t))
	return r.types[t.ID]
}

func (r *respelling) routine(f *catalog.Routine) *catalog.Routine {
	r.routines[f.ID] = cmp.Or(r.routines[f.ID], new(*f))
	return r.routines[f.ID]
}

func (r *respelling) relation(rel *catalog.Relation) *catalog.Relation {
	if r.relations[rel.ID] == nil {
		r.relations[rel.ID] = clone(rel)
	}
	return r.relations[rel.ID]
}

// addRespelled adds the new definitions. The relations follow the types and routines, because their indexes are compiled with those.
func (d *definer) addRespelled(r *respelling) error {
	d.respelling = true
	defer func() { d.respelling = false }()
	var records []*catalog.Record
	for _, id := range slices.Sorted(maps.Keys(r.types)) {
		records = append(records, &catalog.Record{ID: id, Type: r.types[id]})
	}
	for _, id := range slices.Sorted(maps.Keys(r.routines)) {
		records = append(records, &catalog.Record{ID: id, Routine: r.routines[id]})
	}
	if err := d.add(records...); err != nil {
		return err
	}
	for _, id := range slices.Sorted(maps.Keys(r.relations)) {
		next := r.relations[id]
		next.Program = nil
		if err := d.s.snapshot().Prepare(next); err != nil {
			return errs.SQL(codes.DependentObjectsStillExist, "an index of %s %s cannot follow the change", next.Kind.Word(), next.Name).
				WithDetail("%v", err).WithHint("%s", ddl.AdviceToDrop(r.before, nil))
		}
		if err := d.add(&catalog.Record{ID: id, Relation: next, Topic: d.s.topicOf(next)}); err != nil {
			return err
		}
	}
	for _, p := range r.publications {
		if err := d.add(&catalog.Record{ID: p.ID, Publication: p}); err != nil {
			return err
		}
	}
	return nil
}

// checkRespelled refuses the change of what if a stored text of a relation or a routine has lost its meaning.
func (d *definer) checkRespelled(r *respelling, what string) error {
	snap := d.s.snapshot()
	for _, id := range slices.Sorted(maps.Keys(r.meanings)) {
		rel, _ := snap.ByID(id)
		_, texts := bind.Texts(rel)
		for i, was := range r.meanings[id] {
			if was == nil {
				continue
			}
			if err := was.IsKeptBy(texts[i], snap); err != nil {
				return d.cannotKeep(what, ownerOfText(texts[i]), err)
			}
		}
	}
	for _, f := range r.before.Routines() {
		if err := bind.BodyIsKept(f, snap.Routine(f.ID), r.before, snap); err != nil {
			return d.cannotKeep(what, &textOwner{name: d.describeRoutine(f)}, err)
		}
	}
	return nil
}

// cannotKeep returns the error for a change of what, after which the text of an object would fail or mean something else.
func (d *definer) cannotKeep(what string, owner *textOwner, why error) error {
	return errs.SQL(codes.DependentObjectsStillExist, "cannot change %s because other objects depend on it", what).
		WithDetail("%s cannot follow the change: %v", owner.name, why).WithHint("%s", ddl.AdviceToDrop(d.s.snapshot(), owner.view))
}
