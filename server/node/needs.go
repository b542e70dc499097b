package node

import (
	"context"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row/mapping"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/external"
	"github.com/miracledb/miracledb/log/schemas"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/catalog"
)

// schemaPause is the time between two tries to get schemas that records wait for.
const schemaPause = time.Second

// needs reports what must come before records that were produced to a Kafka cluster: the definitions that judge them, their schemas, and
// their parents. Only the log's writer calls it.
func (n *Node) needs(ctx context.Context, p external.Produced) (need log.Need) {
	if log.Recovering(n.recovered) != nil {
		return log.Need{Ready: n.recovered}
	}
	if !n.admits() {
		return after(func() { clock.Sleep(ctx, admitPause) })
	}
	if !n.Runner.HasApplied(p.Defined) {
		return after(func() { _ = n.Runner.WaitApplied(ctx, p.Defined) }) // after an error the log is stopped too
	}
	rel, ok := n.Catalog.Current().ByTopic(p.Topic)
	if !ok || rel.TopicName == log.SchemasTopic {
		return need
	}
	if ids := n.unknownSchemas(ctx, rel, p); len(ids) > 0 {
		t, followed := n.Log.Topic(log.SchemasTopic)
		switch {
		case n.remote == nil && followed:
			need.Topics = append(need.Topics, t.ID)
		case n.remote != nil || n.mayAdoptSchemas(ctx):
			return after(func() {
				if err := n.loadSchemas(ctx, ids); err != nil && ctx.Err() == nil {
					n.slog.Warn("records wait for their schemas", "topic", rel.TopicName, "error", err)
					clock.Sleep(ctx, schemaPause)
				}
			})
		}
	}
	need.Topics = append(need.Topics, n.term().sequencer.MissingParents(rel, p.Batches)...)
	if len(need.Topics) > 0 { // records whose schemas are still to come do not tell their parents
		for _, fk := range rel.ForeignKeys {
			if parent, ok := n.Catalog.Current().ByID(fk.Table); ok && !slices.Contains(need.Topics, parent.Topic) {
				need.Topics = append(need.Topics, parent.Topic)
			}
		}
	}
	need.Marks = n.markKeys(rel, p.Batches)
	return need
}

// after returns the Need for a function to have run.
func after(f func()) log.Need {
	done := make(chan struct{})
	go func() {
		defer close(done)
		f()
	}()
	return log.Need{Ready: done}
}

// markKeys returns the marks of records for a table.
func (n *Node) markKeys(rel *catalog.Relation, batches []log.PartitionBatch) log.Marks {
	if rel.Kind != catalog.Table {
		return nil
	}
	if n.keyCodec == nil || n.keyCodec.Relation != rel {
		var err error
		if n.keyCodec, err = ingest.New(rel, nil, n.Schemas); err != nil {
			return nil // its records are rejected
		}
	}
	t, _ := n.Log.TopicByID(rel.Topic)
	marks := log.Marks{}
	for _, b := range batches {
		n.keyCodec.MarkKeys(marks, b, t.Partitions)
	}
	return marks
}

// unknownSchemas returns the ids that records name, and that a registry may have although the log does not.
func (n *Node) unknownSchemas(ctx context.Context, rel *catalog.Relation, p external.Produced) []int32 {
	if format := rel.Options["format"]; n.remote == nil && rel.Kind == catalog.Stream && (format == "" || format == "json") {
		return nil
	}
	ids, keys := ingest.SchemaIDs(p.Batches)
	if format := rel.Options[mapping.KeyFormat]; rel.Kind != catalog.Stream && (format == "" || format == "auto") {
		ids = append(ids, keys...)
	}
	return slices.DeleteFunc(ids, func(id int32) bool {
		_, known, _ := n.Schemas.Writer(ctx, id, log.Position{})
		return known || n.remote != nil && n.remote.Lacked(id, p.Fetched)
	})
}

// mayAdoptSchemas reports whether the cluster may have the topic of a registry that the server can read.
func (n *Node) mayAdoptSchemas(ctx context.Context) bool {
	there, err := n.Log.(log.SharedLog).Describe(ctx, log.SchemasTopic)
	return there.Partitions > 0 || err != nil && !errs.Is(err, errs.Denied)
}

// loadSchemas copies schemas from --registry, or else reads the topic of a registry in the cluster to its end.
func (n *Node) loadSchemas(ctx context.Context, ids []int32) error {
	if !n.term().leads {
		return nil // it has those that the writer has needed
	}
	if n.remote != nil {
		return n.remote.Copy(ctx, ids)
	}
	shared := n.Log.(log.SharedLog)
	t, followed := shared.Topic(log.SchemasTopic)
	if !followed {
		there, err := shared.Describe(ctx, log.SchemasTopic)
		if err != nil || there.Partitions == 0 {
			return err
		}
		if t, err = n.term().database.CreateTopic(ctx, log.SchemasTopic, there.Partitions, schemas.TopicConfig); err != nil {
			if t, followed = shared.Topic(log.SchemasTopic); !followed {
				return err
			}
		}
	}
	return shared.CatchUp(ctx, t.ID)
}
