package node

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"time"

	"github.com/miracledb/miracledb/backup"
	httpapi "github.com/miracledb/miracledb/connectors/http"
	"github.com/miracledb/miracledb/connectors/identity"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/kafka"
	"github.com/miracledb/miracledb/server/node/datadir"
	"github.com/miracledb/miracledb/server/node/mode"
	"github.com/miracledb/miracledb/sql/dist"
	"github.com/miracledb/miracledb/sql/schemachange"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// This file builds the answer of /v1/health: the node's status, and the alarms that it collects from its components. A Viewer is the role
// that asks, and decides which relations, paths and error texts the answer may show.

const (
	// minFreeShare is the share of the volume below which free space raises an alarm.
	minFreeShare = 0.1
	// viewLagAlarmAfter is how far views may be behind before an alarm is raised.
	viewLagAlarmAfter = time.Minute
)

// describeFlow returns the class, throughput and resource use of a materialized view. Its durations are in milliseconds.
func (n *Node) describeFlow(id delta.RelationID) (httpapi.Flow, bool) {
	for _, f := range n.Runner.Status() {
		if f.Relation.ID == id {
			return httpapi.Flow{Class: f.Class, Rate: f.Rate, Entries: f.Entries, State: int64(f.Memory),
				OwnLag: 1000 * f.OwnLag.Seconds(), CPU: 1000 * f.CPU.Seconds(), Load: f.Load, Unbounded: f.Unbounded}, true
		}
	}
	return httpapi.Flow{}, false
}

// backupFor makes a backup for a client, and remembers it.
func (n *Node) backupFor(ctx context.Context, repo string, o backup.CreateOptions) (*backup.Manifest, error) {
	if a := &n.archive; o.Key == nil && a.store != nil && a.store.URL() == o.Store.URL() {
		o.Key = a.key
	}
	m, err := n.Backup(ctx, o)
	if err != nil {
		n.metrics.failedBackups.Inc()
		n.gate.NoteRequest(ctx, identity.ListenerName, "backup", "failed in "+repo)
		return nil, err
	}
	n.gate.NoteRequest(ctx, identity.ListenerName, "backup", m.ID+" in "+repo)
	n.rememberBackup(repo, m)
	return m, nil
}

func (n *Node) rememberBackup(repo string, m *backup.Manifest) {
	b, merr := json.Marshal(httpapi.Backup{Repo: repo, ID: m.ID, Until: m.ToTime})
	if merr == nil {
		merr = vfs.Replace(n.dir.FS, n.dir.Join(datadir.LastBackupName), b)
	}
	if merr != nil {
		n.slog.Warn("the backup succeeded, but /v1/health will not show it", "error", merr)
	}
}

// health returns the server's status and alarms, as far as the viewer's role may see them.
func (n *Node) health(ctx context.Context, v httpapi.Viewer) httpapi.Health {
	t := n.term()
	h := httpapi.Health{Alarms: []httpapi.Alarm{}, Role: t.role(), Version: n.toolVersion(), Started: n.started, Groups: []httpapi.Group{}}
	select {
	case <-t.Ready:
		h.Ready = t.Leads || log.Recovering(n.ready) == nil
	default:
		h.Alarms = append(h.Alarms, httpapi.Alarm{Severity: "warning", Message: "the server is recovering", Hint: "It answers queries once it has read the log."})
	}
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	h.Memory = int64(m.Sys)
	n.healthOfListeners(&h, v)
	raise := mode.AppendAlarms(&h.Alarms)
	if h.Ready && t.Leads {
		t.subscriber.Alarms(v.Superuser(), raise)
		n.Publisher.Alarms(raise)
		n.slots.Alarms(raise)
	}
	if h.Ready {
		n.raiseBackupAlarms(raise)
		h.Archive = n.healthOfArchive(v, raise)
	}
	if !t.Leads {
		n.parts.Replica.Alarms(raise)
	}
	n.mode.Alarms(ctx, v, raise)
	n.raiseShardAlarms(v, raise)
	n.raiseTriggerAlarms(v, raise)
	if h.Ready {
		n.raiseRejectedAlarms(v, raise)
	}
	n.reportStreams().Raise(n.Catalog.Current(), v, "this node", raise)
	n.healthOfDisk(&h)
	n.disk.raiseAlarms(v, raise)
	n.provider.Alarms(v.Monitors(), raise)
	n.healthOfViews(ctx, &h, v)
	n.healthOfAccess(&h, v)
	if b, err := vfs.ReadFile(n.dir.FS, n.dir.Join(datadir.LastBackupName)); err == nil {
		if err := json.Unmarshal(b, &h.Backup); err != nil {
			h.Backup = nil
		}
	}
	if !v.Monitors() {
		h.Disk.Path = ""
		if h.Backup != nil {
			h.Backup.Repo = ""
		}
	}
	slices.SortStableFunc(h.Alarms, func(a, b httpapi.Alarm) int { return cmp.Compare(a.Severity, b.Severity) })
	return h
}

func (n *Node) healthOfListeners(h *httpapi.Health, v httpapi.Viewer) {
	kafkaAt, pg, http := n.Addresses()
	if k := n.kafka.Load(); k != nil {
		m := k.Metrics()
		if kafkaAt != "" {
			h.Doors = append(h.Doors, httpapi.Door{Name: "Kafka", Address: kafkaAt, Connections: intPointer(m.Listeners[0].Open)})
		}
		if tls := n.KafkaTLSAddress(); tls != "" {
			h.Doors = append(h.Doors, httpapi.Door{Name: "Kafka with TLS", Address: tls, Connections: intPointer(m.Listeners[1].Open)})
		}
		for _, g := range m.Groups {
			if group := groupOf(&g, v); len(group.Topics) > 0 || v.Monitors() {
				h.Groups = append(h.Groups, group)
			}
		}
	}
	h.Doors = append(h.Doors, httpapi.Door{Name: "PostgreSQL", Address: pg, Connections: intPointer(int64(len(n.term().Database.Activities())))}, httpapi.Door{Name: "HTTP", Address: http})
}

func intPointer(n int64) *int {
	c := int(n)
	return &c
}

func groupOf(g *kafka.GroupMetrics, v httpapi.Viewer) httpapi.Group {
	out := httpapi.Group{Group: g.Name, Members: g.Members, Topics: []httpapi.GroupLag{}}
	for _, o := range g.Offsets {
		if !v.SeesTopic(o.Topic) {
			continue
		}
		out.Lag += o.Lag
		i := slices.IndexFunc(out.Topics, func(t httpapi.GroupLag) bool { return t.Topic == o.Topic })
		if i < 0 {
			i = len(out.Topics)
			out.Topics = append(out.Topics, httpapi.GroupLag{Topic: o.Topic})
		}
		out.Topics[i].Lag += o.Lag
	}
	return out
}

func (n *Node) healthOfDisk(h *httpapi.Health) {
	h.Disk = httpapi.Disk{Path: n.dir.Path, Total: -1, Free: -1}
	if l, ok := n.Log.(kafka.Log); ok {
		_, h.Disk.Total, h.Disk.Free = l.Volume()
	} else if u, err := n.dir.FS.GetDiskUsage(n.dir.Path); err == nil {
		h.Disk.Total, h.Disk.Free = int64(u.TotalBytes), int64(u.AvailBytes)
	}
	if d := h.Disk; d.Total > 0 && float64(d.Free) < minFreeShare*float64(d.Total) {
		h.Alarms = append(h.Alarms, httpapi.Alarm{Severity: "warning", Message: fmt.Sprintf("%d %% of the data directory's volume is free", 100*d.Free/d.Total),
			Hint: "Writes are refused when it is full: free some space, or shorten the retention of topics."})
	}
}

func (n *Node) healthOfViews(ctx context.Context, h *httpapi.Health, v httpapi.Viewer) {
	if log.Recovering(n.term().Ready) != nil {
		return
	}
	if n.Runner.Recovering() {
		h.Alarms = append(h.Alarms, httpapi.Alarm{Severity: "warning", Message: "the views are recovering",
			Hint: "Producers, consumers and tables are served. Each stream and view can be read once it has caught up with the log."})
	} else {
		h.FreshAt = new(httpapi.FreshnessOf(ctx, n.Log, n.Runner.Complete()).FreshAt)
		if late := time.Since(httpapi.FreshnessOf(ctx, n.Log, n.Runner.Published()).FreshAt); late > viewLagAlarmAfter {
			h.Alarms = append(h.Alarms, httpapi.Alarm{Severity: "warning", Message: "tables and views are " + late.Round(time.Second).String() + " behind the log"})
		}
	}
	for _, s := range n.Runner.Status() {
		if v.Sees(s.Relation) {
			s.Lateness = slices.Concat(s.Lateness, n.exchange.holds.Warnings(n.Catalog.Current(), s.Relation))
			version.Inspect(n.Versions, s.Relation, func(at *version.Version) { h.Alarms = append(h.Alarms, viewAlarms(at, &s, v, n.Runner.Now())...) })
			h.Alarms = slices.Concat(h.Alarms, lagAlarms(&s, v), n.definitionAlarms(&s, v))
		}
	}
}

// viewAlarms returns the alarms of one view.
func viewAlarms(at *version.Version, s *version.Status, v httpapi.Viewer, now time.Time) (alarms []httpapi.Alarm) {
	rel := s.Relation
	if err := cmp.Or(dist.Stopped(at, rel), s.Broken); err != nil {
		hint := "Remove the cause, then run CREATE OR REPLACE MATERIALIZED VIEW."
		if errors.Is(err, version.ErrInexact) {
			hint = version.AdviceIfInexact
		}
		return []httpapi.Alarm{{Severity: "error", Message: fmt.Sprintf("view %q has stopped: %s", rel.Name, v.Reason(rel, err)), Hint: hint}}
	}
	if !s.Backfilling {
		alarms = faultAlarms(at, rel, v)
		for _, w := range s.Lateness {
			if !now.Before(w.Alarm) {
				alarms = append(alarms, httpapi.Alarm{Severity: "warning", Message: fmt.Sprintf("view %q: %s", rel.Name, w.Text), Hint: w.Hint})
			}
		}
	}
	return alarms
}

// definitionAlarms returns the alarms of a view that do not come from its rows.
func (n *Node) definitionAlarms(s *version.Status, v httpapi.Viewer) (alarms []httpapi.Alarm) {
	rel, raise := s.Relation, mode.AppendAlarms(&alarms)
	if until := s.HoldsUntil; !until.IsZero() {
		raise("warning", fmt.Sprintf("view %q takes no events, and keeps those of its inputs from expiring until %s", rel.Name, until.UTC().Format(time.RFC3339)),
			"If it resumes later, it may have lost events, and then fails.")
	}
	if rel.Since.IsZero() { // Its definition has not committed.
		return alarms
	}
	if schemachange.NeedsCorrection(rel) {
		raise("warning", fmt.Sprintf("view %q follows the rules of an earlier release, which this one has corrected, and could not be computed again", rel.Name),
			"Its rows may be wrong. Create a view with the same query beside it, and drop this one.")
	}
	hasPolicies := func(in *catalog.Relation) bool { return in != rel && in.Security.Enabled }
	if !slices.ContainsFunc(n.Catalog.Current().WithSources(rel), hasPolicies) {
		return alarms
	}
	if err := n.term().Database.MayFollow(rel.OwnerID(), rel); errs.Is(err, errs.Denied) {
		raise("error", fmt.Sprintf("view %q cannot be read by its owner: %s", rel.Name, v.Reason(rel, err)), "Give the view to a role that sees all rows of its inputs, or drop it.")
	}
	return alarms
}

// lagAlarms returns an alarm if a view is far behind.
func lagAlarms(s *version.Status, v httpapi.Viewer) []httpapi.Alarm {
	if s.Lag <= viewLagAlarmAfter {
		return nil
	}
	late := httpapi.Alarm{Severity: "warning", Message: fmt.Sprintf("view %q is %v behind the log", s.Relation.Name, s.Lag.Round(time.Second)),
		Hint: "Its readers wait for it. EXPLAIN shows which of its operators takes the time."}
	if s.WaitsFor != nil {
		late.Hint = "It waits for another relation."
	}
	if s.WaitsFor != nil && v.Sees(s.WaitsFor) {
		late.Hint = fmt.Sprintf("It waits for %s %q.", s.WaitsFor.Kind.Word(), s.WaitsFor.Name)
	}
	return []httpapi.Alarm{late}
}

// raiseShardAlarms raises an alarm for each sharded stream to whose topic partitions have been added.
func (n *Node) raiseShardAlarms(v httpapi.Viewer, raise func(severity, message, hint string)) {
	for _, rel := range n.Catalog.Current().Relations() {
		if _, sharded := rel.ShardKey(); sharded && !rel.PlacedByKey() && v.Sees(rel) {
			raise("warning", fmt.Sprintf("sharded stream %q was declared with %d partitions, and its topic has %d: rows with one key may be in several shards", rel.Name, rel.ShardPartitions(), rel.Partitions),
				"No row is lost, but every query now asks all shards. To end that, copy the rows into a new stream.")
		}
	}
}
