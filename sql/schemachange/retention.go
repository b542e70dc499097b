package schemachange

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/views/catalog"
)

const retentionMS = "retention.ms"

// timed applies what a new definition says about time, and refuses one that would lose what a tier keeps.
func (d *definer) timed(r *catalog.Record) error {
	next, snap := r.Relation, d.s.snapshot()
	if next == nil {
		return nil
	}
	old, altered := snap.ByID(r.ID)
	if !altered {
		old = &catalog.Relation{}
	}
	if old.Options["watermark"] != next.Options["watermark"] {
		for _, v := range snap.Dependents(r.ID) {
			if v.Final {
				return errs.SQL(codes.DependentObjectsStillExist, "cannot change the watermark of %q because materialized view %q closes its windows by it", next.Name, v.Name)
			}
		}
	}
	if altered && !next.SameRows(old) {
		if err := d.recomputable(old); err != nil {
			return err
		}
	}
	if next.Expired = old.Expired; old.Timing == next.Timing {
		return nil
	}
	if old.Retention > 0 {
		next.Expired = old.Horizon(d.s.db.o.Clock.Now())
	}
	switch {
	case next.Kind == catalog.Stream && r.Topic != nil:
		setRetention(r.Topic, next.Retention)
		return nil
	case next.Kind == catalog.MaterializedView:
		p, err := CompileView(next, snap, neverRun)
		if err != nil {
			return err
		}
		if _, ok := p.Tier(); ok || next.Retention == 0 {
			return nil
		}
	}
	next.Retention = 0
	d.s.warn(codes.Warning, "retention has no effect on %s %q: only streams expire, and views that group by a time bucket, show it and emit on change", next.Kind, next.Name)
	return nil
}

// setRetention gives a stream's topic the stream's retention; 0 restores the log's default.
func setRetention(t *log.TopicRecord, retention time.Duration) {
	if retention == topicRetention(t.Config) {
		return
	}
	config := map[string]string{}
	maps.Copy(config, t.Config)
	if config[retentionMS] = strconv.FormatInt(retention.Milliseconds(), 10); retention == 0 {
		delete(config, retentionMS)
	}
	t.Config = config
}

// topicRetention is the retention.ms that a topic sets; 0 when it sets none or keeps its records for ever.
func topicRetention(config map[string]string) time.Duration {
	if d, err := time.ParseDuration(config[retentionMS] + "ms"); err == nil && d >= 0 {
		return max(d, time.Millisecond)
	}
	return 0
}

// followTopic gives a stream that has a retention the one that a Kafka client has set for its topic.
func followTopic(rel *catalog.Relation, config map[string]string) {
	retention := topicRetention(config)
	if rel.Retention == 0 || retention == rel.Retention {
		return
	}
	rel.Retention, rel.Options = retention, maps.Clone(rel.Options)
	if rel.Options["retention"] = fmt.Sprintf("%d milliseconds", retention.Milliseconds()); retention == 0 {
		delete(rel.Options, "retention")
	}
}

// InspectView compiles a view to learn its class. The program must not be run.
func InspectView(rel *catalog.Relation, snap *catalog.Snapshot) (*ivm.Program, error) {
	return CompileView(rel, snap, neverRun)
}

// recomputable refuses to compute a materialized view again when that loses rows of it, or of a tier that stands on it.
func (d *definer) recomputable(view *catalog.Relation) error {
	snap := d.s.db.o.Catalog.Current() // the transaction may have renamed what the view's query names
	programOf := func(v *catalog.Relation) (p *ivm.Program) {
		if _, kept := d.s.snapshot().ByID(v.ID); kept && v.Kind == catalog.MaterializedView {
			p, _ = CompileView(v, snap, neverRun) // a view that does not compile has no state
		}
		return p
	}
	windowed := func(v *catalog.Relation) bool { p := programOf(v); return p != nil && p.Windowed() }
	if in := ivm.Preserves(view, snap, programOf); in != nil {
		return errs.SQL(codes.ObjectNotInPrerequisiteState, "this would compute materialized view %q again, which keeps what expires from %q", view.Name, in.Name).
			WithHint("Create a second view beside it, or drop it first.")
	}
	growing := func(v *catalog.Relation) bool {
		return slices.ContainsFunc(v.Columns, func(c catalog.Column) bool { return c.Partial != nil && c.Partial.Growing })
	}
	for _, v := range d.s.snapshot().Dependents(view.ID) {
		if view.Kind == catalog.MaterializedView && (view.Expires() || growing(view)) && windowed(v) {
			return errs.SQL(codes.DependentObjectsStillExist, "this would compute materialized view %q again, whose states the tier %q has merged", view.Name, v.Name).
				WithHint("Create a second view beside it, or drop %q first.", v.Name)
		}
	}
	if in := snap.Outlived(view); in != nil && in.Kind == catalog.Stream && view.Kind == catalog.MaterializedView {
		d.s.warn(codes.Warning, "materialized view %q is computed again, without the rows that have expired from %q", view.Name, in.Name)
	}
	return nil
}
