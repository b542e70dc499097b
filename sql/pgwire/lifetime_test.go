package pgwire_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"time"
	"unicode/utf16"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

func state(err error) string {
	var pe *pgconn.PgError
	if errors.As(err, &pe) {
		return pe.Code
	}
	return ""
}

// A session that is ended from outside, or by its own patience, says why and keeps no locks.
func TestEndedSessions(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	for _, end := range []struct{ setting, then, want string }{
		{"", "SELECT 1", "57P01"},
		{"SET idle_in_transaction_session_timeout = '100ms'", "SELECT 1", "25P03"},
	} {
		other, err := pgx.Connect(t.Context(), s.DSN())
		if err != nil {
			t.Fatal(err)
		}
		nodetest.Exec(t, other, "BEGIN", "SELECT pg_advisory_xact_lock(1)")
		if end.setting != "" {
			nodetest.Exec(t, other, end.setting)
		} else if err := c.QueryRow(t.Context(), "SELECT pg_terminate_backend($1, 5000)", int32(other.PgConn().PID())).Scan(new(bool)); err != nil {
			t.Fatal(err)
		}
		nodetest.Eventually(t, c, "SELECT pg_try_advisory_lock(1)", "t")
		nodetest.Exec(t, c, "SELECT pg_advisory_unlock_all()")
		if _, err := other.Exec(t.Context(), end.then); state(err) != end.want {
			t.Errorf("%s %s: %v, want %s", end.setting, end.then, err, end.want)
		}
		_ = other.Close(context.Background())
	}
	idle := s.Connect(t)
	nodetest.Exec(t, idle, "SET idle_session_timeout = '100ms'")
	time.Sleep(300 * time.Millisecond)
	if _, err := idle.Exec(t.Context(), "SELECT 1"); state(err) != "57P05" {
		t.Errorf("an idle session: %v", err)
	}
}

// The protocol's prepared statements and those of PREPARE have one table, and RESET goes back to the start packet's values.
func TestPooledSession(t *testing.T) {
	s := nodetest.Start(t)
	c, err := pgconn.Connect(t.Context(), s.DSN()+"&application_name=pool")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Close(context.Background()) }()
	run := func(text, want string) {
		t.Helper()
		if _, err := c.Exec(t.Context(), text).ReadAll(); state(err) != want {
			t.Errorf("%s: %v, want %q", text, err, want)
		}
	}
	for _, forget := range []string{"DEALLOCATE p", "DISCARD ALL", "DEALLOCATE ALL"} {
		if _, err := c.Prepare(t.Context(), "p", "SELECT 1", nil); err != nil {
			t.Fatalf("after %s: %v", forget, err)
		}
		run("EXECUTE p", "")
		run("PREPARE p AS SELECT 2", "42P05")
		run("SET application_name = 'other'", "")
		run(forget, "")
		run("EXECUTE p", "26000")
	}
	run("RESET ALL", "")
	if got := c.ParameterStatus("application_name"); got != "pool" {
		t.Errorf("application_name is %q after RESET ALL", got)
	}
}

// COPY's binary signature comes in one message with the first row, and a file of another encoding is refused by name.
func TestCopyMessages(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (a int, b text)")
	for query, want := range map[string]int{"SELECT 1": 2, "SELECT 1 WHERE false": 1} {
		f := c.PgConn().Frontend()
		f.Send(&pgproto3.Query{String: "COPY (" + query + ") TO STDOUT (FORMAT binary)"})
		if err := f.Flush(); err != nil {
			t.Fatal(err)
		}
		n := 0
		for done := false; !done; {
			m, err := f.Receive()
			if err != nil {
				t.Fatal(err)
			}
			switch m := m.(type) {
			case *pgproto3.CopyData:
				if n == 0 && !bytes.HasPrefix(m.Data, []byte(copySignature)) || len(m.Data) == len(copySignature) {
					t.Errorf("%s: message %d is %q", query, n, m.Data)
				}
				n++
			case *pgproto3.ReadyForQuery:
				done = true
			}
		}
		if n != want {
			t.Errorf("%s: %d messages", query, n)
		}
	}
	var file bytes.Buffer
	for _, u := range utf16.Encode([]rune("\ufeffa,b\r\n1,x\r\n")) {
		file.Write([]byte{byte(u), byte(u >> 8)})
	}
	_, err := c.PgConn().CopyFrom(t.Context(), &file, "COPY t FROM STDIN (FORMAT csv, HEADER)")
	var pe *pgconn.PgError
	if !errors.As(err, &pe) || pe.Code != "22021" || !strings.Contains(pe.Hint, "UTF-16") || !strings.Contains(pe.Detail, "line 1") {
		t.Errorf("a file in UTF-16: %v", err)
	}
}

func TestBinaryCopyRefusesAFileThatIsNotWhole(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (a text)")
	const file = copySignature + "\x00\x01\x00\x00\x00\x01a" + "\xff\xff"
	withOIDs := file[:12] + "\x01" + file[13:]
	for input, want := range map[string]string{file: "", "": "22P04", file + file: "22P04", copySignature[:18] + "\x08abc": "22P04", withOIDs: "22P04"} {
		for _, r := range []io.Reader{strings.NewReader(input), iotest.OneByteReader(strings.NewReader(input))} {
			_, err := c.PgConn().CopyFrom(t.Context(), r, "COPY t FROM STDIN (FORMAT binary)")
			if state(err) != want {
				t.Errorf("%q: %v, want the state %q", input, err, want)
			}
		}
	}
}

// Drivers fail to decode an error that is not valid UTF-8.
func TestErrorDetailIsCutBetweenCharacters(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (a text CHECK (a = ''))")
	_, err := c.Exec(t.Context(), "INSERT INTO t VALUES (repeat('€', 30))")
	pe, ok := errors.AsType[*pgconn.PgError](err)
	if want := "Failing row contains (" + strings.Repeat("€", 21) + "...)."; !ok || pe.Detail != want {
		t.Errorf("%#v, want the detail %q", err, want)
	}
}

// copySignature begins a binary COPY (PostgreSQL, COPY, Binary Format): signature, flags, extension length.
const copySignature = "PGCOPY\n\xff\r\n\x00\x00\x00\x00\x00\x00\x00\x00\x00"
