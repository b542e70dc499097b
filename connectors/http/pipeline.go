package http

import (
	"cmp"
	"context"
	"net/http"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// rateWindow is the time over which rates are told.
const rateWindow = 10 * time.Second

// Flow is what a materialized view does.
type Flow struct {
	Class   string  `json:"class,omitempty" doc:"how it is maintained: incremental, recompute by group, or recompute"`
	Rate    float64 `json:"rate" doc:"records or changed rows per second, over the last ten seconds"`
	Entries int     `json:"state_entries,omitempty" doc:"entries in the view's state"`
	State   int64   `json:"state_bytes,omitempty"`

	OwnLag    float64  `json:"own_lag_ms,omitempty" doc:"how long a step of the view takes"`
	CPU       float64  `json:"cpu_ms,omitempty" doc:"CPU time since the view's circuit was opened"`
	Load      float64  `json:"cpu_load,omitempty" doc:"share of one processor, over the last ten seconds"`
	Unbounded []string `json:"unbounded,omitempty" doc:"a warning for each part of the state that grows without bound"`
}

type pipelineNode struct {
	ID      string       `json:"id"`
	Schema  string       `json:"schema,omitempty" doc:"the relation's schema"`
	Name    string       `json:"name"`
	Kind    catalog.Kind `json:"kind" doc:"topic, stream, table, materialized view or view"`
	Rows    int64        `json:"rows"`
	Lag     int64        `json:"lag_ms" doc:"age of the oldest append that it has not applied; 0 if there is none"`
	Stopped string       `json:"stopped,omitempty" doc:"why it has stopped"`
	Flow
}

type pipelineEdge struct {
	From string `json:"from"`
	To   string `json:"to"`
}

type pipelineOutput struct {
	Body struct {
		Nodes []pipelineNode `json:"nodes"`
		Edges []pipelineEdge `json:"edges"`
	}
}

func registerPipeline(api huma.API, o Options) {
	huma.Register(api, huma.Operation{OperationID: "pipeline", Method: http.MethodGet, Path: "/v1/pipeline",
		Summary: "Topics, the tables and streams that read them, and the views over those, with their rates and lag"},
		func(ctx context.Context, _ *struct{}) (*pipelineOutput, error) {
			v, err := o.viewer(ctx)
			if err != nil {
				return nil, failure(err)
			}
			held, ok := o.Versions.Newest()
			if !ok {
				return nil, failure(version.ErrRecovering)
			}
			defer func() { _ = held.Release() }()
			out := &pipelineOutput{}
			out.Body.Nodes, out.Body.Edges = []pipelineNode{}, []pipelineEdge{}
			lag := lagOf(o.Log, held.Value.At)
			before, _ := o.Log.PositionAt(time.Now().Add(-rateWindow)) // zero: the log is younger
			snap := o.Catalog.Current().In(catalog.DatabaseID)
			for _, rel := range snap.Relations() {
				switch rel.Kind {
				case catalog.System, catalog.Rejected, catalog.Sequence:
					continue
				}
				if !v.Sees(rel) {
					continue
				}
				n := pipelineNode{ID: "relation:" + rel.Schema + "." + rel.Name, Schema: rel.Schema, Name: rel.Name, Kind: rel.Kind, Lag: lag}
				if t, ok := o.Log.TopicByID(rel.Topic); ok {
					if t.Internal || t.Name == log.SchemasTopic {
						continue
					}
					topic := pipelineNode{ID: "topic:" + t.Name, Name: t.Name, Kind: "topic"}
					if v.measures(rel) {
						topic.Rows, topic.Rate = records(o.Log, &t), rateOf(o.Log, &t, before)
					}
					out.Body.Nodes = append(out.Body.Nodes, topic)
					if rel.Kind == catalog.Raw {
						continue
					}
					n.Rate = topic.Rate
					out.Body.Edges = append(out.Body.Edges, pipelineEdge{topic.ID, n.ID})
				}
				if rel.Kind != catalog.View && v.measures(rel) {
					n.Rows, _ = o.Size(rel)
				}
				if f, ok := o.Flow(rel.ID); ok && v.measures(rel) {
					n.Flow = f
				}
				version.Inspect(o.Versions, rel, func(at *version.Version) {
					n.Stopped = cmp.Or(v.Reason(rel, at.View(rel.ID).Broken), v.Failure(at, rel))
					if at.At.Less(held.Value.At) {
						n.Lag = lagOf(o.Log, at.At)
					}
				})
				out.Body.Nodes = append(out.Body.Nodes, n)
				out.Body.Edges = append(out.Body.Edges, reads(snap, v, rel, n.ID)...)
			}
			return out, nil
		})
}

// lagOf returns the age in milliseconds of the first append after a Position, or 0 if there is none.
func lagOf(l log.Log, at log.Position) int64 {
	if first, behind := log.TimeAfter(l, at); behind {
		return max(1, time.Since(first).Milliseconds())
	}
	return 0
}

// reads are the edges from what a view reads.
func reads(snap *catalog.Snapshot, v Viewer, rel *catalog.Relation, to string) (edges []pipelineEdge) {
	if rel.Kind != catalog.MaterializedView && rel.Kind != catalog.View {
		return nil
	}
	seen := map[delta.RelationID]bool{}
	for _, id := range rel.DependsOn {
		from, ok := snap.ByID(id)
		if !ok || seen[id] || !v.Sees(from) {
			continue
		}
		seen[id] = true
		switch from.Kind {
		case catalog.Raw:
			edges = append(edges, pipelineEdge{"topic:" + from.TopicName, to})
		case catalog.Table, catalog.Stream, catalog.MaterializedView, catalog.View:
			edges = append(edges, pipelineEdge{"relation:" + from.Schema + "." + from.Name, to})
		}
	}
	return edges
}

// rateOf is how many records a second a topic got since a Position that was rateWindow ago.
func rateOf(l log.Log, t *log.Topic, before log.Position) float64 {
	n := int64(0)
	for i := range t.Partitions {
		p := log.Partition{Topic: t.ID, Index: i}
		b, err := l.Bounds(p)
		if err != nil {
			continue
		}
		if from, err := l.EndAt(p, before); err == nil {
			n += max(0, b.End-from)
		}
	}
	return float64(n) / rateWindow.Seconds()
}
