package spill

import (
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"testing"
)

// A Log equals a list through spills, a full disk and truncations, and never overwrites what it has returned.
func TestLogEqualsList(t *testing.T) {
	type item struct {
		offset int64
		text   string
		read   []byte
	}
	d, random := newDisk(t, Options{}), rand.New(rand.NewPCG(31, 0))
	l := d.space.NewLog("log")
	defer l.Close()
	var model, returned []item
	for i := range 5000 {
		text := strings.Repeat(fmt.Sprint(i), random.IntN(1<<random.IntN(10)))
		model = append(model, item{offset: l.End(), text: text})
		l.Add([]byte(text))
		from := max(0, len(model)-1-random.IntN(20))
		reader := l.Read(model[from].offset, 100)
		for _, want := range model[from:] {
			var err error
			want.read, err = reader.Next()
			must(t, err)
			returned = append(returned, want)
		}
		if _, err := reader.Next(); err != io.EOF {
			t.Fatalf("after the last record: %v", err)
		}
		switch random.IntN(30) {
		case 0:
			l.Truncate(model[from].offset)
			model = model[:from]
		case 1:
			d.full.Store(random.IntN(3) == 0)
			if err := l.Spill(); err != nil {
				wantState(t, err, "53100")
			}
		}
	}
	for _, r := range returned {
		if string(r.read) != r.text {
			t.Fatalf("offset %d has %.20q, want %.20q", r.offset, r.read, r.text)
		}
	}
}
