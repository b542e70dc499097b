package dist

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"sync"

	"github.com/zeebo/xxh3"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/varint"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file encodes a Task for the Arrow Flight ticket that a worker is sent.
// A task is written field by field, as reflection finds them, so a new field of an operator travels without a change here. Only
// nodes whose programs have the same fields and functions can read it: see dialect.

// variants are the types that an interface in a plan may have.
var variants = typesOf(
	&plan.Scan{}, &plan.Values{}, &plan.Function{}, &plan.ProjectSet{}, &plan.Filter{}, &plan.Project{}, &plan.Join{}, &plan.Aggregate{}, &plan.Window{},
	&plan.Sort{}, &plan.Limit{}, &plan.Distinct{}, &plan.SetOperation{}, &plan.Secured{}, &plan.GapFill{},
	&expr.Column{}, &expr.Const{}, &expr.Param{}, &expr.Call{}, &expr.Cast{}, &expr.And{}, &expr.Or{}, &expr.Not{}, &expr.IsNull{}, &expr.BoolTest{},
	&expr.Distinct{}, &expr.Case{}, &expr.Coalesce{}, &expr.MinMax{}, &expr.NullIf{}, &expr.AnyAll{}, &expr.Array{}, &expr.Record{}, &expr.Field{},
	&expr.Subscript{}, &expr.Subquery{})

func typesOf(values ...any) (types []reflect.Type) {
	for _, v := range values {
		types = append(types, reflect.TypeOf(v).Elem())
	}
	return types
}

// dialect is a hash of all that the two ends must agree on.
var dialect = sync.OnceValue(func() uint64 {
	h := xxh3.New()
	var describe func(reflect.Type)
	describe = func(t reflect.Type) {
		fmt.Fprint(h, t, t.Kind())
		switch {
		case t.Kind() == reflect.Slice:
			describe(t.Elem())
		case t.Kind() == reflect.Struct && t != reflect.TypeFor[row.Type]() && t != reflect.TypeFor[row.Value]():
			for field := range t.Fields() {
				fmt.Fprint(h, field.Name)
				describe(field.Type)
			}
		}
	}
	for _, t := range append(typesOf(&Task{}), variants...) {
		describe(t)
	}
	for _, f := range expr.Functions() {
		fmt.Fprint(h, f.Name, f.Args, f.Ret, slices.Index(expr.Overloads(f.Name), f))
	}
	return h.Sum64()
})

type encoder struct {
	b   []byte
	err error
}

func encodeTask(t *Task) ([]byte, error) {
	var e encoder
	e.value(reflect.ValueOf(*t))
	return e.b, e.err
}

func (e *encoder) number(n int64) { e.b = binary.AppendVarint(e.b, n) }

func (e *encoder) text(s string) {
	e.number(int64(len(s)))
	e.b = append(e.b, s...)
}

// leaf writes what is not written field by field, and reports whether v is such a value.
func (e *encoder) leaf(v any) bool {
	switch v := v.(type) {
	case row.Value:
		e.text(string(row.EncodeRow(nil, row.Row{v})))
	case row.Type:
		e.number(int64(v.OID))
		e.number(int64(v.Mod))
		if v.HoldsRecords() {
			fields, _ := v.MarshalJSON() // names and numbers
			e.text(string(fields))
		}
	case *catalog.Relation:
		e.number(int64(v.ID))
		e.number(int64(v.Version))
	case *expr.Func:
		if v == nil {
			e.text("")
			break
		}
		e.text(v.Name)
		e.number(int64(slices.Index(expr.Overloads(v.Name), v)))
	case map[int]*plan.Partial: // Only the binder reads these, so they are not sent.
	default:
		return false
	}
	return true
}

func (e *encoder) value(v reflect.Value) {
	switch kind := v.Kind(); {
	case v.CanInt():
		e.number(v.Int())
	case v.CanUint():
		e.number(int64(v.Uint()))
	case kind == reflect.Bool && v.Bool():
		e.number(1)
	case kind == reflect.Bool, (kind == reflect.Slice || kind == reflect.Interface) && v.IsNil():
		e.number(0)
	case kind == reflect.String:
		e.text(v.String())
	case kind == reflect.Slice:
		e.number(int64(v.Len()) + 1) // 0 is nil
		for i := range v.Len() {
			e.value(v.Index(i))
		}
	case kind == reflect.Interface && slices.Contains(variants, v.Elem().Type().Elem()):
		e.number(int64(slices.Index(variants, v.Elem().Type().Elem())) + 1)
		e.value(v.Elem().Elem())
	case kind != reflect.Interface && e.leaf(v.Interface()):
	case kind == reflect.Struct:
		for i := range v.NumField() {
			e.value(v.Field(i))
		}
	default:
		e.err = errs.New(errs.Internal, "a %T cannot be sent to a worker", v.Interface())
	}
}

// decoder panics on damaged bytes; decodeTask recovers.
type decoder struct {
	varint.Decoder
	// catalogs are searched in order for a definition.
	catalogs []*catalog.Snapshot
	err      error
}

func decodeTask(b []byte, catalogs ...*catalog.Snapshot) (t *Task, err error) {
	d, t := decoder{Decoder: varint.NewDecoder(b), catalogs: catalogs}, &Task{}
	err = errs.Guard(func() error {
		d.value(reflect.ValueOf(t).Elem())
		return cmp.Or(d.Err(), d.err)
	})
	return t, err
}

func (d *decoder) bytes() []byte { return d.Take(int(d.Int())) }

func (d *decoder) leaf(into any) bool {
	var err error
	switch into := into.(type) {
	case *row.Value:
		var r row.Row
		if r, _, err = row.DecodeRow(d.bytes(), nil, nil); err == nil {
			*into = r[0]
		}
	case *row.Type:
		*into = (row.Type{OID: row.OID(d.Int()), Mod: int32(d.Int())})
		if into.HoldsRecords() {
			err = json.Unmarshal(d.bytes(), into)
		}
		*into = d.catalogs[0].Enums().Bind(*into)
	case **catalog.Relation:
		*into, err = d.relation(delta.RelationID(d.Int()), uint64(d.Int()))
	case **expr.Func:
		if name := string(d.bytes()); name != "" {
			*into = expr.Overloads(name)[d.Int()]
		}
	case *map[int]*plan.Partial:
	default:
		return false
	}
	if d.err == nil {
		d.err = err
	}
	return true
}

func (d *decoder) relation(id delta.RelationID, version uint64) (*catalog.Relation, error) {
	for _, snap := range d.catalogs {
		if rel, ok := snap.ByID(id); ok && rel.Version == version {
			return rel, nil
		}
	}
	return nil, errRetry("a relation of the query was changed after the transaction took its snapshot")
}

func (d *decoder) value(v reflect.Value) {
	switch kind := v.Kind(); {
	case v.CanInt():
		v.SetInt(d.Int())
	case v.CanUint():
		v.SetUint(uint64(d.Int()))
	case kind == reflect.Bool:
		v.SetBool(d.Int() != 0)
	case kind == reflect.String:
		v.SetString(string(d.bytes()))
	case kind == reflect.Slice:
		n := int(d.Int()) - 1
		if n > len(d.Rest()) {
			panic("a list of the ticket is longer than the ticket")
		}
		if n >= 0 {
			v.Set(reflect.MakeSlice(v.Type(), n, n))
		}
		for i := range n {
			d.value(v.Index(i))
		}
	case kind == reflect.Interface:
		if i := d.Int(); i > 0 {
			variant := reflect.New(variants[i-1])
			d.value(variant.Elem())
			v.Set(variant)
		}
	case !d.leaf(v.Addr().Interface()):
		for i := range v.NumField() {
			d.value(v.Field(i))
		}
	}
}
