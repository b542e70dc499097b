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

// session is one connection to a server.
type session struct {
	conn *pgconn.PgConn
	// notices are the messages of the notices and warnings that have arrived.
	notices []string
}

func (c client) connect(to *server) (*session, error) { return c.connectWith(to, "") }

// connectWith adds parameters to the URL.
func (c client) connectWith(to *server, parameters string) (*session, error) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	config, err := pgconn.ParseConfig("postgres://miracledb:unused@" + to.Address + pgPort + "/miracledb?sslmode=disable&timezone=UTC" + parameters)
	if err != nil {
		return nil, err
	}
	s := &session{}
	config.DialFunc = c.dial
	config.OnNotice = func(_ *pgconn.PgConn, n *pgconn.Notice) { s.notices = append(s.notices, n.Message) }
	if s.conn, err = pgconn.ConnectConfig(ctx, config); err != nil {
		return nil, errors.Join(errNotSent, err)
	}
	return s, nil
}

func (s *session) close() { _ = s.conn.Close(context.Background()) } // The server rolls back what is open.

// exec runs statements, and returns the rows of each.
func (s *session) exec(statements ...string) ([][]row, error) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	results, err := s.conn.Exec(ctx, strings.Join(statements, "; ")).ReadAll()
	if err != nil {
		return nil, err
	}
	all := make([][]row, len(results))
	for i, result := range results {
		all[i] = rowsOf(result)
	}
	return all, nil
}

// query is exec in a session of its own.
func (c client) query(to *server, statements ...string) ([][]row, error) {
	s, err := c.connect(to)
	if err != nil {
		return nil, err
	}
	defer s.close()
	return s.exec(statements...)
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
