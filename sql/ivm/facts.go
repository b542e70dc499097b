package ivm

import (
	"github.com/miracledb/miracledb/sql/optimize"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file answers questions about a plan without compiling it into a circuit.

// KeyOf returns the columns of an optimized plan that form a unique key, as Program.Key does, or nil if no key is known. The plan may have
// parameters.
func KeyOf(node plan.Node) []int {
	return newDeriver(Options{Semantics: catalog.StreamSemantics}).propertiesOf(optimize.Decorrelate(node)).key()
}

// Describe returns a text of a plan that includes all its relations, expressions and constants.
func Describe(node plan.Node) string { return describeNode(node) }

// CallsNow reports whether the rows of a plan depend on the current time.
func CallsNow(node plan.Node) bool { return callsNow(node) }
