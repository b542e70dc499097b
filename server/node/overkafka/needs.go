package overkafka

import (
	"cmp"
	"context"
	"reflect"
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

// needs reports what must be applied before records that a client produced to the Kafka cluster get a Position: the latest definitions,
// the records' schemas, and the parent rows of their foreign keys. Only the log's writer calls it.
func (k *overKafka) needs(ctx context.Context, p external.Produced) (need log.Need) {
	if log.Recovering(k.Recovered) != nil {
		return log.Need{Ready: k.Recovered}
	}
	if !k.admits() {
		return after(func() { clock.Sleep(ctx, admitPause) })
	}
	if !k.Runner.HasApplied(p.Defined) {
		return after(func() { _ = k.Runner.WaitApplied(ctx, p.Defined) }) // after an error the log is stopped too
	}
	rel, ok := k.Catalog.Current().ByTopic(p.Topic)
	if !ok || rel.TopicName == log.SchemasTopic {
		return need
	}
	if ids := k.unknownSchemas(ctx, rel, p); len(ids) > 0 {
		t, followed := k.Log.Topic(log.SchemasTopic)
		switch {
		case k.remote == nil && followed:
			need.Topics = append(need.Topics, t.ID)
		case k.remote != nil || k.mayAdoptSchemas(ctx):
			return after(func() {
				if err := k.fetchSchemas(ctx, ids); err != nil && ctx.Err() == nil {
					k.Logger.Warn("records wait for their schemas", "topic", rel.TopicName, "error", err)
					clock.Sleep(ctx, schemaPause)
				}
			})
		}
	}
	// A parent's transaction may end after the next one has begun. Reading its topic to the end then would put later deletes before these rows.
	if !p.IsUndecided {
		need.Topics = append(need.Topics, k.Term().Sequencer.MissingParents(rel, p.Batches)...)
	}
	if len(need.Topics) > 0 { // records whose schemas are still to come do not tell their parents
		for _, fk := range rel.ForeignKeys {
			if parent, ok := k.Catalog.Current().ByID(fk.Table); ok && !slices.Contains(need.Topics, parent.Topic) {
				need.Topics = append(need.Topics, parent.Topic)
			}
		}
	}
	marks, keys := k.markKeys(rel, p.Batches)
	if !k.hasSettled(rel, keys) {
		return after(func() {
			isRedefined, err := k.Term().Database.SettleKeys(ctx, rel, keys)
			if err != nil && ctx.Err() == nil {
				k.Logger.Warn("records wait for their table's key_format", "topic", rel.TopicName, "error", err)
				clock.Sleep(ctx, schemaPause)
			} else if err == nil && !isRedefined {
				k.examinedKeys.Store(rel.Topic, examinedKeys{rel, keys})
			}
		})
	}
	need.Marks = marks
	return need
}

// examinedKeys are keys for which a definition of a table has been found to need no other key_format.
type examinedKeys struct {
	table *catalog.Relation
	keys  ingest.KeyEvidence
}

// hasSettled reports whether a relation has the key_format that some keys need.
func (k *overKafka) hasSettled(rel *catalog.Relation, keys ingest.KeyEvidence) bool {
	stored, _ := k.examinedKeys.LoadAndDelete(rel.Topic)
	last, _ := stored.(examinedKeys)
	return k.Term().Database.NoteKeys(rel, keys) || last.table == rel && reflect.DeepEqual(last.keys, keys)
}

// after runs f in a goroutine, and returns a Need that makes the log ask again when f has returned.
func after(f func()) log.Need {
	done := make(chan struct{})
	go func() {
		defer close(done)
		f()
	}()
	return log.Need{Ready: done}
}

// markKeys returns facts about how the Kafka keys of a table's records relate to its rows. They decide later whether compaction is harmless.
// keys may make the table settle on a key_format first.
func (k *overKafka) markKeys(rel *catalog.Relation, batches []log.PartitionBatch) (marks log.Marks, keys ingest.KeyEvidence) {
	if rel.Kind != catalog.Table {
		return nil, keys
	}
	if k.keyCodec == nil || k.keyCodec.Relation != rel {
		var err error
		if k.keyCodec, err = ingest.New(rel, nil, k.Schemas); err != nil {
			return nil, keys // its records are rejected
		}
	}
	t, _ := k.Log.TopicByID(rel.Topic)
	marks = log.Marks{}
	for _, b := range batches {
		k.keyCodec.MarkKeys(marks, b, t.Partitions)
		keys.Add(k.keyCodec.KeyEvidence())
	}
	return marks, keys
}

// unknownSchemas returns the ids that records name, and that a registry may have although the log does not.
func (k *overKafka) unknownSchemas(ctx context.Context, rel *catalog.Relation, p external.Produced) []int32 {
	readsKeys := rel.Kind != catalog.Stream || ingest.MetadataOf(rel).HasKey()
	if format := rel.Options["format"]; k.remote == nil && !readsKeys && format != "avro" && format != "protobuf" {
		return nil
	}
	ids, keys := ingest.SchemaIDs(p.Batches)
	if readsKeys && mapping.RecognizesKeys(rel.Options[mapping.KeyFormat]) {
		ids = append(ids, keys...)
	}
	return slices.DeleteFunc(ids, func(id int32) bool {
		_, known, _ := k.Schemas.Writer(ctx, id, log.Position{})
		return known || k.remote != nil && k.remote.Lacked(id, p.Fetched)
	})
}

// mayAdoptSchemas reports whether the cluster may have the topic of a registry that the server can read.
func (k *overKafka) mayAdoptSchemas(ctx context.Context) bool {
	there, err := k.external.Describe(ctx, log.SchemasTopic)
	return there.Partitions > 0 || err != nil && !errs.Is(err, errs.Denied)
}

// fetchSchemas copies schemas from --registry, or else reads the topic of a registry in the cluster to its end.
func (k *overKafka) fetchSchemas(ctx context.Context, ids []int32) error {
	if !k.Term().Leads {
		return nil // A follower finds the schemas in the log, where the writer has put them.
	}
	if k.remote != nil {
		return k.remote.Copy(ctx, ids)
	}
	shared := k.shared
	t, followed := shared.Topic(log.SchemasTopic)
	if !followed {
		there, err := shared.Describe(ctx, log.SchemasTopic)
		if err != nil || there.Partitions == 0 {
			return err
		}
		if t, err = k.Term().Database.CreateTopic(ctx, log.SchemasTopic, there.Partitions, schemas.TopicConfig); err != nil {
			if t, followed = shared.Topic(log.SchemasTopic); !followed {
				return err
			}
		}
	}
	return shared.CatchUp(ctx, t.ID)
}

// beforeRanges is needs for a sharded topic, whose records get Positions without being read by the writer. The writer cannot see which
// schemas they name, so it reads all that are registered by now.
func (k *overKafka) beforeRanges(ctx context.Context, topic log.TopicID, defined log.Position) error {
	for log.Recovering(k.Recovered) != nil || !k.admits() {
		if !clock.Sleep(ctx, admitPause) {
			return ctx.Err()
		}
	}
	if err := k.Runner.WaitApplied(ctx, defined); err != nil {
		return err
	}
	if rel, ok := k.Catalog.Current().ByTopic(topic); !ok || cmp.Or(rel.Options["format"], "json") == "json" {
		return nil
	}
	if _, followed := k.Log.Topic(log.SchemasTopic); !followed && !k.mayAdoptSchemas(ctx) {
		return nil
	}
	return k.fetchSchemas(ctx, nil)
}
