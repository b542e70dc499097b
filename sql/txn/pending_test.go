package txn

import (
	"errors"
	"testing"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/plan"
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
		s.mu.lastAppend = log.NewTicket(log.Appended{Position: log.Position{Sequence: sequence}})
		s.setPending(&pendingRow{res: Resource{table.ID, key}, row: []byte(value), ticket: s.mu.lastAppend})
		s.tryEarlyAck(s.Begin(ReadCommitted), s.mu.lastAppend.Position)
		return s.mu.lastAppend
	}
	check := func(reader, writer string) {
		t.Helper()
		read, _, err := s.Acknowledged(t.Context(), table, []byte("k"))
		var newest []byte
		if p := s.findPending(Resource{table.ID, "k"}); p != nil {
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
	if s.Applied(l.End()); s.mu.pending.len()+len(s.mu.pendingQueue) > 0 {
		t.Errorf("still pending: %v", s.mu.pending)
	}
}

// An UPDATE that skips a row because of a commit that is not durable yet appends nothing. It must not report success if that commit fails.
func TestCommitWithoutChangesAwaitsWhatItHasSeen(t *testing.T) {
	for outcome, want := range map[error]codes.Code{nil: "", log.ErrNotLeader: codes.SerializationFailure} {
		s, ticket := New(Options{Rows: noRows{}}), log.NewTicket(log.Appended{Position: log.Position{Sequence: 1}})
		s.setPending(&pendingRow{res: Resource{7, "k"}, row: []byte("newer"), ticket: ticket})
		tx := s.Begin(ReadCommitted)
		if v, err := tx.LockNewest(t.Context(), 7, []byte("k"), ToWrite(plan.ForNoKeyUpdate), 0); err != nil || !v.Exists {
			t.Fatal(v, err)
		}
		go ticket.Complete(outcome)
		_, err := tx.Commit(t.Context(), time.Time{})
		if e, _ := errors.AsType[*errs.Error](err); err == nil && want != "" || err != nil && (e == nil || e.State != want) {
			t.Errorf("after a commit that ends with %v: %v, want %q", outcome, err, want)
		}
	}
}

// noRows is a heap that must not be asked.
type noRows struct{ Rows }
