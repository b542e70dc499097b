package schemachange

import (
	"fmt"
	"maps"
	"strconv"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/views/catalog"
)

const retentionMS = "retention.ms"

// timed checks a record's watermark, event time and retention against the previous definition, and sets the topic's retention. It also
// refuses a change that would compute a view again and lose the results of expired rows. A tier is a view that aggregates by time bucket.
func (d *definer) timed(r *catalog.Record) error {
	next, snap := r.Relation, d.s.snapshot()
	if next == nil {
		return nil
	}
	old, altered := snap.ByID(r.ID)
	if !altered {
		old = &catalog.Relation{}
	}
	if altered && (old.Options["watermark"] != next.Options["watermark"] || old.EventTime() != next.EventTime()) {
		if err := d.changeWatermark(old, next); err != nil {
			return err
		}
	}
	if altered && !next.SameRows(old) {
		if err := d.keepsExpired(old); err != nil {
			return err
		}
		if err := d.recomputable(old); err != nil {
			return err
		}
		if next.AppendOnly && old.Final && !next.Final {
			return errs.SQL(codes.FeatureNotSupported, "cannot reset emit of materialized view %q, which is stored as a stream", old.Name).
				WithHint("Use CREATE OR REPLACE MATERIALIZED VIEW ... WITH (emit = 'on_change').")
		}
		if old.AppendOnly && !next.KeepsRows { // its rows may be replaced
			if err := d.holdEvents(old); err != nil {
				return err
			}
		}
	}
	// Expired is the time up to which rows have been removed. It outlasts a change of the retention, so that they do not come back.
	if !altered && next.Replaces != 0 && next.Kind == catalog.MaterializedView {
		old = &catalog.Relation{Timing: catalog.Timing{Expired: next.Expired}}
	}
	next.Expired = old.Expired
	if old.Timing == next.Timing {
		if r.ID == d.replaced && !next.SameRows(old) {
			return d.checkRetention(next)
		}
		return nil
	}
	if old.Retention > 0 {
		next.Expired = old.Horizon(d.s.db.o.Clock.Now())
	}
	if err := d.checkRetention(next); err != nil {
		return err
	}
	if next.Kind == catalog.Stream && r.Topic != nil {
		setRetention(r.Topic, next.Retention)
	}
	d.warnOfRetention(old, next)
	return nil
}

// checkRetention refuses a retention under which nothing would expire.
func (d *definer) checkRetention(rel *catalog.Relation) error {
	if rel.Retention == 0 || rel.Kind == catalog.Stream {
		return nil
	}
	if rel.Kind == catalog.MaterializedView {
		p, err := CompileView(rel, d.s.snapshot(), neverRun)
		if err != nil {
			return err
		}
		if _, isTier := p.Tier(); isTier || rel.AppendOnly {
			return nil
		}
	}
	refusal := errs.SQL(codes.InvalidParameterValue, "%s %q cannot have a retention", rel.Kind, rel.Name).
		WithDetail("Only streams expire, views that only add rows, and views that group by a time bucket, show it and emit on change.")
	if rel.Staged() {
		refusal = refusal.WithDetail("A view that merges the results of shards expires only as a tier, or as a stream of closed windows.")
	}
	if d.replaced != 0 {
		return refusal.WithHint("To remove the option, replace the view WITH (retention = DEFAULT).")
	}
	return refusal
}

func (d *definer) warnOfRetention(old, next *catalog.Relation) {
	if next.Retention > 0 && next.Retention != old.Retention {
		d.warnOfLosses(next)
	}
}

// setRetention gives a stream's topic the stream's retention; 0 restores the log's default.
func setRetention(t *log.TopicRecord, retention time.Duration) {
	if retention == topicRetention(t.Config) {
		return
	}
	config := map[string]string{}
	maps.Copy(config, t.Config)
	config[retentionMS] = strconv.FormatInt(retention.Milliseconds(), 10)
	if retention == 0 {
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
	rel.Options["retention"] = fmt.Sprintf("%d milliseconds", retention.Milliseconds())
	if retention == 0 {
		delete(rel.Options, "retention")
	}
}

// InspectView compiles a view to learn its class. The program must not be run.
func InspectView(rel *catalog.Relation, snap *catalog.Snapshot) (*ivm.Program, error) {
	return CompileView(rel, snap, neverRun)
}
