package tabular

import (
	"bytes"
	"slices"
	"testing"

	"github.com/parquet-go/parquet-go"

	"github.com/miracledb/miracledb/internal/row"
)

// ofCatalogs are types of system catalogs, into which nothing is imported.
var ofCatalogs = []string{`"char"`, "int2vector", "oidvector", "pg_node_tree", "unknown", "aclitem"}

// Each sample of each type, alone and in an array, is exported and imported again as an equal value.
func TestExportComesBackEqual(t *testing.T) {
	for _, d := range row.Descriptors() {
		for _, sample := range d.Samples {
			scalar := row.T(d.OID)
			v, err := row.ParseText(scalar, sample)
			if err != nil || scalar.NamesObjects() || slices.Contains(ofCatalogs, scalar.String()) {
				continue // also a descriptor that several types share
			}
			columns, values := []Column{{Name: "z", Type: scalar}}, row.Row{v}
			if array := scalar.Array(); array.OID != 0 && v.Kind() != row.KindList && sample != "null" {
				columns, values = append(columns, Column{Name: "a", Type: array}), append(values, row.NewList([]row.Value{v, row.Null}))
			}
			table, err := opened(t, exportOf(t, columns, values), Options{Into: &Target{Name: "t", Columns: columns}})
			if err == nil {
				err = table.Each(t.Context(), func(at int64, texts []*string) error {
					for i, text := range texts {
						if (text == nil) != (at == 2) {
							t.Errorf("%s %q: row %d has %v", columns[i].Type, sample, at, text)
						} else if text == nil {
							continue
						} else if got, err := row.ParseText(columns[i].Type, *text); err != nil || row.CompareTyped(columns[i].Type, got, values[i]) != 0 {
							t.Errorf("%s %q came back as %q: %v", columns[i].Type, sample, *text, err)
						}
					}
					return nil
				})
			}
			if err != nil || table.Rows != 2 {
				t.Errorf("%s %q: %v", scalar, sample, err)
			}
		}
	}
}

func TestCompositesAreStructs(t *testing.T) {
	item := row.CompositeOf(row.CompositeOID(1), "item", []row.Field{{Name: "z", Type: row.NumericType(6, 2)}, {Name: "a b", Type: row.T(row.Text).Array()},
		{Name: "doc", Type: row.T(row.JSONB)}, {Name: "n", Type: row.T(row.Numeric)}})
	cart := row.CompositeOf(row.CompositeOID(2), "cart", []row.Field{{Name: "items", Type: item.Array()}, {Name: "last", Type: item}})
	for text, leaves := range map[string]int{
		`("{""(1.50,\\""{a,NULL}\\"",[1],0.125)"",NULL,""(,{},,)"",""(-2.00,{b},2,7.000)""}","(,,,)")`: 8,
		`({},)`: 8, `(,)`: 8, `(,"(NaN,,,)")`: 1, `(,"(,{{a}},,)")`: 1, `(,"(,,,1e40)")`: 1,
	} {
		v, err := row.ParseText(cart, text)
		if err != nil {
			t.Fatal(err)
		}
		columns := []Column{{Name: "c", Type: cart}}
		file := exportOf(t, columns, row.Row{v})
		f, err := parquet.OpenFile(bytes.NewReader(file), int64(len(file)))
		if err != nil || len(f.Schema().Columns()) != leaves {
			t.Fatalf("%s: %v, %v", text, f.Schema(), err)
		}
		if z, _ := f.Schema().Lookup("c", "last", "z"); leaves > 1 && z.Node.Type().String() != "DECIMAL(6,2)" {
			t.Errorf("numeric(6,2) is %v", z.Node.Type())
		}
		table, err := opened(t, file, Options{Into: &Target{Name: "t", Columns: columns}})
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		err = table.Each(t.Context(), func(_ int64, texts []*string) error {
			if texts[0] == nil {
				return nil
			}
			back, err := row.ParseText(cart, *texts[0])
			got = append(got, back.Text(cart))
			return err
		})
		if err != nil || table.Rows != 2 || !slices.Equal(got, []string{v.Text(cart)}) {
			t.Errorf("%s came back as %q: %v", text, got, err)
		}
	}
}

// Readers skip row groups by their bounds.
func TestExportedUUIDBounds(t *testing.T) {
	ids := make([]row.Value, 64)
	for i := range ids {
		ids[i] = row.NewUUID([16]byte{9: byte(i), 10: byte(len(ids) - i)})
	}
	file := exportOf(t, []Column{{Name: "ids", Type: row.T(row.UUID).Array()}}, row.Row{row.NewList(ids)})
	f, err := parquet.OpenFile(bytes.NewReader(file), int64(len(file)))
	if err != nil {
		t.Fatal(err)
	}
	if s := f.Metadata().RowGroups[0].Columns[0].MetaData.Statistics; s.MinValue[9] != 0 || s.MaxValue[9] != 63 {
		t.Errorf("the bounds are %x and %x", s.MinValue, s.MaxValue)
	}
}

// exportOf returns a file with a row and a row of NULLs.
func exportOf(t *testing.T, columns []Column, values row.Row) []byte {
	t.Helper()
	e, err := NewExport(columns, row.Format{})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = e.Close() }()
	for _, r := range []row.Row{values, make(row.Row, len(values))} {
		if err := e.Add(r); err != nil {
			t.Fatal(err)
		}
	}
	var b bytes.Buffer
	if err := e.WriteParquet(t.Context(), &b); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}
