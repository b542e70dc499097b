package txn

import (
	"errors"
	"testing"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/catalog"
)

// durableTo is a log of which only the durable end is asked.
type durableTo struct {
	log.Log
	sequence uint64
}

func (l *durableTo) End() log.Position { return log.Position{Sequence: l.sequence} }

// Readers see a pending version once it is durable, writers at once, and nobody one that a full disk refused.
func TestPendingVersions(t *testing.T) {
	l, table := &durableTo{}, &catalog.Relation{ID: 7}
	s := New(Options{Log: l, Hurry: func() {}})
	order := func(sequence uint64, key, value string) *log.Ticket {
		s.mu.last = log.NewTicket(log.Appended{Position: log.Position{Sequence: sequence}})
		s.setPending(&pendingRow{res: Resource{table.ID, key}, row: []byte(value), ticket: s.mu.last})
		s.acknowledgesEarly(&Tx{}, s.mu.last.Position)
		return s.mu.last
	}
	check := func(reader, writer string) {
		t.Helper()
		read, _, err := s.Acknowledged(t.Context(), table, []byte("k"))
		var newest []byte
		if p := s.pending(Resource{table.ID, "k"}); p != nil {
			newest = p.row
		}
		if err != nil || string(read) != reader || string(newest) != writer {
			t.Errorf("readers see %q, writers %q (%v); want %q and %q", read, newest, err, reader, writer)
		}
	}
	first, second := order(1, "k", "first"), order(2, "k", "second")
	check("", "second")
	l.sequence = 1
	first.Complete(nil)
	check("first", "second")
	second.Complete(errors.New("the disk is full"))
	order(2, "other", "has the refused Position").Complete(nil)
	l.sequence = 2
	check("first", "first")
	s.Applied(first.Position)
	check("", "")
	if s.Applied(l.End()); len(s.mu.pending)+len(s.mu.queue) > 0 {
		t.Errorf("still pending: %v", s.mu.pending)
	}
}
