package session

import (
	"context"
	"slices"
	"strings"

	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views/catalog"
)

// With miracledb.read = latest, the default, a statement sees every write that was acknowledged before it began. That takes up to three waits:
//  1. A member of a cluster asks the leader, which asks a majority, where the log ends, and waits until it has that much (confirm).
//  2. Over a Kafka cluster, the node reads the statement's topics to their ends, because producers write there directly (catchup.go).
//  3. Package route waits until the stores have what the log has for the statement's relations.

// footprint is what a statement reads, as far as its plan tells.
type footprint struct {
	relations []*catalog.Relation
	// isOpen says that a function may read further relations.
	isOpen bool
	// isLocal says that no write of another node can change the statement's outcome, or that its own commit would fail after such a write.
	isLocal bool
}

// nodeFunctions are not immutable, but depend only on the session and the node. Load balancers and monitors call them, and need an answer
// most when the cluster has no leader.
var nodeFunctions = []string{"now", "clock_timestamp", "version", "current_setting", "set_config", "current_database", "current_user", "pg_backend_pid",
	"pg_is_in_recovery", "pg_current_wal_lsn", "pg_last_wal_receive_lsn", "pg_last_wal_replay_lsn", "pg_last_xact_replay_timestamp",
	"pg_postmaster_start_time", "pg_cancel_backend", "pg_terminate_backend"}

// describesNode reports whether a relation shows the activity or the settings of this node.
func describesNode(rel *catalog.Relation) bool {
	return rel.Kind == catalog.System && (strings.HasPrefix(rel.Name, "pg_stat_") || rel.Name == "pg_locks" || rel.Name == "pg_settings")
}

func (p *prepared) footprint() *footprint {
	if p.shared != nil {
		return p.shared.footprint()
	}
	if p.reads.Load() == nil {
		p.reads.Store(new(footprintOf(p.plan, len(p.calls.Routines) > 0, p.calls.ExpandsView)))
	}
	return p.reads.Load()
}

func footprintOf(st plan.Statement, callsRoutines, expandsView bool) footprint {
	f, readsDatabase, setsRole := footprint{isOpen: callsRoutines}, callsRoutines, false
	if in := st.Input(); in != nil {
		plan.EachNode(in, func(n plan.Node) {
			if scan, ok := n.(*plan.Scan); ok && !describesNode(scan.Relation) {
				f.relations = append(f.relations, scan.Relation)
			}
		})
		plan.WalkAll(in, func(e expr.Expr, _ int) {
			setsRole = setsRole || maySetRole(e)
			if call, ok := e.(*expr.Call); ok && call.Func.Volat != expr.Immutable && !slices.Contains(nodeFunctions, call.Func.Name) {
				readsDatabase = true
				f.isOpen = f.isOpen || call.Func.Queries || call.Func.Set != nil || call.Func.Series != nil
			}
		})
	}
	switch st := st.(type) {
	case *plan.Select:
		f.isLocal = len(f.relations) == 0 && !readsDatabase && !plan.Modifies(st.Query)
		f.isOpen = f.isOpen || len(f.relations) == 0 && readsDatabase // The query exists for its function, which may read the log.
	case *plan.Insert:
		f.isLocal = len(f.relations) == 0 && !f.isOpen && st.Conflict == nil
	case *plan.Set:
		f.isLocal, setsRole = true, namesRole(st.Name) && !st.Default && st.Value != "none"
	default:
		f.isLocal = !st.TakesSnapshot()
		f.isOpen = f.isOpen || st.Input() == nil && len(plan.Targets(st)) == 0
	}
	f.isLocal = f.isLocal && !expandsView && !setsRole // The view may have been replaced, and the role revoked.
	return f
}

// maySetRole reports whether an expression is a call of set_config that may change the session's role.
func maySetRole(e expr.Expr) bool {
	call, ok := e.(*expr.Call)
	if !ok || call.Func.Name != "set_config" {
		return false
	}
	name, isConstant := call.Args[0].(*expr.Const)
	return !isConstant || !name.Value.IsNull() && namesRole(name.Value.Str())
}

// readsLatest reports whether a statement must see the writes that others have had acknowledged since the session's last statement.
func (s *Session) readsLatest(p *prepared) bool {
	return s.parsedSettings().Latest && !s.hasSnapshot() && s.reader.Fixed() == nil && (p == nil || !p.footprint().isLocal || s.fixesSnapshot(p))
}

// fixesSnapshot reports whether the later statements of the transaction will read the snapshot that a statement takes, whatever they read.
func (s *Session) fixesSnapshot(p *prepared) bool {
	level, _ := s.transactionMode("transaction_isolation")
	return p.plan.TakesSnapshot() && isolation(level) != txn.ReadCommitted
}

// needsConfirmation reports whether a statement must wait for confirm. p is nil if it could not be planned, perhaps for lack of a definition.
func (s *Session) needsConfirmation(p *prepared) bool {
	isRefusedAnyway := s.db.o.Standby && p != nil && !p.plan.ReadOnly()
	return s.db.o.Replication != nil && !isRefusedAnyway && s.readsLatest(p)
}

// prepareConfirmed plans a statement by calling prepare. In a cluster it then waits until this node has all acknowledged writes, and plans
// again, because those may include DDL.
func (s *Session) prepareConfirmed(ctx context.Context, prepare func() (*prepared, error)) (*prepared, error) {
	p, err := prepare()
	if !s.needsConfirmation(p) {
		return p, err
	}
	ctx, done := s.beginActivity(ctx, s.activity().Query)
	defer done()
	if err := s.db.o.Replication.Confirm(ctx); err != nil {
		return nil, s.clientError(ctx, err)
	}
	return prepare()
}
