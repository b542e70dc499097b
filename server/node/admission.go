package node

import (
	"context"
	"fmt"

	httpapi "github.com/miracledb/miracledb/connectors/http"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/schemas"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/sql/session"
	"github.com/miracledb/miracledb/views/catalog"
)

// An admission hook is a function that the log calls before it appends a Kafka producer's batch, and that may delay or refuse the batch.
// This file sets the hooks that take batches through the sequencer (package txn), which orders them among SQL's commits, and through the
// schema registry. The hooks outlive a change of the leader, so each call looks up the sequencer of the current term.

// setTxnHook makes the commits of Kafka transactions pass the sequencer.
func (n *Node) setTxnHook() {
	table := func(id log.TopicID) *catalog.Relation {
		rel, _ := n.Catalog.Current().ByTopic(id)
		return rel
	}
	n.Log.AdmitTxns(func(ctx context.Context, batches []log.PartitionBatch, submit func() (*log.Ticket, error)) (*log.Ticket, error) {
		return n.term().Sequencer.AdmitTxn(table)(ctx, batches, submit)
	})
}

// onDefinitionChanged is runner.Options.Defined. It keeps the admission hook of a relation's topic in line with the definition: batches
// for a table, a keyed stream, or a stream with on_fault = 'refuse' or a trigger pass the sequencer, which orders them among SQL's commits,
// and batches for a topic that validates schemas pass the schema registry.
func (n *Node) onDefinitionChanged(before, after *catalog.Relation) {
	if after == nil {
		n.disk.removeBallast() // The session of a DROP does this only on the node that writes.
		if _, owned := n.Catalog.Current().ByTopic(before.Topic); !owned && !before.Topic.IsZero() {
			n.Log.Admit(before.Topic, nil)
			if t := n.term(); t != nil { // A replay at the start may precede the first term.
				t.Database.Forget(before)
			}
		}
		return
	}
	n.parts.RelationDefined(before, after)
	ordered := after.AsTable().Kind == catalog.Table || after.Options["on_fault"] == "refuse" || after.GuardingTrigger(catalog.OnInsert, false) != nil
	n.setHook(after, ordered)
}

// orderStream makes the batches of a stream's topic pass the sequencer, which orders them among SQL's commits, until the stream's next
// definition. It then appends an event and waits for it, so that all batches which were appended without the hook are durable.
func (n *Node) orderStream(ctx context.Context, stream *catalog.Relation) error {
	n.setHook(stream, true)
	barrier, err := n.term().Database.MarkTime(ctx, "tick")
	if err != nil {
		return err
	}
	return barrier.Wait(ctx)
}

// keySettler returns txn.Options.SettleKeys. Over a Kafka cluster the hooks run inside the log's writer, which cannot wait for a commit, so
// that mode settles the keys before it lets the writer take such records.
func (n *Node) keySettler(t *term) func(context.Context, *catalog.Relation, ingest.KeyEvidence) (bool, error) {
	if n.traits.ExternalLog {
		return nil
	}
	return func(ctx context.Context, table *catalog.Relation, e ingest.KeyEvidence) (bool, error) {
		return t.Database.SettleKeys(ctx, table, e)
	}
}

// setHook sets the admission hook of a relation's topic. With ordered, produced batches pass the sequencer.
func (n *Node) setHook(rel *catalog.Relation, ordered bool) {
	var hook log.AdmissionHook
	if ordered {
		id := rel.ID
		current := func() *catalog.Relation {
			rel, _ := n.Catalog.Current().ByID(id)
			return rel
		}
		hook = func(ctx context.Context, a log.Append, submit func(log.Append) (*log.Ticket, error)) (*log.Ticket, error) {
			return n.term().Sequencer.Admit(current)(ctx, a, submit)
		}
	}
	if session.AwaitsProducers(rel) && !n.traits.ExternalLog {
		hook = n.checkingFirstRecords(rel.Topic, hook)
	}
	if t, ok := n.Log.TopicByID(rel.Topic); ok {
		if schemas.Validates(&t) {
			hook = n.Schemas.Admit(t.ID, hook)
		}
		n.Log.Admit(t.ID, hook)
	}
}

// checkingFirstRecords returns a hook that refuses the records which SQL's rows have made late, and passes the others to next. next may be nil.
func (n *Node) checkingFirstRecords(topic log.TopicID, next log.AdmissionHook) log.AdmissionHook {
	return func(ctx context.Context, a log.Append, submit func(log.Append) (*log.Ticket, error)) (*log.Ticket, error) {
		if err := n.term().Database.CheckFirstRecords(ctx, topic, a.Batches); err != nil {
			return nil, err
		}
		if next == nil {
			return submit(a)
		}
		return next(ctx, a, submit)
	}
}

// raiseTriggerAlarms names the triggers that the records of a Kafka cluster pass, because no hook can refuse those. Only stored definitions
// of an earlier release have such triggers.
func (n *Node) raiseTriggerAlarms(v httpapi.Viewer, raise func(severity, message, hint string)) {
	if !n.traits.ExternalLog {
		return
	}
	for _, rel := range n.Catalog.Current().Relations() {
		if t := rel.GuardingTrigger(catalog.OnChange, false); t != nil && rel.IsTableOrStream() && v.Sees(rel) {
			raise("error", fmt.Sprintf("trigger %q on %q does not run for the records of Kafka producers", t.Name, rel.Name),
				fmt.Sprintf("Give the table the option %s = '%s' to accept that, or drop the trigger.", catalog.TriggersOption, catalog.SQLOnly))
		}
	}
}
