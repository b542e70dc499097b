package tabular

import (
	"archive/zip"
	"bytes"
	"encoding/base64"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/ipc"
	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/format"
	"github.com/pierrec/lz4/v4"

	"github.com/miracledb/miracledb/internal/row"
)

// book writes a workbook of one sheet as Excel does; more are other parts.
func book(t *testing.T, properties, rows string) []byte {
	t.Helper()
	var b bytes.Buffer
	z := zip.NewWriter(&b)
	for name, text := range map[string]string{
		"xl/workbook.xml": `<workbook xmlns="http://schemas.openxmlformats.org/spreadsheetml/2006/main" xmlns:r="http://schemas.openxmlformats.org/officeDocument/2006/relationships">` +
			properties + `<sheets><sheet name="Old" state="hidden" r:id="rId1"/><sheet name="Staff" sheetId="1" r:id="rId7"/></sheets></workbook>`,
		"xl/_rels/workbook.xml.rels": `<Relationships xmlns="http://schemas.openxmlformats.org/package/2006/relationships"><Relationship Id="rId7" Target="worksheets/sheet1.xml"/></Relationships>`,
		"xl/styles.xml": `<styleSheet xmlns="http://schemas.openxmlformats.org/spreadsheetml/2006/main"><numFmts><numFmt numFmtId="166" formatCode="00000"/><numFmt numFmtId="164" formatCode="dd\.mm\.yyyy"/>
			<numFmt numFmtId="165" formatCode="#,##0.00\ &quot;days&quot;"/></numFmts><cellXfs><xf numFmtId="0"/><xf numFmtId="164"/><xf numFmtId="22"/><xf numFmtId="165"/><xf numFmtId="46"/><xf numFmtId="166"/><xf numFmtId="20"/></cellXfs></styleSheet>`,
		"xl/sharedStrings.xml": `<sst xmlns="http://schemas.openxmlformats.org/spreadsheetml/2006/main"><si><t>id</t></si><si><t>name</t></si><si><t>born</t></si><si><t>pay</t></si><si><t>at</t></si>
			<si><r><t>Z</t></r><r><rPr><b/></rPr><t>oë</t></r></si><si><t>O'Neill, Ann</t></si></sst>`,
		"xl/worksheets/sheet1.xml": `<worksheet xmlns="http://schemas.openxmlformats.org/spreadsheetml/2006/main"><sheetData>` + rows + `</sheetData></worksheet>`,
	} {
		w, err := z.Create(name)
		if err != nil {
			t.Fatal(err)
		}
		_, _ = w.Write([]byte(text))
	}
	if err := z.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

const sheet = `<row r="1"><c r="A1" t="inlineStr"><is><t>Staff of 2024</t></is></c></row>
	<row r="3"><c r="A3" t="s"><v>0</v></c><c r="B3" t="s"><v>1</v></c><c r="C3" t="s"><v>2</v></c><c r="D3" t="s"><v>3</v></c><c r="E3" t="s"><v>4</v></c></row>
	<row r="4"><c r="A4"><v>1</v></c><c r="B4" t="s"><v>5</v></c><c r="C4" s="1"><v>32936</v></c><c r="D4" s="3"><v>1234.5</v></c><c r="E4" s="2"><v>45293.416666666664</v></c></row>
	<row r="5"><c r="A5"><v>2</v></c><c r="B5" t="s"><v>6</v></c><c r="C5" s="1"><v>31405</v></c><c r="E5" s="2"><v>45293.479166666664</v></c></row>`

func TestExcel(t *testing.T) {
	if got := shown(t, book(t, "", sheet), Options{}); got != staffRows {
		t.Error(got)
	}
	// a workbook that counts days from 1904 has other numbers for the same dates
	of1904 := strings.NewReplacer("32936", "31474", "31405", "29943", "45293.", "43831.").Replace(sheet)
	if got := shown(t, book(t, `<workbookPr date1904="1"/>`, of1904), Options{}); got != staffRows {
		t.Error("1904:", got)
	}
	cells := `<row><c t="b"><v>1</v></c><c><v>0.30000000000000004</v></c><c s="1"><v>59</v></c><c s="4"><v>1.5</v></c><c t="e"><v>#N/A</v></c><c s="2"><v>0.75</v></c></row>`
	if got, want := shown(t, book(t, "", cells), Options{Header: -1}), "column1 boolean, column2 numeric, column3 date, column4 interval, column5 text, column6 time without time zone\n"+
		"true|0.3|1900-02-28|36:00:00|#N/A|18:00:00"; got != want {
		t.Error(got)
	}
	cells = `<row><c s="6"><v>0</v></c><c s="4"><v>-0.0625</v></c><c s="5"><v>2134</v></c><c t="s"/><c><v>1234567890123456</v></c><c s="1"><v>-1</v></c></row>`
	if got, want := shown(t, book(t, "", cells), Options{Header: -1}), "column1 time without time zone, column2 interval, column3 text, column4 text, column5 bigint, column6 date\n"+
		"00:00:00|-01:30:00|02134|∅|1234567890123456|1899-12-29"; got != want {
		t.Error(got)
	}
	if got := shown(t, book(t, "", `<row><c t="s"><v>6</v></c></row>`), Options{}); !strings.HasPrefix(got, "! the first sheet, Staff, may be a cover") {
		t.Error(got)
	}
	if table, err := opened(t, book(t, "", sheet), Options{}); err != nil || table.Details[0] != "sheet Staff (not imported: Old)" {
		t.Error(table, err)
	}
	if got := shown(t, book(t, "", sheet), Options{Sheet: "Other"}); got != `! there is no sheet "Other"` {
		t.Error(got)
	}
	if got := shown(t, book(t, "", sheet[:len(sheet)-40]), Options{}); !strings.HasPrefix(got, "! the file is damaged") {
		t.Error(got)
	}
}

func TestParquet(t *testing.T) {
	type part struct{ X int }
	type record struct {
		ID    int64     `parquet:"id"`
		Name  string    `parquet:"name"`
		Born  int32     `parquet:"born,date"`
		Pay   *int64    `parquet:"pay,decimal(1:18)"`
		At    time.Time `parquet:"at,timestamp(microsecond)"`
		Share float64   `parquet:"share"`
		Parts []part    `parquet:"parts"`
	}
	pay, at := int64(-12345), time.Date(2024, 1, 2, 10, 0, 0, 5000, time.UTC)
	var b bytes.Buffer
	w := parquet.NewGenericWriter[record](&b)
	if _, err := w.Write([]record{{1, "Zoë", 7367, &pay, at, 0.1, []part{{1}, {2}}}, {2, "Ann", -1, nil, at, 1, nil}}); err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	want := "id bigint, name text, born date, pay numeric, at timestamp with time zone, share double precision, parts jsonb\n" +
		`1|Zoë|1990-03-04|-1234.5|2024-01-02 10:00:00.000005+00|0.1|[{"X":1},{"X":2}]` + "\n2|Ann|1969-12-31|∅|2024-01-02 10:00:00.000005+00|1|"
	if got := shown(t, b.Bytes(), Options{}); !strings.HasPrefix(got, want) {
		t.Errorf("%s\nwant\n%s", got, want)
	}
}

func TestArrowDurations(t *testing.T) {
	var schema, b bytes.Buffer
	fields := []arrow.Field{{Name: "n", Type: arrow.PrimitiveTypes.Int64}, {Name: "ms", Type: arrow.FixedWidthTypes.Duration_ms}, {Name: "ns", Type: arrow.FixedWidthTypes.Duration_ns}}
	if err := ipc.NewWriter(&schema, ipc.WithSchema(arrow.NewSchema(fields, nil))).Close(); err != nil {
		t.Fatal(err)
	}
	type record struct{ N, Ms, Ns int64 }
	for length, want := range map[int]string{schema.Len(): "n bigint, ms interval, ns interval\n1|1500 ms|-2 us", 20: "n bigint, ms bigint, ns bigint\n1|1500|-2000"} {
		b.Reset()
		if err := parquet.Write(&b, []record{{1, 1500, -2000}}, parquet.KeyValueMetadata("ARROW:schema", base64.StdEncoding.EncodeToString(schema.Bytes()[:length]))); err != nil {
			t.Fatal(err)
		}
		if got := shown(t, b.Bytes(), Options{}); got != want {
			t.Errorf("%s\nwant\n%s", got, want)
		}
	}
}

func TestAssumptionsAreNoted(t *testing.T) {
	into := Options{Into: &Target{Name: "t", Columns: []Column{{Name: "id", Type: row.T(row.Int4)}, {Name: "v", Type: row.T(row.Timestamp)}}}}
	for _, c := range []fileCase{
		{"id,v\n1,\"52,520\"\n2,\"13,405\"\n", Options{}, `"52,520" in v is read as 52520`},
		{"id,v\n1,\"1,2\"\n2,\"10,11\"\n", Options{}, "v has decimal commas"},
		{"id,v\n1,2024-01-01T10:00:00+05:00\n", into, "the time zones in v are dropped"},
	} {
		if table, err := opened(t, []byte(c.in), c.o); err != nil || !slices.Contains(table.Details, c.want) {
			t.Errorf("%q: %v, %+v", c.in, err, table)
		}
	}
}

func TestNestedParquet(t *testing.T) {
	type item struct {
		Day  int32    `parquet:"day,date"`
		Tags []string `parquet:"tags,list"`
	}
	type record struct {
		Items map[int32]item `parquet:"items"`
		Grid  [][]float64    `parquet:"grid,list"`
		One   *item          `parquet:"one"`
	}
	rows := []record{{Items: map[int32]item{7: {19787, []string{"red", `"`}}}, Grid: [][]float64{{1.5}, {}, {2, 3}}}, {One: &item{Day: -719163}}}
	want := "items jsonb, grid jsonb, one jsonb\n" + `{"7":{"day":"2024-03-05","tags":["red","\""]}}|[[1.5],[],[2,3]]|∅` + "\n" + `{}|[]|{"day":"0001-12-31 BC","tags":[]}`
	for version := 1; version <= 2; version++ {
		var b bytes.Buffer
		if err := parquet.Write(&b, rows, parquet.DataPageVersion(version), parquet.Compression(&parquet.Lz4Raw), parquet.MaxRowsPerRowGroup(int64(version))); err != nil {
			t.Fatal(err)
		}
		if got := shown(t, b.Bytes(), Options{}); got != want {
			t.Errorf("%s\nwant\n%s", got, want)
		}
	}
}

func TestLegacyLZ4(t *testing.T) {
	plain, block := bytes.Repeat([]byte("ab"), 100), make([]byte, 300)
	n, err := lz4.CompressBlock(plain, block, nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, data := range [][]byte{block[:n], append([]byte{0, 0, 0, 200, 0, 0, 0, byte(n)}, block[:n]...)} {
		if got, err := decompress(format.Lz4, data, len(plain)); err != nil || !bytes.Equal(got, plain) {
			t.Errorf("%x: %q, %v", data, got, err)
		}
	}
}
