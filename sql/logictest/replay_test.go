package logictest

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/miracledb/miracledb/backup"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/broker"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/runner"
)

// replay answers queries on a replica that has computed its stores from a copy of the log. A new replica starts whenever the log has grown.
// Over Apache Kafka it is a follower on a new directory.
type replay struct {
	direct
	server *embedded
	at     log.Position
	dsn    string
	stop   func() error
}

func newReplay(t *testing.T, s *embedded) *replay {
	e := &replay{server: s, stop: func() error { return nil }}
	t.Cleanup(func() {
		if err := e.stop(); err != nil {
			t.Error(err)
		}
	})
	return e
}

func (e *replay) query(r *run, c *pgconn.PgConn, m message) (answer, string) {
	if !r.idle() {
		return answer{}, inBlock
	}
	if len(r.must(c, "SELECT FROM pg_class WHERE relpersistence = 't'")) > 0 {
		return answer{}, "temporary tables"
	}
	if e.at != e.server.Log.End() {
		if err := errors.Join(e.stop(), e.start(r.t)); err != nil {
			r.t.Fatalf("line %s: replaying the log: %v", m.line, err)
		}
	}
	if e.dsn == "" {
		return answer{}, "the cluster has deleted a topic that a replay needs"
	}
	// The replica's session gets the settings and the role of the script's.
	state := r.must(c, `SELECT current_database()::text UNION ALL
		SELECT format('SELECT set_config(%L, %L, false)', name, current_setting(name)) FROM pg_settings WHERE source = 'session' UNION ALL
		SELECT format('SET ROLE %I', current_user)`)
	replica, err := r.connect(e.dsn, state[0])
	if err != nil {
		r.t.Fatal(err)
	}
	defer hangUp(replica)
	r.must(replica, strings.Join(state[1:], ";"))
	a := r.send(replica, m.text)
	if pg, ok := errors.AsType[*pgconn.PgError](a.err); ok && pg.Detail == "This node is a follower." {
		return answer{}, "needs the writer"
	}
	if nodetest.OverKafka() && strings.Contains(m.text, "relpersistence") {
		return answer{}, "a follower calls unlogged tables permanent"
	}
	return a, ""
}

// start does not use nodetest, whose Stop would replay the log a second time.
func (e *replay) start(t *testing.T) error {
	e.stop = func() error { return nil }
	dir := t.TempDir()
	e.at, e.dsn = e.server.Log.End(), ""
	free := node.Address{HostPort: "127.0.0.1:0", Asked: true}
	c := node.Config{Data: filepath.Join(dir, "data"), PG: free, HTTP: free}
	if b, embedded := e.server.Log.(*broker.Broker); embedded {
		if err := copyLog(t.Context(), b, filepath.Join(dir, "links"), filepath.Join(c.Data, backup.LogFolder)); err != nil {
			return err
		}
		c.Kafka = free
	} else {
		c.Brokers, c.Follow = []string{e.server.Kafka}, true
	}
	n, err := node.Open(c, slog.New(slog.DiscardHandler))
	if c.Follow && errors.Is(err, runner.ErrIncompleteLog) {
		return nil
	}
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- n.Run(ctx) }()
	select {
	case <-n.Ready():
	case err := <-done:
		cancel()
		return errors.Join(errors.New("the replica ended while it started"), err, n.Close())
	}
	_, address, _ := n.Addresses()
	e.dsn = "postgres://miracledb@" + address + "/miracledb?sslmode=disable"
	e.stop = func() error {
		cancel()
		return errors.Join(<-done, n.Close(), os.RemoveAll(dir))
	}
	return nil
}

// copyLog copies a running log. The links share their bytes with it, so a second server must not open them.
func copyLog(ctx context.Context, b *broker.Broker, links, to string) error {
	linked, err := b.Link(ctx, links)
	if err != nil {
		return err
	}
	for _, f := range linked.Files {
		if err := copyPrefix(f.Path, filepath.Join(to, strings.TrimPrefix(f.Path, links)), f.Size); err != nil {
			return err
		}
	}
	return nil
}

func copyPrefix(from, to string, size int64) error {
	if err := os.MkdirAll(filepath.Dir(to), 0o700); err != nil {
		return err
	}
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.Create(to)
	if err != nil {
		return err
	}
	_, err = io.CopyN(out, in, size)
	return errors.Join(err, out.Close())
}
