package nodetest

import (
	"testing"

	"github.com/jackc/pgx/v5"
)

// Analysis is the result of EXPLAIN (ANALYZE, FORMAT JSON).
type Analysis struct {
	Plan      PlanNode
	Executor  string
	Fallbacks []string
	// RowsRead are the rows that all scans have read.
	RowsRead int64 `json:"Rows Read"`
}

// PlanNode is one node of an Analysis.
type PlanNode struct {
	Type          string `json:"Node Type"`
	Relation      string `json:"Relation Name"`
	Index         string `json:"Index Name"`
	Executor      string
	Estimate      int64 `json:"Plan Rows"`
	Rows          int64 `json:"Actual Rows"`
	Loops         int64 `json:"Actual Loops"`
	Removed       int64 `json:"Rows Removed by Filter"`
	RemovedByJoin int64 `json:"Rows Removed by Join Filter"`
	Read          int64 `json:"Rows Read"`
	Plans         []PlanNode
}

// Analyze runs a statement under EXPLAIN (ANALYZE, FORMAT JSON).
func Analyze(t testing.TB, c *pgx.Conn, statement string, args ...any) Analysis {
	t.Helper()
	var list []Analysis
	if err := c.QueryRow(t.Context(), "EXPLAIN (ANALYZE, FORMAT JSON) "+statement, args...).Scan(&list); err != nil || len(list) != 1 {
		t.Fatalf("%s: %d plans, %v", statement, len(list), err)
	}
	return list[0]
}

// Scans returns the nodes that read a relation, from left to right.
func (n PlanNode) Scans() (list []PlanNode) {
	if n.Relation != "" && n.Type != "ModifyTable" {
		list = append(list, n)
	}
	for _, in := range n.Plans {
		list = append(list, in.Scans()...)
	}
	return list
}
