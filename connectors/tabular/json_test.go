package tabular

import (
	"fmt"
	"strings"
	"testing"
)

func TestDatesInJSONAreReadAsInCSV(t *testing.T) {
	for _, c := range []struct {
		values, order, want string
	}{
		{"04.03.2024|24.12.2024", "", "date"},
		{"3 Jan 2024|March 4, 2024", "", "date"},
		{"2024/03/04|N/A| 2024/12/24 ", "", "date"},
		{"12/24/2024 3:05 PM|01/02/2024 9:00 AM", "", "timestamp without"},
		{"24.12.2024 10:00+01:00|2024-01-02T10:00:00Z", "", "timestamp with time"},
		{"09:30|10:15:30", "", "time without"},
		{"03/04/2024|05/06/2024", "", "can be read as"},
		{"03/04/2024|05/06/2024", "mdy", "2024-03-04"},
		{"1.2.10|3.4.11", "", "text"},
		{"1.2.10|3.4.11", "dmy", "2010-02-01"},
		{"24.12.2024|soon", "", "text"},
		{"N/A|-", "", "text"},
	} {
		csv, objects := "n;d\n", []string(nil)
		for i, v := range strings.Split(c.values, "|") {
			csv += fmt.Sprintf("%d;\"%s\"\n", i+1, v)
			objects = append(objects, fmt.Sprintf(`{"n": %d, "d": %q}`, i+1, v))
		}
		o := Options{Dates: c.order}
		want := strings.Replace(shown(t, []byte(csv), o), "line 2", "object 1", 1)
		if !strings.Contains(want, c.want) {
			t.Errorf("%s in CSV:\n%s\nwant %s", c.values, want, c.want)
		}
		for _, text := range []string{strings.Join(objects, "\n"), "[" + strings.Join(objects, ",") + "]"} {
			if got := shown(t, []byte(text), o); got != want {
				t.Errorf("%s:\n%s\nwant\n%s", text, got, want)
			}
		}
	}
	const others = `{"a": "12", "b": "true", "c": "", "d": "3 Jan 2024"} {"a": "13", "b": "false", "c": 5, "d": 7}`
	if got := shown(t, []byte(others), Options{}); !strings.HasPrefix(got, "a text, b text, c text, d text\n") {
		t.Error(got)
	}
}

func TestLinesAboveJSONAreRefused(t *testing.T) {
	for _, text := range []string{"[\n  {\n    \"a\": 1\n  }\n]\n", "[{\n\"a\": 1}]", "{\n  \"a\": 1\n}\n", "{\"a\": \"\"}\n{\"a\": \"\"}\n"} {
		for _, lines := range []int{1, 30} {
			for _, end := range []string{"\n", "\r\n", "\r"} {
				file := strings.ReplaceAll(strings.Repeat("// exported\n", lines)+text, "\n", end)
				if got, want := shown(t, []byte(file), Options{}), fmt.Sprintf("! JSON begins in line %d,", lines+1); !strings.HasPrefix(got, want) {
					t.Errorf("%q:\n%s\nwant %s", file, got, want)
				}
			}
		}
	}
	for _, table := range []string{"n,doc\n1,\"[\n{\n\"\"a\"\": 1}]\"\n", "doc\tn\n" + strings.Repeat("x\t1\n", 30) + "{\"a\":1}\t2\n"} {
		if got := shown(t, []byte(table), Options{}); strings.HasPrefix(got, "!") {
			t.Errorf("%q: %s", table, got)
		}
	}
}

func TestInferredTypesLoseNothing(t *testing.T) {
	for values, want := range map[string]string{
		"6.1.7601|6.3.9600":             "d text\n6.1.7601\n6.3.9600",
		"14.7.1789|31.12.9999":          "d date\n1789-07-14\n9999-12-31",
		"10:00:00+02:00|10:00:00-08:00": "d time with time zone\n10:00:00+02:00\n10:00:00-08:00",
	} {
		first, second, _ := strings.Cut(values, "|")
		for _, format := range []string{"d\n%s\n%s\n", `[{"d": %q}, {"d": %q}]`} {
			file := fmt.Sprintf(format, first, second)
			if got := shown(t, []byte(file), Options{}); got != want {
				t.Errorf("%s:\n%s\nwant\n%s", file, got, want)
			}
		}
	}
}

func TestFileNamedJSONIsNotReadAsAColumnOfItsLines(t *testing.T) {
	for file, line := range map[string]int{
		"Here it is:\n[\n [1,2],\n [3,4]\n]\n":                     2,
		strings.Repeat("log line\n", 30) + "[{\"a\": 1}]\nDone.\n": 31,
	} {
		for _, name := range []string{"a.json", "a.JSONL", "a.ndjson.gz"} {
			if got, want := shown(t, []byte(file), Options{Name: name}), fmt.Sprintf("! JSON begins in line %d,", line); !strings.HasPrefix(got, want) {
				t.Errorf("%s with %q:\n%s\nwant %s", name, file, got, want)
			}
		}
	}
}

func TestJSONInTheFirstColumnOfATable(t *testing.T) {
	got := shown(t, []byte("doc\tid\n{\"a\":\"\"}\t1\n{\"a\":\"x\"}\t2\n"), Options{})
	if want := "doc text, id bigint\n{\"a\":\"\"}|1\n{\"a\":\"x\"}|2"; got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestNumbersThatJSONLacksAreNamed(t *testing.T) {
	for _, word := range []string{"NaN", "Infinity", "-Infinity"} {
		for _, text := range []string{`{"a": 1}` + "\n" + `{"a": %s}`, `[{"a": 1},` + "\n" + `{"a": {"b": [1, %s]}}]`} {
			if got := shown(t, fmt.Appendf(nil, text, word), Options{}); !strings.HasPrefix(got, "! object 2, line 2 has NaN or Infinity") {
				t.Errorf("%s: %s", word, got)
			}
		}
	}
	if got := shown(t, []byte(`{"a": "NaN", "b": None}`), Options{}); !strings.HasPrefix(got, "! invalid JSON") {
		t.Error(got)
	}
}
