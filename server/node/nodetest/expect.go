package nodetest

import (
	"errors"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// Expect checks the rows of a query, in the form of Text.
func Expect(t testing.TB, c *pgx.Conn, query, want string) {
	t.Helper()
	if got := Text(t, c, query); got != want {
		t.Errorf("%s gives\n%s\nwant\n%s", query, got, want)
	}
}

// Refused checks that statements fail with a SQLSTATE.
func Refused(t testing.TB, c *pgx.Conn, statements, state string) {
	t.Helper()
	_, err := TextErr(t.Context(), c, statements)
	if e, ok := errors.AsType[*pgconn.PgError](err); !ok || e.Code != state {
		t.Errorf("%s: got %v, want SQLSTATE %s", statements, err, state)
	}
}
