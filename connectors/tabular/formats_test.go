package tabular

import (
	"archive/zip"
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/parquet-go/parquet-go"
)

// book writes a workbook of one sheet as Excel does; more are other parts.
func book(t *testing.T, properties, rows string) []byte {
	t.Helper()
	var b bytes.Buffer
	z := zip.NewWriter(&b)
	for name, text := range map[string]string{
		"xl/workbook.xml": `<workbook xmlns="http://schemas.openxmlformats.org/spreadsheetml/2006/main" xmlns:r="http://schemas.openxmlformats.org/officeDocument/2006/relationships">` +
			properties + `<sheets><sheet name="Staff" sheetId="1" r:id="rId7"/></sheets></workbook>`,
		"xl/_rels/workbook.xml.rels": `<Relationships xmlns="http://schemas.openxmlformats.org/package/2006/relationships"><Relationship Id="rId7" Target="worksheets/sheet1.xml"/></Relationships>`,
		"xl/styles.xml": `<styleSheet xmlns="http://schemas.openxmlformats.org/spreadsheetml/2006/main"><numFmts count="2"><numFmt numFmtId="164" formatCode="dd\.mm\.yyyy"/>
			<numFmt numFmtId="165" formatCode="#,##0.00\ &quot;days&quot;"/></numFmts><cellXfs><xf numFmtId="0"/><xf numFmtId="164"/><xf numFmtId="22"/><xf numFmtId="165"/><xf numFmtId="46"/></cellXfs></styleSheet>`,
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
