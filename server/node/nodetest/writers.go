package nodetest

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// Outcome is what a client knows of a write.
type Outcome int

// The outcomes.
const (
	// Unknown is 08007, or a connection that has ended without an answer.
	Unknown Outcome = iota
	Acknowledged
	Failed
)

// OutcomeOf judges the error of a statement that commits by itself.
func OutcomeOf(err error) Outcome {
	e, answered := errors.AsType[*pgconn.PgError](err)
	switch {
	case err == nil:
		return Acknowledged
	case answered && e.Severity == "ERROR" && e.Code != "08007":
		return Failed
	}
	return Unknown
}

// Writers run a statement again and again on whichever member leads. pgx finds that by itself.
type Writers struct {
	stop    context.CancelFunc
	running sync.WaitGroup
	mu      struct {
		sync.Mutex
		outcomes     []Outcome
		acknowledged int
	}
}

// StartWriters starts n clients. Their statement gets a new number as $1 each time, counted from 0.
func (c *Cluster) StartWriters(t testing.TB, n int, statement string) *Writers {
	ctx, stop := context.WithCancel(context.Background())
	w, dsn := &Writers{stop: stop}, c.DSN()
	for range n {
		w.running.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(time.Duration(20+2*n) * time.Millisecond) {
				if conn, err := pgx.Connect(ctx, dsn); err == nil {
					for ctx.Err() == nil && !conn.IsClosed() {
						w.write(t, conn, statement)
					}
					_ = conn.Close(context.Background())
				}
			}
		})
	}
	t.Cleanup(func() { w.Stop() })
	return w
}

func (w *Writers) write(t testing.TB, conn *pgx.Conn, statement string) {
	w.mu.Lock()
	number := len(w.mu.outcomes)
	w.mu.outcomes = append(w.mu.outcomes, Unknown)
	w.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	_, err := conn.Exec(ctx, statement, number)
	if e, ok := errors.AsType[*pgconn.PgError](err); ok && e.Code != "40001" && e.Code != "08007" && e.Code != "57P01" && e.Code != "53100" || ctx.Err() != nil {
		t.Errorf("%s: %v", statement, err)
	}
	w.mu.Lock()
	w.mu.outcomes[number] = OutcomeOf(err)
	if err == nil {
		w.mu.acknowledged++
	}
	w.mu.Unlock()
	time.Sleep(2 * time.Millisecond) // leaves the members some of a small machine
}

func (w *Writers) acknowledged() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.mu.acknowledged
}

// Await waits until n more writes are acknowledged.
func (w *Writers) Await(t testing.TB, n int) {
	t.Helper()
	want := w.acknowledged() + n
	Until(t, "acknowledged writes", func() bool { return w.acknowledged() >= want })
}

// Stop waits for the writes under way, and returns the outcomes by number.
func (w *Writers) Stop() []Outcome {
	w.stop()
	w.running.Wait()
	return w.mu.outcomes
}
