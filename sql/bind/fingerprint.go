package bind

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// fingerprint returns a text that two queries have in common only if they do the same with the same rows. It has ids and column numbers,
// and no name that a definition can change. It is made by reflection, so a new field of a node counts unless it is left out here.
func fingerprint(query plan.Node) string {
	f := &fingerprinter{seen: map[any]int{}}
	f.write(reflect.ValueOf(query))
	return f.String()
}

type fingerprinter struct {
	strings.Builder
	// seen numbers the nodes, because a recursive query refers to itself, and a CASE shares its subject among its branches.
	seen map[any]int
}

func (f *fingerprinter) write(v reflect.Value) {
	if v.Kind() == reflect.Interface {
		v = v.Elem()
	}
	if !v.IsValid() || v.Kind() == reflect.Pointer && v.IsNil() {
		f.WriteString("nil;")
		return
	}
	if f.writeKnown(v.Interface()) {
		return
	}
	switch v.Kind() {
	case reflect.Pointer:
		if n, isSeen := f.seen[v.Interface()]; isSeen {
			fmt.Fprintf(f, "node %d;", n)
			return
		}
		f.seen[v.Interface()] = len(f.seen)
		f.write(v.Elem())
	case reflect.Struct:
		f.writeFields(v)
	case reflect.Slice:
		f.WriteByte('[')
		for _, element := range v.Seq2() {
			f.write(element)
		}
		f.WriteByte(']')
	case reflect.Func:
	default:
		fmt.Fprintf(f, "%#v;", v.Interface())
	}
}

func (f *fingerprinter) writeFields(v reflect.Value) {
	f.WriteString(v.Type().String() + "{")
	for field, value := range v.Fields() {
		if isForMessages := field.Name == "Pos" || field.Name == "Alias"; field.IsExported() && !isForMessages {
			f.write(value)
		}
	}
	f.WriteByte('}')
}

// writeKnown writes a value whose fields say too much or too little, and reports whether it was one.
func (f *fingerprinter) writeKnown(v any) bool {
	switch v := v.(type) {
	case plan.Output, []plan.Column: // The columns that matter are those that an expression reads.
	case *catalog.Relation:
		fmt.Fprintf(f, "relation %d;", v.ID)
	case *expr.Column:
		fmt.Fprintf(f, "column %d %d ", v.Depth, v.Index)
		f.writeType(v.Typ)
	case row.Type:
		f.writeType(v)
	case row.Value:
		fmt.Fprintf(f, "%x;", rows.Encode(row.Row{v}))
	case *expr.Cast:
		f.writeCast(v)
	case plan.Function:
		f.writeFields(reflect.ValueOf(v))
		for _, t := range v.OutputTypes() {
			f.writeType(t)
		}
	case map[int]*plan.Partial:
		for _, column := range slices.Sorted(maps.Keys(v)) {
			fmt.Fprintf(f, "partial %d ", column)
			f.write(reflect.ValueOf(v[column]))
		}
	default:
		return false
	}
	return true
}

// writeType leaves out the modifier and the difference between text and varchar, which only a cast can notice.
func (f *fingerprinter) writeType(t row.Type) {
	if isPlainText(t) {
		t = row.T(row.Text)
	}
	fmt.Fprintf(f, "type %d(", t.CatalogOID())
	fields, _ := t.Fields()
	for _, field := range fields {
		fmt.Fprintf(f, "%q %q ", field.Name, field.Collation)
		f.writeType(field.Type)
	}
	f.WriteByte(')')
}

func (f *fingerprinter) writeCast(c *expr.Cast) {
	from := c.Arg.Type()
	if !isPlainText(from) || !isPlainText(c.To) || c.To.Mod != 0 {
		f.writeType(c.To)
		fmt.Fprintf(f, "cast %d;", c.Context)
	}
	if c.To.Mod != 0 { // A circuit leaves out a cast to a modifier that its argument already meets.
		fmt.Fprintf(f, "from %d to %d;", from.Mod, c.To.Mod)
	}
	f.write(reflect.ValueOf(c.Arg))
}

func isPlainText(t row.Type) bool { return t.OID == row.Text || t.OID == row.VarChar }
