package ivm

import (
	"fmt"
	"maps"
	"strings"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// An operator's label names types and functions as a user would, and two of those may share a name. Labels are in the hashes of stored
// checkpoints, so they cannot say more. Whatever shares a computation between two expressions therefore compares their identities instead.

// identify returns a text that two expressions have in common only if they compute the same.
func identify(list ...expr.Expr) string {
	var b strings.Builder
	b.WriteString(describeAll(list))
	for _, e := range list {
		if e != nil {
			expr.Walk(e, func(e expr.Expr) bool {
				b.WriteString(unprinted(e))
				return true
			})
		}
	}
	return b.String()
}

// routineMark is in the identity of each expression that calls a user's routine.
const routineMark = " routine "

// unprinted returns what describe leaves out of an expression, apart from its children.
func unprinted(e expr.Expr) string {
	text := " " + identifyType(e.Type())
	switch e := e.(type) {
	case *expr.Call:
		if r := e.Func.Routine; r != nil {
			text += fmt.Sprintf("%s%d %q", routineMark, e.Func.OID, r.Collation)
		}
	case *expr.IsNull:
		text += fmt.Sprint(" fields ", e.Fields)
	}
	return text
}

func identifyType(t row.Type) string {
	text := fmt.Sprint(t.CatalogOID())
	fields, _ := t.Fields()
	for _, f := range fields {
		text += fmt.Sprintf("(%q %q %s %d)", f.Name, f.Collation, identifyType(f.Type), f.Type.Mod)
	}
	return text
}

// meanings has the identity of each expression of a plan, by the text that stands for it in labels.
type meanings map[string]map[string]bool

func meaningsOf(node plan.Node) meanings {
	m := meanings{}
	plan.WalkAll(node, func(e expr.Expr, _ int) {
		switch e.(type) {
		case *expr.Cast, *expr.Const, *expr.Call: // The types of all other expressions follow from these, and from the relations.
			label := describe(e)
			if m[label] == nil {
				m[label] = map[string]bool{}
			}
			m[label][unprinted(e)] = true
		}
	})
	return m
}

// agree reports whether the labels that two plans have in common mean the same in both.
func (m meanings) agree(other meanings) bool {
	for label, ours := range m {
		if theirs, ok := other[label]; ok && (len(ours) > 1 || !maps.Equal(ours, theirs)) {
			return false
		}
	}
	return true
}
