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
