package tabular

import (
	"fmt"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/internal/row"
)

type fileCase struct {
	in   string
	o    Options
	want string // a refusal by its beginning
}

func check(t *testing.T, cases []fileCase) {
	t.Helper()
	for _, c := range cases {
		if got := shown(t, []byte(c.in), c.o); got != c.want && !(strings.HasPrefix(c.want, "!") && strings.HasPrefix(got, c.want)) {
			t.Errorf("%.200q with %+v:\n%s\nwant\n%s", c.in, c.o, got, c.want)
		}
	}
}

func TestNoRowIsLost(t *testing.T) {
	const sparse = "column1 bigint, column2 text, column3 text, column4 text\n1|∅|∅|∅\n2|ann|∅|∅\n3|bob|Oslo|x"
	check(t, []fileCase{
		{"1,,,\n2,ann,,\n3,bob,Oslo,x\n", Options{Header: -1}, sparse},
		{"1,,,\n2,ann,,\n3,bob,Oslo,x\n", Options{}, sparse},
		{"id,name\n" + strings.Repeat("1,n\n", 50) + strings.Repeat("2,n,x,y\n", 100), Options{}, "! line 52 has 4 values"},
		{"a,b\n" + strings.Repeat("m,n\n", 50) + strings.Repeat("m,n,x,y\n", 100), Options{}, "! line 1 can be a title or a part of the table"},
		{"id\ttitle\n1\tthe 12\" mix\n2\t\"Rain\" live\n3\tplain\n", Options{}, "id bigint, title text\n1|the 12\" mix\n2|\"Rain\" live\n3|plain"},
		{"id\ttitle\n1\t\"Rain\n2\tthe 12\"\n", Options{}, "! a quote in line 2 encloses lines that look like rows"},
		{"id\ttitle\n1\t\"Rain\n2\tthe 12\"\n", Options{Quote: "none"}, "id bigint, title text\n1|\"Rain\n2|the 12\""},
		{"id,s\n1,\"say \"hi\" now\"\n", Options{}, "! a quote in line 2 does not end before a separator"},
		{"id,s\n1,'a,''b'''\n", Options{Quote: "'"}, "id bigint, s text\n1|a,'b'"},
		{"id,agent\n" + strings.Repeat("1,M (X11; Linux)\n", 4), Options{}, "id bigint, agent text" + strings.Repeat("\n1|M (X11; Linux)", 4)},
		{"1,a;b\n2,c;d\n", Options{}, "column1 bigint, column2 text\n1|a;b\n2|c;d"},
		{"a,b;c\nd,e;f\n", Options{}, "! the lines can be split at each semicolon or at each comma"},
		{"name\nSmith, John\nDoe, Jane\n", Options{}, "name text\nSmith, John\nDoe, Jane"},
		{"price\n1,5\n2,25\n", Options{}, "price numeric\n1.5\n2.25"},
		{"a,b,c\n1,x,y\n2,x", Options{}, "! the file ends within line 3"},
		{"a,b,c\n1,x\ny,z\n2,x,y\n", Options{}, "! line 3 seems to continue"},
		{"a,b,c\n1,x\n2,x,y\n", Options{}, "a bigint, b text, c text\n1|x|∅\n2|x|y"},
		{"# exported\n{\"a\":1,\"b\":2}\n", Options{}, "! JSON begins in line 2"},
		{"{\"a\":1}\n// more\n{\"a\":1}\n", Options{}, "! invalid JSON in object 2, line 2"},
		{"```json\n{\"a\":1}\n{\"a\":2}\n```\n", Options{}, "a bigint\n1\n2"},
	})
}

func TestLinesThatAreNoRows(t *testing.T) {
	const (
		names = "id,city,amount\n"
		rows  = "1,Bonn,10.50\n2,Lyon,4.25\n3,Oslo,5.25\n"
		clean = "id bigint, city text, amount numeric\n1|Bonn|10.50\n2|Lyon|4.25\n3|Oslo|5.25"
	)
	for in, want := range map[string]string{
		names + rows + "Total,,20.00\n":                                        "{1 3 1 0 [{5 a total Total, , 20.00}]}",
		names + rows + "\n,Summe:,20\n":                                        "{1 3 1 1 [{6 a total , Summe:, 20}]}",
		names + ",Total,20\n" + rows:                                           "{1 3 1 0 [{2 a total , Total, 20}]}",
		names + ",,EUR\n" + rows:                                               "{1 3 1 0 [{2 units , , EUR}]}",
		"```csv\n" + names + rows + "```\n":                                    "{1 3 2 0 [{1 a code fence ```csv} {6 a code fence ```}]}",
		"Sales, 2024\n\n" + names + rows + "\nSource: the shop\n":              "{1 3 2 2 [{1 a title Sales, 2024} {8 a note Source: the shop}]}",
		names + strings.Replace(rows, "2,L", names+"# later\n2,L", 1):          "{1 3 2 0 [{3 the names again id, city, amount} {4 a comment # later}]}",
		names + strings.Replace(rows, "3,", ",Subtotal,14.75\n3,", 1) + ",,\n": "{1 3 1 1 [{4 a total , Subtotal, 14.75}]}",
		"| id | city | amount |\n|---|---|--:|\n| 1 | Bonn | 10.50 |\n| 2 | Lyon | 4.25 |\n| 3 | Oslo | 5.25 |\n": "{1 3 1 0 [{2 a rule , ---, ---, --:}]}",
	} {
		if got := shown(t, []byte(in), Options{}); got != clean {
			t.Errorf("%q:\n%s", in, got)
		} else if table, _ := opened(t, []byte(in), Options{}); fmt.Sprint(table.Lines) != want {
			t.Errorf("%q: lines %v, want %s", in, table.Lines, want)
		}
	}
	const firms = "firm,n\nShell,10\nBP,5\nTotal,7\n"
	check(t, []fileCase{
		{names + rows + ",,20\n", Options{}, "! line 5 can be a row or a total"},
		{names + rows + ",,20\n", Options{SuspectLines: "skip"}, clean},
		{names + "Nummer,Stadt,Betrag\n" + rows, Options{}, "! line 2 can be a row or a further header"},
		{firms, Options{}, "! line 4 can be a row or a total"},
		{firms, Options{SuspectLines: "keep"}, "firm text, n bigint\nShell|10\nBP|5\nTotal|7"},
		{firms + "Eni,1\n", Options{}, "firm text, n bigint\nShell|10\nBP|5\nTotal|7\nEni|1"},
		{"s,n\na,1\nb,2\nc,3\n", Options{}, "s text, n bigint\na|1\nb|2\nc|3"},
		{"s,n\nann,unknown\nb,2\nc,4\nd,\n", Options{}, "s text, n text\nann|unknown\nb|2\nc|4\nd|∅"},
	})
}

func TestOptionsAreObeyed(t *testing.T) {
	check(t, []fileCase{
		{"n,v\n1,24-03-15\n", Options{Dates: "ymd"}, "n bigint, v date\n1|2024-03-15"},
		{"n,v\n1,24-03-15\n", Options{}, `! line 2, column v: "24-03-15" can be read as 2024-03-15 or as 2015-03-24`},
		{"n,v\n1,03/04/2024\n2,04/25/2024\n", Options{Dates: "dmy"}, `! line 3, column v: "04/25/2024" does not fit dates dmy`},
		{"n;v\n1;1.5\n", Options{Decimal: ","}, `! line 2, column v: "1.5" does not fit decimal ,`},
		{"a;b;c\n1.5;2,5;1.250\n", Options{}, `! line 2, column c: "1.250" can be read as`},
		{"v,tel\n1.2.10,555 123 456\n", Options{Header: 1}, "v text, tel text\n1.2.10|555 123 456"},
		{"Zip Code,n\n12345,007\n", Options{Types: map[string]row.Type{"Zip Code": row.T(row.Text), "n": row.T(row.Int2)}}, "zip_code text, n smallint\n12345|007"},
		{"a\n1\n", Options{Types: map[string]row.Type{"b": row.T(row.Text)}}, "! a type is given for column b"},
		{"a\n1\n", Options{Sheet: "x"}, "! the option sheet does not apply"},
		{`{"a":1}`, Options{Header: 2}, "! the option header does not apply"},
		{"a\nZo\xeb\n", Options{Encoding: "utf-8"}, "! line 2 is not in UTF-8"},
		{"\ufeffa\n1\n", Options{Encoding: "windows-1252"}, "! the file's byte-order mark says UTF-8"},
	})
}

func TestTargetDecides(t *testing.T) {
	into := func(oid row.OID) Options {
		return Options{Into: &Target{Name: "t", Columns: []Column{{Name: "id", Type: row.T(row.Int4)}, {Name: "someValue", Type: row.T(oid)}}}}
	}
	comma := into(row.Numeric)
	comma.Decimal = ","
	check(t, []fileCase{
		{"id,someValue\n1,1.2.10\n2,(12)\n3,NA\n4,\"\"\n5,\n6,\"a\r\nb\"\n", into(row.Text), "id integer, someValue text\n1|1.2.10\n2|(12)\n3|NA\n4|\n5|∅\n6|a\r\nb"},
		{"SOMEVALUE,ID\n03/04/2024,5.0\n", into(row.Text), "someValue text, id integer\n03/04/2024|5"},
		{"1,x\n2,y\n", into(row.Text), "id integer, someValue text\n1|x\n2|y"},
		{"1,x,z\n", into(row.Text), "! the file has 3 columns without names, and t has 2"},
		{"id;someValue\n1;+1.250\n2;NaN\n3;N/A\n", comma, "id integer, someValue numeric\n1|1250\n2|NaN\n3|∅"},
		{"id,someValue\n1,03/04/2024\n", into(row.Date), `! line 2, column someValue: "03/04/2024" can be read as`},
		{"id,someValue\n1,03/04/2024 10:00 CET\n", into(row.TimestampTZ), "! in the second pass: line 2, column someValue"},
		{"id,someValue\n1,infinity\n2,20240102\n", into(row.Date), "id integer, someValue date\n1|infinity\n2|20240102"},
		{`{"id":1,"someValue":["a\"",null,"NULL"]}`, into(row.ArrayOf(row.Text)), "id integer, someValue text[]\n" + `1|{"a\"",NULL,"NULL"}`},
		{`{"id":"1","someValue":"12"}`, into(row.JSONB), "id integer, someValue jsonb\n" + `1|"12"`},
	})
}
