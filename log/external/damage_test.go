package external

import (
	"strings"
	"testing"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
)

// writeToCommits commits a record to __commits with the producer of a log that is open and does not run, and closes the log.
func writeToCommits(t *testing.T, o Options, key, value []byte) {
	t.Helper()
	l, err := Open(t.Context(), o)
	must(t, err)
	var b record.Builder
	b.Add(0, key, value)
	batch, err := b.Build()
	must(t, err)
	_, err = l.writer.producer.produce(t.Context(), map[place][]byte{o.commitsPlace(): batch})
	must(t, err)
	must(t, l.writer.producer.end(t.Context(), true))
	must(t, l.Close())
}

// A note of ours that cannot be read may have held the passwords, so it stops every start until its loss is accepted. A row that
// SQL has put into the topic stops none.
func TestDamagedNote(t *testing.T) {
	o := Options{Brokers: []string{broker(t)}, Dir: t.TempDir()}.withDefaults()
	open := func(o Options) error {
		l, err := Open(t.Context(), o)
		if err != nil {
			return err
		}
		return l.Close()
	}
	writeToCommits(t, o, []byte("12345678"), []byte(`{"id":12345678}`))
	note := (&commit{position: log.Position{}, properties: map[string][]byte{"role": []byte("secret")}}).encode(nil)
	for range 2 { // an accepted loss does not cover the next one
		writeToCommits(t, o, make([]byte, 16), note[:len(note)-3])
		for range 2 {
			if err := open(o); err == nil || !strings.Contains(err.Error(), "is damaged") {
				t.Fatalf("a start: %v", err)
			}
		}
		accepting, fresh := o, o
		accepting.AcceptLoss, fresh.Dir = true, t.TempDir()
		must(t, open(accepting))
		must(t, open(fresh))
	}
}
