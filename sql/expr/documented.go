package expr

import (
	"slices"
	"strings"

	"github.com/miracledb/miracledb/internal/row"
)

// Documentation is a function as lists for people show it, with all its overloads.
type Documentation struct {
	Name string
	Kind string // function, aggregate, window, set
	// Signatures are "name(argument types) result type", with PostgreSQL's names of types.
	Signatures []string
	// Own functions are not PostgreSQL's.
	Own bool
	// Extension marks those own functions that PostgreSQL has in an extension.
	Extension bool
	// Feature is the optional package that the function comes from; "": none.
	Feature string
}

var kindNames = map[FuncKind]string{ScalarFunc: "function", AggregateFunc: "aggregate", WindowFunc: "window", SetFunc: "set"}

// Documented lists all functions except operators, sorted by name.
func Documented() []Documentation {
	var out []Documentation
	at := map[string]int{}
	for _, f := range functions {
		if f.IsOperator() {
			continue
		}
		i, known := at[f.Name]
		if !known {
			i = len(out)
			at[f.Name] = i
			out = append(out, Documentation{Name: f.Name, Kind: kindNames[f.Kind], Own: f.OID >= firstOwnOID, Feature: featureFunctions[f.Name],
				Extension: inExtension(f.Name)})
		}
		out[i].Signatures = append(out[i].Signatures, f.signature())
	}
	for i := range out {
		slices.Sort(out[i].Signatures)
	}
	slices.SortFunc(out, func(a, b Documentation) int { return strings.Compare(a.Name, b.Name) })
	return out
}

func (f *Func) signature() string {
	args := make([]string, 0, len(f.Args)+1)
	for _, a := range f.Args {
		args = append(args, row.T(a).String())
	}
	if f.Variadic != 0 {
		args = append(args, "VARIADIC "+row.T(f.Variadic).String())
	}
	result := row.T(f.Ret).String()
	switch {
	case len(f.SetColumns) > 0 && f.Kind == SetFunc:
		columns := make([]string, len(f.SetColumns))
		for i, c := range f.SetColumns {
			columns[i] = c.Name + " " + c.Type.String()
		}
		result = "TABLE (" + strings.Join(columns, ", ") + ")"
	case f.Kind == SetFunc:
		result = "SETOF " + result
	}
	return f.Name + "(" + strings.Join(args, ", ") + ") → " + result
}

// Keywords are SQL's words, as pg_get_keywords lists them.
func Keywords() []string {
	out := make([]string, len(keywords))
	for i, k := range keywords {
		out[i] = k[0].Str()
	}
	return out
}

func inExtension(name string) bool {
	return slices.ContainsFunc(slices.Concat(extensionFuncs, cipherFuncs), func(d def) bool { return strings.HasPrefix(d.sig, name+"(") })
}
