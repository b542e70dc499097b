package node

import (
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/sql/schemachange"
	"github.com/miracledb/miracledb/sql/write"
	"github.com/miracledb/miracledb/views/catalog"
)

// The runner (package runner) applies the log to the stores and maintains the views. It knows no SQL text, so this file gives it, beside
// the stores and the settings, the functions that compile definitions.

func (n *Node) runnerOptions() runner.Options {
	markTime := n.markTime
	if n.traits.FailsOver {
		markTime = nil // a leader's runner appends through its term's log instead: see leadViews
	}
	resumed := n.Publisher.Cuts()
	resumed[0] = n.slots.Cuts()
	return runner.Options{
		// The log and the stores.
		FS:       n.dir.FS,
		Dir:      n.dir.Join("circuits"),
		Log:      n.Log,
		Catalog:  n.Catalog,
		Tables:   n.Tables,
		Views:    n.Views,
		Columnar: n.Columnar,
		Mirrors:  n.Mirrors,
		Versions: n.Versions,
		Spill:    n.spill,
		Memory:   n.budget.Views,
		Clock:    n.config.Log.Clock,

		// How this start recovers, and which history must be kept.
		Rebuild:          n.rebuild,
		RecoveryPatience: n.recoveryPatience(),
		WithoutViews:     n.config.WithoutViews,
		ResumePositions:  resumed,
		Window:           n.config.History,
		Holders:          &n.holders,

		// The node's place in a cluster.
		Replicated: n.traits.SharedTicks,
		Frozen:     n.traits.Frozen,
		Shard:      n.dir.Meta.Shard,
		Split:      n.dir.Meta.Split,

		AskMembers: n.askMembers,

		// What the runner asks of the node, and reports to it.
		Codec:    n.codec,
		Compile:  n.compile,
		MarkTime: markTime,
		Order:    n.submitOrders,
		Applied:  func(p log.Position) { n.term().Sequencer.Applied(p) },
		Defined:  n.onDefinitionChanged,
		Rejected: n.noteRejected,
		Cascaded: n.cascaded.add,
		Broken:   n.onViewStopped,
		Delayed:  n.logDelay,
		Damaged:  n.disk.noteCheckpointDamage,

		// Thresholds and a hook, which tests override.
		LargeTick:          n.config.Spill.Tick,
		SlowRows:           n.config.Spill.Commit,
		ChangeMemory:       n.config.Spill.Changes,
		MaxBacklog:         n.config.Spill.Backlog,
		Sizes:              n.config.Spill.Circuit,
		EvictAlways:        n.config.Spill.State,
		CheckpointRecords:  n.config.Spill.Checkpoint,
		CheckpointInterval: n.config.Spill.CheckpointInterval,
		Pace:               n.config.Pace,
		BeforeStep:         n.config.BeforeStep,
	}
}

// codec returns a new decoder that turns the records of a table's or stream's topic into rows.
func (n *Node) codec(rel *catalog.Relation) (*ingest.Codec, error) {
	rules, err := write.Rules(rel)
	if err != nil {
		return nil, err
	}
	return ingest.New(rel, rules, n.Schemas)
}

// compile compiles a view against the catalog as it was when the view was made.
func (n *Node) compile(rel *catalog.Relation, snap *catalog.Snapshot, query ivm.Query) (*ivm.Program, error) {
	return schemachange.CompileStored(rel, snap, query)
}

func (n *Node) logDelay(err error) {
	n.slog.Warn("the views are waiting for system resources, and will retry", "error", err)
}
