package schemachange

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/miracledb/miracledb/log/access"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file stores in today's form what the definitions of earlier releases express by another option or default. A member of the previous
// release may lead again during a rolling upgrade, so each start looks for such definitions.

// UpgradeOptions rewrites the streams, publications and roles that have a former option or default.
func (s *Changer) UpgradeOptions(ctx context.Context) error {
	if err := s.addSystemColumns(ctx); err != nil {
		return fmt.Errorf("adding the system columns of streams: %w", err)
	}
	if err := s.storeCopyData(ctx); err != nil {
		return fmt.Errorf("upgrading the publications of streams: %w", err)
	}
	if err := s.renameIndependentReads(ctx); err != nil {
		return fmt.Errorf("upgrading the settings of roles: %w", err)
	}
	return nil
}

// defineInBatches commits what define adds for each item.
func defineInBatches[T any](ctx context.Context, s *Changer, items []T, define func(*definer, T) error) error {
	for some := range slices.Chunk(items, raiseBatch) {
		d, err := s.defineAlone(ctx)
		for i := 0; i < len(some) && err == nil; i++ {
			err = define(d, some[i])
		}
		if err == nil {
			err = s.session.Commit(ctx)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// addSystemColumns gives each stream the hidden columns whose names are free. They are NULL in its earlier rows.
func (s *Changer) addSystemColumns(ctx context.Context) error {
	if s.db.chooseMapping() < catalog.ExactSemantics { // An older member would take them for a change of the stream's views and subscriptions.
		return nil
	}
	lacking := slices.DeleteFunc(s.db.o.Catalog.Current().Relations(), func(r *catalog.Relation) bool {
		return !hasRecords(r) || r.Events != nil || len(r.MissingPlaceColumns()) == 0
	})
	return defineInBatches(ctx, s, lacking, func(d *definer, found *catalog.Relation) error {
		old, _ := s.snapshot().ByID(found.ID) // The upgrade of another stream may have rewritten its policies.
		next := clone(old)
		next.Columns, next.Program = slices.Concat(old.Columns, old.MissingPlaceColumns()), nil
		if err := s.snapshot().Prepare(next); err != nil {
			return err
		}
		if err := d.follow(old, next); err != nil {
			return err
		}
		return d.add(&catalog.Record{ID: old.ID, Relation: next, Topic: s.topicOf(old)})
	})
}

// storeCopyData stores copy_data = false where a publication of streams has no such option, because its release leaves out their history. A
// publication that also has another relation keeps the default, because a new topic would otherwise lack that relation's rows.
func (s *Changer) storeCopyData(ctx context.Context) error {
	all := s.db.o.Catalog.Current()
	isOther := func(m *catalog.Member) bool {
		r, ok := all.ByID(m.Published())
		return !ok || r.Kind != catalog.Stream
	}
	unstated := slices.DeleteFunc(all.Publications(), func(p *catalog.Publication) bool {
		if p.Options["copy_data"] != "" || p.Exports() { // An export always has the history.
			return true
		}
		members := all.MembersOf(p)
		return len(members) == 0 || slices.ContainsFunc(members, isOther)
	})
	return defineInBatches(ctx, s, unstated, func(d *definer, old *catalog.Publication) error {
		p := *old
		p.Options = map[string]string{"copy_data": "false"}
		maps.Copy(p.Options, old.Options)
		return d.add(&catalog.Record{ID: p.ID, Publication: &p})
	})
}

// renameIndependentReads replaces miracledb.read = independent, a former name of latest, in the defaults of roles.
func (s *Changer) renameIndependentReads(ctx context.Context) error {
	const setting = "miracledb.read"
	concerned := func(r *access.Role) []map[string]string {
		all := append(slices.Collect(maps.Values(r.DatabaseSettings)), r.Settings)
		return slices.DeleteFunc(all, func(defaults map[string]string) bool { return !strings.EqualFold(defaults[setting], "independent") })
	}
	if !slices.ContainsFunc(s.roles().List(), func(r *access.Role) bool { return len(concerned(r)) > 0 }) {
		return nil
	}
	e, err := s.editRoles(ctx)
	if err != nil {
		return err
	}
	for _, r := range e.roles.List() {
		if len(concerned(r)) == 0 {
			continue
		}
		next := e.change(r)
		for database, defaults := range next.DatabaseSettings { // The copy of a role shares these maps.
			next.DatabaseSettings[database] = maps.Clone(defaults)
		}
		for _, defaults := range concerned(next) {
			defaults[setting] = "latest"
		}
	}
	e.done()
	return s.session.Commit(ctx)
}
