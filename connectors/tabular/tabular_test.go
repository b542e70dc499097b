package tabular

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf16"

	"golang.org/x/text/encoding/charmap"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
)

// opened reads a file's bytes.
func opened(t *testing.T, data []byte, o Options) (*Table, error) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, data, 0o600); err != nil {
		t.Fatal(err)
	}
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = f.Close() })
	return Open(t.Context(), f, o)
}

// shown is a file's columns and rows in one text, or its error.
func shown(t *testing.T, data []byte, o Options) string {
	t.Helper()
	table, err := opened(t, data, o)
	if err != nil {
		return "! " + err.Error()
	}
	var out []string
	for _, c := range table.Columns {
		out = append(out, c.Name+" "+expr.FormatType(c.Type.OID, -1))
	}
	all, rows := strings.Join(out, ", "), int64(0)
	if err := table.Each(t.Context(), func(_ int64, values []*string) error {
		rows++
		for i, v := range values {
			if out[i] = "∅"; v != nil {
				out[i] = *v
			}
		}
		all += "\n" + strings.Join(out, "|")
		return nil
	}); err != nil || rows != table.Rows {
		return fmt.Sprintf("! in the second pass: %v, %d rows of %d", err, rows, table.Rows)
	}
	return all
}

const staff = "id,name,born,pay,at\n1,Zoë,1990-03-04,1234.5,2024-01-02 10:00:00\n2,\"O'Neill, Ann\",1985-12-24,,2024-01-02 11:30:00\n"

// staffRows are what each way to save staff must give.
const staffRows = `id bigint, name text, born date, pay numeric, at timestamp without time zone
1|Zoë|1990-03-04|1234.5|2024-01-02 10:00:00
2|O'Neill, Ann|1985-12-24|∅|2024-01-02 11:30:00`

func utf16le(s string, mark bool) []byte {
	var b []byte
	if mark {
		b = []byte{0xff, 0xfe}
	}
	for _, u := range utf16.Encode([]rune(s)) {
		b = append(b, byte(u), byte(u>>8))
	}
	return b
}

func TestOneTableInManyFiles(t *testing.T) {
	latin, err := charmap.Windows1252.NewEncoder().String(staff)
	if err != nil {
		t.Fatal(err)
	}
	var packed bytes.Buffer
	z := gzip.NewWriter(&packed)
	_, _ = z.Write([]byte(staff))
	_ = z.Close()
	german := "id;name;born;pay;at\r\n1;Zoë;04.03.1990;1.234,5;02.01.2024 10:00\r\n2;O'Neill, Ann;24.12.1985;;02.01.2024 11:30\r\n"
	for name, c := range map[string]struct {
		data []byte
		o    Options
	}{
		"as it is":            {[]byte(staff), Options{}},
		"byte-order mark":     {[]byte("\ufeff" + staff), Options{}},
		"utf-16":              {utf16le(staff, true), Options{}},
		"utf-16 without mark": {utf16le(staff, false), Options{}},
		"windows-1252":        {[]byte(latin), Options{Encoding: "windows-1252"}},
		"CRLF":                {[]byte(strings.ReplaceAll(staff, "\n", "\r\n")), Options{}},
		"CR":                  {[]byte(strings.ReplaceAll(staff, "\n", "\r")), Options{}},
		"gzip":                {packed.Bytes(), Options{Name: "staff.csv.gz"}},
		"no last line end":    {[]byte(strings.TrimSuffix(staff, "\n")), Options{}},
		"title and notes":     {[]byte("Staff of 2024,,,,\n,,,,\n" + staff + ",,,,\n"), Options{}},
		"empty columns":       {[]byte(strings.ReplaceAll(staff, "\n", ",,\n")), Options{}},
		"spaces":              {[]byte(strings.NewReplacer(",\"", ", \"", "\",", "\", ", "Neill, Ann", "Neill, Ann", ",", ", ").Replace(staff)), Options{}},
		"tabs":                {[]byte(strings.NewReplacer(",\"O'Neill, Ann\",", "\tO'Neill, Ann\t", ",", "\t").Replace(staff)), Options{}},
		"German Excel":        {[]byte(german), Options{}},
		"sep=":                {[]byte("sep=;\r\n" + german), Options{}},
		"American":            {[]byte("id,name,born,pay,at\n1,Zoë,3/4/1990,\"1,234.5\",1/2/2024 10:00 AM\n2,\"O'Neill, Ann\",12/24/1985,N/A,1/2/2024 11:30 AM\n"), Options{}},
		"JSON Lines": {[]byte(`{"id":1,"name":"Zoë","born":"1990-03-04","pay":1234.5,"at":"2024-01-02T10:00:00"}
{"name":"O'Neill, Ann","id":2,"born":"1985-12-24","pay":null,"at":"2024-01-02T11:30:00"}`), Options{}},
		"JSON": {[]byte(`[{"id":1,"name":"Zoë","born":"1990-03-04","pay":1234.5,"at":"2024-01-02 10:00:00"},
			{"id":2,"name":"O'Neill, Ann","born":"1985-12-24","at":"2024-01-02 11:30:00"}]`), Options{}},
	} {
		if got := shown(t, c.data, c.o); got != staffRows {
			t.Errorf("%s:\n%s", name, got)
		}
	}
}

func TestShapes(t *testing.T) {
	for in, want := range map[string]string{
		"a\n1\n2\n":          "a bigint\n1\n2",
		"1,x\n2,y\n":         "column1 bigint, column2 text\n1|x\n2|y",
		",b\n0,5\n1,6\n":     "column1 bigint, b bigint\n0|5\n1|6",
		"zip,n\n01234,1\n":   "zip text, n bigint\n01234|1",
		"phone,n\n+4917,1\n": "phone text, n bigint\n+4917|1",
		"ip,n\n192.168.100.200,1\n10.100.100.100,2\n": "ip text, n bigint\n192.168.100.200|1\n10.100.100.100|2",
		"code,n\n1E5,1\n2E7,2\n":                      "code text, n bigint\n1E5|1\n2E7|2",
		"x,n\n1.5E+03,1\n":                            "x numeric, n bigint\n1.5E+03|1",
		"country,n\nNA,1\nDE,2\n":                     "country text, n bigint\nNA|1\nDE|2",
		"First Name,First Name,2024 €\na,b,1\n":       "first_name text, first_name_2 text, _2024 bigint\na|b|1",
		"a,b\n\"x\ny\",1\n":                           "a text, b bigint\nx\ny|1",
		"size,n\n5\" pipe,1\n":                        "size text, n bigint\n5\" pipe|1",
		"t,n\n09:30,1\n10:15:30,2\n":                  "t time without time zone, n bigint\n09:30:00|1\n10:15:30|2",
		"at,n\n2024-01-02T03:04:05Z,1\n":              "at timestamp with time zone, n bigint\n2024-01-02 03:04:05+00|1",
		"d,n\n3 Jan 2024,1\n":                         "d date, n bigint\n2024-01-03|1",
		"ok,n\nTRUE,1\nfalse,2\n":                     "ok boolean, n bigint\ntrue|1\nfalse|2",
		"id,n\n12345678901234567890,1\n":              "id numeric, n bigint\n12345678901234567890|1",
		"n,m\n(5),7-\n":                               "n bigint, m bigint\n-5|-7",
		`{"a":{"b":1},"c":[1]}`:                       `a jsonb, c jsonb` + "\n" + `{"b":1}|[1]`,
		`[{"a":"1"},{"a":2}]`:                         "a text\n1\n2",
	} {
		if got := shown(t, []byte(in), Options{}); got != want {
			t.Errorf("%q:\n%s\nwant\n%s", in, got, want)
		}
	}
}

// What can be read in two ways is refused with its place and what settles it; the option settles it.
func TestDoubt(t *testing.T) {
	for _, c := range []struct {
		in, fault string
		o         Options
		settled   string
	}{
		{"d,n\n03/04/2024,1\n", `line 2, column d: "03/04/2024" can be read as 2024-04-03 or as 2024-03-04`, Options{Dates: "dmy"}, "d date, n bigint\n2024-04-03|1"},
		{"d;n\n1;1.234\n", `line 2, column n: "1.234" can be read as 1.234 or as 1234`, Options{Decimal: ","}, "d bigint, n bigint\n1|1234"},
		{"name,n\nZo\xeb,1\n", "line 2 is not in UTF-8, and the file does not declare its encoding", Options{Encoding: "windows-1252"}, "name text, n bigint\nZoë|1"},
		{"land,2019,2020\nDE,1,2\n", "the years in line 1 can be names of columns or values", Options{Header: 1}, "land text, _2019 bigint, _2020 bigint\nDE|1|2"},
		{"a,b\n1,2\n3,4,5\n", "line 3 has 3 values, and there are 2 columns", Options{Header: 1, Delimiter: "|"}, "a_b text\n1,2\n3,4,5"},
	} {
		if got := shown(t, []byte(c.in), Options{}); got != "! "+c.fault {
			t.Errorf("%q: %s\nwant %s", c.in, got, c.fault)
		}
		if got := shown(t, []byte(c.in), c.o); got != c.settled {
			t.Errorf("%q with %+v:\n%s\nwant\n%s", c.in, c.o, got, c.settled)
		}
	}
}

func TestRefused(t *testing.T) {
	for in, want := range map[string]string{
		"":                                    "the file is empty",
		"\n\n":                                "the file has no rows",
		"%PDF-1.4":                            "the file is a PDF",
		"<!DOCTYPE html><html>":               "the file is a web page",
		"\xd0\xcf\x11\xe0aaaa":                "the file is a workbook in the format of Excel before 2007",
		"PK\x03\x04aaaa":                      "the file is damaged",
		"PAR1aaaa":                            "the Parquet file cannot be read",
		"\x00\x01\x02\x00\x00\x05":            "the file is not a table in a known format",
		`{"a":1}{"a":`:                        "the file ends within object 2",
		`{"a":1}{"a":1`:                       "the file ends within object 2",
		`[{"a":1}`:                            "the file ends within object 2",
		`[1,2]`:                               "value 1 is not an object",
		"a,b\n\"x,1\ny,2\n":                   "a quote in line 2 does not end",
		strings.Repeat("x,", 1700) + "x\n1\n": "the file has 1701 columns",
	} {
		if got := shown(t, []byte(in), Options{}); !strings.HasPrefix(got, "! "+want) {
			t.Errorf("%.40q: %s, want %s", in, got, want)
		}
	}
}

func FuzzOpen(f *testing.F) {
	for _, s := range []string{staff, `[{"a":1}]`, "a;b\n1,5;2\n", "PK\x03\x04", "PAR1"} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		path := filepath.Join(t.TempDir(), "file")
		_ = os.WriteFile(path, data, 0o600)
		file, err := os.Open(path)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = file.Close() }()
		table, err := Open(t.Context(), file, Options{})
		if err != nil {
			return
		}
		if err := table.Each(t.Context(), func(_ int64, values []*string) error {
			for i, v := range values {
				if v == nil || table.Columns[i].Type.OID == row.Text || table.Format == "Parquet" {
					continue
				}
				if _, err := row.ParseText(table.Columns[i].Type, *v); err != nil {
					t.Fatalf("%s column: %q: %v", table.Columns[i].Type, *v, err)
				}
			}
			return nil
		}); err != nil {
			t.Fatalf("the second pass: %v", err)
		}
	})
}
