package bind

import (
	"slices"
	"strings"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// secrecy says whether a value is encrypted. The greater one wins.
type secrecy uint8

const (
	plainValue secrecy = iota
	maybeEncrypted
	encrypted
)

// provenance says whether a value of a plan is encrypted, and how to check that at run time if the binder cannot know.
type provenance struct {
	// compute is called only when the value is compared, because it may have to bind a definition. known keeps its result.
	compute func() secrecy
	known   *secrecy
	// wrap, unless nil, puts expr.NotEncrypted around the stored bytes from which the value is computed.
	wrap func()
}

// lineage is the origin of a value; nil is that of a plainValue.
type lineage = *provenance

func (o *provenance) secrecy() secrecy {
	if o == nil {
		return plainValue
	}
	if o.known == nil {
		o.known = new(o.compute())
	}
	return *o.known
}

// guard calls wrap once.
func (o *provenance) guard() {
	if o != nil && o.wrap != nil {
		wrap := o.wrap
		o.wrap = nil
		wrap()
	}
}

func lazily(compute func() secrecy) lineage { return &provenance{compute: compute} }
func fixedLineage(s secrecy) lineage        { return &provenance{known: &s} }

// anyOf returns the lineage of a value that may be, or may contain, any of the listed values.
func anyOf(list ...lineage) lineage {
	if list = slices.DeleteFunc(slices.Clone(list), func(o lineage) bool { return o == nil }); len(list) == 0 {
		return nil
	}
	return &provenance{
		compute: func() (s secrecy) {
			for _, o := range list {
				s = max(s, o.secrecy())
			}
			return s
		},
		wrap: func() {
			for _, o := range list {
				o.guard()
			}
		},
	}
}

// guard puts expr.NotEncrypted around an expression of type bytea.
func (c *cipherCheck) guard(e *expr.Expr) {
	if call, ok := (*e).(*expr.Call); (*e).Type().OID == row.Bytea && (!ok || call.Func != expr.NotEncrypted) {
		*e, c.guarded = &expr.Call{Func: expr.NotEncrypted, Args: []expr.Expr{*e}, Typ: (*e).Type()}, true
	}
}

// converted returns the lineage of a value into which an expression goes in another form. The result does not show whether it is
// encrypted, so the expression is checked if the result is compared.
func (c *cipherCheck) converted(e *expr.Expr, in inputRows) lineage {
	from := c.expr(*e, in)
	if from == nil {
		return nil
	}
	return &provenance{compute: from.secrecy, wrap: func() {
		from.guard()
		if from.secrecy() == maybeEncrypted {
			c.guard(e)
		}
	}}
}

func (c *cipherCheck) allConverted(list []expr.Expr, in inputRows) lineage {
	out := make([]lineage, len(list))
	for i := range list {
		out[i] = c.converted(&list[i], in)
	}
	return anyOf(out...)
}

// carried returns a lineage if a value of the type can contain an encrypted one in some form.
func carried(o lineage, t row.Type) lineage {
	for _, oid := range []row.OID{row.Bytea, row.Record, row.Text, row.VarChar, row.BPChar, row.JSON, row.JSONB} {
		if t.OID == oid || row.ElementOf(t.OID) == oid {
			return o
		}
	}
	return nil
}

var (
	// comparers are the functions and operators that compare their arguments.
	comparers = strings.Fields(`= <> < <= > >= ~~ !~~ ~~* !~~* ~ !~ ~* !~* ^@ @> <@ && min max mode starts_with regexp_like
		array_position array_positions array_remove array_replace`)
	// unfollowed are the functions that ask for the bytes on purpose, and those that take a part of JSON, which may be another member.
	unfollowed = strings.Fields(`encode md5 sha224 sha256 sha384 sha512 digest hmac pg_typeof json_typeof jsonb_typeof -> ->> #> #>>
		json_extract_path json_extract_path_text jsonb_extract_path jsonb_extract_path_text
		json_each json_each_text jsonb_each jsonb_each_text json_object_keys jsonb_object_keys`)
)

// call checks the arguments of a function and returns the lineage of its result.
func (c *cipherCheck) call(f *expr.Func, args []expr.Expr, result row.Type, in inputRows) lineage {
	switch {
	case f == nil:
		return nil
	case slices.Contains(comparers, f.Name):
		return carried(anyOf(c.operands(args, in, "compare")...), result)
	case f.Encrypted && result.OID == row.Bytea:
		c.exprs(args, in)
		return fixedLineage(encrypted)
	case f.Encrypted || slices.Contains(unfollowed, f.Name):
		c.exprs(args, in)
		return nil
	case f == expr.NotEncrypted || result.OID == row.Bytea && f.Ret != row.Bytea: // it returns an argument as it is
		return anyOf(c.exprs(args, in)...)
	}
	return carried(c.allConverted(args, in), result)
}

// guardComparisons makes the plan of a materialized view fail on an encrypted value that it compares, and reports whether it has changed
// the plan. The result does not depend on constraints, since the view's state belongs to one plan.
func (a *analyzer) guardComparisons(query plan.Node) bool {
	c := &cipherCheck{a: a, guards: true, stored: true, byValue: true, bindings: map[*plan.Binding][]lineage{}}
	c.node(query, nil)
	return c.guarded
}

// GuardOrder is guardComparisons for the views of earlier releases, whose plans check only the values that they sort by.
func GuardOrder(query plan.Node) {
	c := &cipherCheck{a: &analyzer{}, guards: true, byValue: true, orderOnly: true, bindings: map[*plan.Binding][]lineage{}}
	c.node(query, nil)
}
