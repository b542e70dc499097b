package bind

import (
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// lockingXID is the xmax of a row that an upsert has updated: the first ordinary transaction id. Programs only compare it with 0.
const lockingXID = 3

// systemColumn is a system column of an item (PostgreSQL 5.5), nil when the name is none or the item has none. psql and pg_dump join catalogs by
// tableoid; editors change rows WHERE ctid = ...; ORMs compare xmin to see whether somebody else wrote.
func (a *analyzer) systemColumn(it *item, name string, depth int, loc int32) expr.Expr {
	r := it.relation
	if r == nil || r.Kind == catalog.View {
		return nil
	}
	number := func(n int64, t row.OID) expr.Expr { return &expr.Const{Value: row.NewInt(n), Typ: row.T(t)} }
	switch name {
	case "tableoid":
		return a.ifPresent(it, depth, loc, number(int64(r.OID()), row.Oid))
	case "xmax":
		if it.updated != nil {
			return &expr.Case{Whens: []expr.When{{Cond: plan.Raise(it.updated, depth), Then: number(lockingXID, row.XID)}}, Else: number(0, row.XID), Typ: row.T(row.XID)}
		}
		return number(0, row.XID)
	case "cmin", "cmax":
		return number(0, row.CID)
	}
	// Rows store neither ctid nor xmin. ctid is computed from the key, or from all columns if there is no key, and xmin from both.
	var args []expr.Expr
	add := func(i int) { args = append(args, a.reference(&it.columns[i], depth, loc)) }
	for _, i := range r.Key {
		add(i)
	}
	call := &expr.Call{Func: expr.RowPlace(), Typ: row.T(row.TID)}
	switch {
	case name == "xmin":
		call = &expr.Call{Func: expr.RowVersion(), Typ: row.T(row.XID)}
	case name != "ctid":
		return nil
	}
	if name == "xmin" || len(r.Key) == 0 {
		for i := range it.columns {
			add(i)
		}
	}
	call.Args = args
	return call
}
