package plan

import "github.com/miracledb/miracledb/views/catalog"

// WaitPolicy says what happens at a row that another transaction has locked.
type WaitPolicy uint8

// The policies.
const (
	Wait WaitPolicy = iota
	SkipLocked
	NoWait
)

// Leaf is one entry of a query's FROM, with the positions of its columns in the query's rows. For a cursor without locks it has only the key's
// columns.
type Leaf struct {
	At, Width int
	// Relation is the table that the entry is, nil for a subquery and the like.
	Relation *catalog.Relation
	Alias    string
	Lock     LockStrength
	Wait     WaitPolicy
}

// LockRows locks, for each row of its input, the rows of tables that it was made of. It is placed above order and conditions and below the
// limit, so that no other row is locked. A row that has changed before its lock was granted is recomputed: Again computes the input's columns
// from one row of each leaf, and returns no row if the conditions fail (PostgreSQL 13.2.1).
type LockRows struct {
	Input  Node
	Leaves []*Leaf
	Again  Node
}

// Given stands for a leaf in LockRows.Again. It returns the one row of that leaf from which the result is recomputed.
type Given struct {
	Output
	Leaf *Leaf
}

// LockOf is the strongest row lock that a plan takes, its subqueries left out.
func LockOf(n Node) LockStrength {
	strongest := NoLock
	Walk(n, func(n Node) bool {
		switch n := n.(type) {
		case *Scan:
			strongest = max(strongest, n.Lock)
		case *LockRows:
			for _, l := range n.Leaves {
				strongest = max(strongest, l.Lock)
			}
		}
		return true
	})
	return strongest
}
