package simulation

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/miracledb/miracledb/server/simulation/machine"
)

// client is the machine from which all requests come.
type client struct{ *machine.Process }

func (c client) dial(ctx context.Context, _, address string) (net.Conn, error) {
	return c.Dial(ctx, address)
}

// errNotSent says that a request has not reached a server, and so has had no effect.
var errNotSent = errors.New("the request was not sent")

// query runs statements in a session of their own, and returns the rows of each.
func (c client) query(s *server, statements ...string) ([][]row, error) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	config, err := pgconn.ParseConfig("postgres://miracledb:unused@" + s.Address + pgPort + "/miracledb?sslmode=disable&timezone=UTC")
	if err != nil {
		return nil, err
	}
	config.DialFunc = c.dial
	conn, err := pgconn.ConnectConfig(ctx, config)
	if err != nil {
		return nil, errors.Join(errNotSent, err)
	}
	defer func() { _ = conn.Close(ctx) }() // The session has nothing open.
	results, err := conn.Exec(ctx, strings.Join(statements, "; ")).ReadAll()
	if err != nil {
		return nil, err
	}
	all := make([][]row, len(results))
	for i, result := range results {
		all[i] = rowsOf(result)
	}
	return all, nil
}

func rowsOf(result *pgconn.Result) (rows []row) {
	for _, values := range result.Rows {
		r := row{}
		for i, value := range values {
			if value != nil {
				r[result.FieldDescriptions[i].Name] = string(value)
			}
		}
		rows = append(rows, r)
	}
	return rows
}

// snapshot runs queries at one Position.
func (c client) snapshot(s *server, queries ...string) ([][]row, error) {
	results, err := c.query(s, slices.Concat([]string{"BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY"}, queries, []string{"COMMIT"})...)
	if err != nil {
		return nil, err
	}
	return results[1 : len(results)-1], nil
}

// rows runs statements, and returns the rows of the last.
func (c client) rows(s *server, statements ...string) ([]row, error) {
	results, err := c.query(s, statements...)
	if err != nil {
		return nil, err
	}
	return results[len(results)-1], nil
}

// stateOf returns the SQLSTATE of an error, or "".
func stateOf(err error) string {
	if e, ok := errors.AsType[*pgconn.PgError](err); ok {
		return e.Code
	}
	return ""
}

// outcomeOfSQL tells from the error of a transaction whether it has committed.
func outcomeOfSQL(err error) outcome {
	state := stateOf(err)
	switch {
	case err == nil:
		return acknowledged
	case errors.Is(err, errNotSent):
		return refused
	case state == "", state == "40003", state == "57P01", strings.HasPrefix(state, "08"):
		return unknown
	}
	return refused
}
