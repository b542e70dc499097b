package catalog

import (
	"slices"
	"strings"

	"github.com/miracledb/miracledb/log"
)

// RowID is the name of the hidden key column of a table without a primary key.
const RowID = "_rowid"

// SystemColumnNames are the names of PostgreSQL's system columns.
var SystemColumnNames = []string{"tableoid", "cmax", "xmax", "cmin", "xmin", "ctid"}

// ReservedColumn reports whether no table may have a column of this name.
func ReservedColumn(name string) bool {
	return slices.Contains(SystemColumnNames, name) || strings.HasPrefix(name, RowID)
}

// Keys of Relation.Options.
const (
	// KeepTopic says whether the topic of a table or stream outlives it. By default it does, unless the relation has created it.
	KeepTopic = "keep_topic"
	// CheckOption is a view's WITH CHECK OPTION: "local" or "cascaded".
	CheckOption = "check_option"
)

// The commands of policies, as in pg_policy.polcmd.
const (
	PolicySelect = "r"
	PolicyInsert = "a"
	PolicyUpdate = "w"
	PolicyDelete = "d"
	PolicyAll    = "*"
)

// Word returns the noun that messages use for a relation of this kind. Streams and topics are called tables.
func (k Kind) Word() string {
	switch k {
	case View, MaterializedView, Sequence:
		return string(k)
	}
	return "table"
}

// ColumnIndex returns the index of a column that is not dropped, or -1.
func (r *Relation) ColumnIndex(name string) int {
	return slices.IndexFunc(r.Columns, func(c Column) bool { return c.Name == name && !c.Dropped })
}

// HasHiddenKey reports whether the relation's key is its RowID, which is not a constraint.
func (r *Relation) HasHiddenKey() bool { return len(r.Key) == 1 && r.Columns[r.Key[0]].Hidden }

// WhatHasChanges explains HasChanges to users.
const WhatHasChanges = "Only permanent tables, streams and materialized views have changes."

// HasChanges reports whether the relation's changes can be followed.
func (r *Relation) HasChanges() bool {
	return (r.IsTableOrStream() || r.Kind == MaterializedView) && !r.Temporary()
}

// SameColumns reports whether two keys have the same columns, in any order.
func SameColumns(a, b []int) bool {
	return len(a) == len(b) && !slices.ContainsFunc(a, func(c int) bool { return !slices.Contains(b, c) })
}

// OwnDatabase returns the database in which the snapshot resolves names.
func (s *Snapshot) OwnDatabase() *Database {
	id := s.Within()
	if id == 0 {
		id = DatabaseID
	}
	d, _ := s.DatabaseByID(id)
	return d
}

// TimeTopic carries time into the log. It has an event for each start of the server, and an event whenever the passing of time alone
// changes a view.
const TimeTopic = log.TimeTopic

// WaitKey is the key of an event in TimeTopic which says that, since the previous append, the server has accepted no records or has kept a
// producer waiting. The event of a start implies the same.
const WaitKey = "wait"

// RestorePointKey is the key prefix of an event in TimeTopic that is a restore point. The restore point's name follows it.
const RestorePointKey = "restore point "
