package tabular

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
)

// writer is a random dialect.
type writer struct {
	*rand.Rand
	separator, newline, point, dates string
	quoteAll                         bool
}

func pick[T any](r *rand.Rand, list ...T) T { return list[r.IntN(len(list))] }

// value returns a random value as PostgreSQL writes it, and as the dialect does.
func (w *writer) value(oid row.OID) (want, spelled string) {
	at := time.Unix(w.Int64N(4e9)-1e9, 0).UTC()
	layout := map[string]string{"ymd": "2006-01-02", "dmy": "02.01.2006", "mdy": "1/2/2006"}[w.dates]
	switch oid {
	case row.Int8:
		want = strconv.FormatInt(w.Int64()>>w.IntN(63)*pick[int64](w.Rand, 1, -1), 10)
		return want, want
	case row.Numeric:
		want = strconv.FormatFloat(w.Float64()*2000-900, 'f', 1+w.IntN(4), 64)
		return want, strings.Replace(want, ".", w.point, 1)
	case row.Bool:
		want = pick(w.Rand, "true", "false")
		return want, strings.ToUpper(want)
	case row.Date:
		return at.Format(time.DateOnly), at.Format(layout)
	case row.Timestamp:
		return at.Format(time.DateTime), at.Format(layout + " 15:04:05")
	}
	for range 1 + w.IntN(3) {
		want += pick(w.Rand, "ann", "Zoë", "東京", ",", ";", "|", "\t", `"`, "'", "\n", "\r\n", " ", "1.2.10", "007", "NA", `\`, "=1", "(12)")
	}
	if w.IntN(3) > 0 || strings.TrimSpace(want) == "" {
		want = "w" + want
	}
	return want, want
}

func (w *writer) quoted(s string) string {
	if w.quoteAll || s != strings.TrimSpace(s) || strings.ContainsAny(s, w.separator+"\"\r\n") {
		return `"` + strings.ReplaceAll(s, `"`, `""`) + `"`
	}
	return s
}

// table returns a random table as a file's text, and as shown returns it.
func (w *writer) table() (file, want string, into *Target) {
	into = &Target{Name: "t"}
	var names, described []string
	for i := range 2 + w.IntN(5) {
		c := Column{Name: fmt.Sprintf("c%c", 'a'+i), Type: row.T(pick(w.Rand, row.Int8, row.Numeric, row.Bool, row.Date, row.Timestamp, row.Text, row.Text))}
		into.Columns, names, described = append(into.Columns, c), append(names, w.quoted(c.Name)), append(described, c.Name+" "+expr.FormatType(c.Type.OID, -1))
	}
	file, want = strings.Join(names, w.separator)+w.newline, strings.Join(described, ", ")
	for n := range 1 + w.IntN(pick(w.Rand, 4, 30, 300)) {
		cells, values, present := make([]string, len(names)), make([]string, len(names)), w.IntN(len(names))
		for i, c := range into.Columns {
			if values[i] = "∅"; n == 0 && c.Type.OID == row.Text {
				values[i], cells[i] = "word", "word" // so that the column cannot be taken for another type
			} else if n == 0 || i == present || w.IntN(6) > 0 {
				values[i], cells[i] = w.value(c.Type.OID)
				cells[i] = w.quoted(cells[i])
			}
		}
		file, want = file+strings.Join(cells, w.separator)+w.newline, want+"\n"+strings.Join(values, "|")
	}
	return file, want, into
}

func (w *writer) encoded(file string) []byte {
	data := pick(w.Rand, []byte(file), []byte("\ufeff"+file), utf16le(file, true))
	if w.IntN(8) > 0 {
		return data
	}
	var packed bytes.Buffer
	z := gzip.NewWriter(&packed)
	_, _ = z.Write(data)
	_ = z.Close()
	return packed.Bytes()
}

// A random table in a random dialect comes back equal: always when the options describe the dialect, and otherwise unless it is refused.
func TestRandomTablesComeBackEqual(t *testing.T) {
	const files = 200
	refused := 0
	for seed := range uint64(files) {
		r := rand.New(rand.NewPCG(seed, 8))
		w := &writer{r, pick(r, separators...), pick(r, "\n", "\r\n", "\r"), ".", pick(r, "ymd", "dmy", "mdy"), r.IntN(4) == 0}
		if w.separator != "," {
			w.point = pick(r, ".", ",")
		}
		file, want, into := w.table()
		told := Options{Delimiter: w.separator, Quote: `"`, Decimal: w.point, Dates: w.dates, Header: 1, SuspectLines: "keep", Into: into}
		if r.IntN(4) == 0 {
			file, told.Header = "Report"+w.newline+w.newline+file, 3
		}
		data := w.encoded(file)
		if got := shown(t, data, told); got != want {
			t.Fatalf("seed %d with options: %q\n%s\nwant\n%s", seed, file, got, want)
		}
		for _, o := range []Options{{}, {Into: into}} {
			if got := shown(t, data, o); strings.HasPrefix(got, "! ") {
				refused++
				t.Logf("seed %d: %s", seed, got)
			} else if got != want {
				t.Fatalf("seed %d without options: %.2000q\n%.2000s\nwant\n%.2000s", seed, file, got, want)
			}
		}
	}
	if refused > 2*files/10 {
		t.Errorf("%d of %d imports without options were refused", refused, 2*files)
	}
}
