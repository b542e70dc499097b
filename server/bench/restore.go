package bench

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/internal/errs"
)

// RestoreOptions say how large the database of Restore is.
type RestoreOptions struct {
	// Rows is the size of the table. Default 1,000,000.
	Rows     int64
	Progress Progress
}

const (
	minRestoreRows = 1000
	// restoreChunk is how many rows one statement of the load inserts.
	restoreChunk = 100_000
	restoreSums  = "SELECT count(*)::text || ' ' || sum(amount)::text || ' ' || sum(length(note))::text FROM orders"
)

// Validate reports every fault at once.
func (o RestoreOptions) Validate() error {
	if o.Rows != 0 && o.Rows < minRestoreRows {
		return errs.New(errs.Invalid, "the table needs at least %d rows, not %d", minRestoreRows, o.Rows)
	}
	return nil
}

// restoring is one run of Restore.
type restoring struct {
	RestoreOptions
	dir    string
	own    *server
	peer   *pgBackRest
	sides  [2]*side
	result *Result
}

// Restore measures backups, restores and repositories beside PostgreSQL 15 with pgBackRest, on the same rows. A restore lasts until the copy
// answers a query. Ratios are of times and sizes. The top level has the restore.
func Restore(ctx context.Context, o RestoreOptions) (_ *Result, err error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	o.Rows = cmp.Or(o.Rows, 1_000_000)
	if o.Progress == nil {
		o.Progress = func(string, int64, int64) {}
	}
	b := &restoring{RestoreOptions: o, result: &Result{Bench: "restore"}, sides: [2]*side{{name: "MiracleDB"}, {name: "PostgreSQL"}}}
	if b.dir, err = os.MkdirTemp("", "miracledb-bench-"); err != nil {
		return nil, err
	}
	defer func() { _ = os.RemoveAll(b.dir) }()
	if b.peer, err = startPgBackRest(ctx); err != nil {
		return nil, err
	}
	defer b.peer.close()
	if b.own, _, err = startServer(ctx, filepath.Join(b.dir, "data"), ""); err != nil {
		return nil, err
	}
	defer b.own.kill()
	for i, connect := range []func(context.Context) (*pgx.Conn, error){b.own.connect, b.peer.connect} {
		if b.sides[i].conn, err = connect(ctx); err != nil {
			return nil, err
		}
		defer func() { _ = b.sides[i].conn.Close(ctx) }()
	}
	for _, step := range []func(context.Context) error{b.load, b.backUp, b.restore} {
		if err := step(ctx); err != nil {
			return nil, err
		}
	}
	return b.result, nil
}

func (b *restoring) both(ctx context.Context, statement string) error {
	if err := b.sides[0].exec(ctx, statement); err != nil {
		return err
	}
	return b.sides[1].exec(ctx, statement)
}

func (b *restoring) load(ctx context.Context) error {
	err := b.both(ctx, "CREATE TABLE orders (id bigint PRIMARY KEY, customer int NOT NULL, amount numeric(12,2) NOT NULL, placed timestamptz NOT NULL, note text)")
	for from := int64(0); from < b.Rows && err == nil; from += restoreChunk {
		b.Progress("loading", from, b.Rows)
		err = b.both(ctx, fmt.Sprintf(`INSERT INTO orders SELECT i, i * 7919 %% 100000, i * 31 %% 100000 / 100.0, timestamptz '2026-01-01Z' + i * interval '1 second',
			'order ' || i || ' ' || md5(i::text) || md5((-i)::text) FROM generate_series(%d::bigint, %d) i`, from+1, min(from+restoreChunk, b.Rows)))
	}
	if err != nil {
		return err
	}
	return b.peer.beginArchiving(ctx, b.sides[1])
}

// miracledb runs a command of this program.
func runSelf(ctx context.Context, args ...string) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	if out, err := exec.CommandContext(ctx, self, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("miracledb %s: %w: %s", args[0], err, bytes.TrimSpace(out))
	}
	return nil
}

// timed adds a case with the times of our step and the peer's, which may be nil.
func (b *restoring) timed(name string, ours, theirs func() error) error {
	b.Progress(name, 0, 0)
	c, began := Case{Name: name}, time.Now()
	if err := ours(); err != nil {
		return err
	}
	c.Seconds, began = seconds(time.Since(began)), time.Now()
	if theirs != nil {
		if err := theirs(); err != nil {
			return err
		}
		c.Peer = &Figures{Seconds: seconds(time.Since(began))}
		c.Ratio = round(c.Seconds / c.Peer.Seconds)
	}
	b.result.Cases = append(b.result.Cases, c)
	return nil
}

func (b *restoring) repo() string { return filepath.Join(b.dir, "repo") }

func (b *restoring) backUp(ctx context.Context) error {
	ours := func() error {
		return runSelf(ctx, "backup", "create", "--server", "http://"+b.own.http, "--repo", b.repo())
	}
	if err := b.timed("first backup", ours, func() error { return b.peer.run(ctx, "backup", "--type=full") }); err != nil {
		return err
	}
	if err := b.both(ctx, "UPDATE orders SET amount = amount + 1 WHERE id % 100 = 0"); err != nil {
		return err
	}
	if err := b.timed("backup after 1 % has changed", ours, func() error { return b.peer.run(ctx, "backup", "--type=incr") }); err != nil {
		return err
	}
	own, peer := Figures{Size: mibBelow(b.repo())}, Figures{Size: mibBelow(b.peer.repo())}
	b.result.Cases = append(b.result.Cases, Case{Name: "repository", Figures: own, Peer: &peer, Ratio: round(own.Size / peer.Size)},
		Case{Name: "data directory", Figures: Figures{Size: mibBelow(b.own.dir)}})
	return nil
}

func mibBelow(dir string) float64 {
	size := int64(0)
	_ = filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
		if err == nil && info.Mode().IsRegular() { // a running server's files come and go
			size += info.Size()
		}
		return nil
	})
	return round(float64(size) / (1 << 20))
}

func (b *restoring) restore(ctx context.Context) error {
	var want string
	if err := b.sides[1].conn.QueryRow(ctx, restoreSums).Scan(&want); err != nil {
		return err
	}
	for i, c := range []struct {
		name string
		args []string
	}{
		{"restore", []string{"restore", "--repo", b.repo(), "--to-latest"}},
		{"restore without history", []string{"restore", "--repo", b.repo(), "--to-latest", "--without-history"}},
		{"branch", []string{"branch", "--server", "http://" + b.own.http}},
	} {
		if err := b.copyOnce(ctx, c.name, want, i < 2, c.args); err != nil {
			return err
		}
		if last := b.result.Cases[len(b.result.Cases)-1]; i == 0 {
			b.result.Figures, b.result.Peer, b.result.Ratio = last.Figures, last.Peer, last.Ratio
		}
	}
	return nil
}

// copyOnce times a command that builds a data directory and the start on it, and then checks the rows of the copies.
func (b *restoring) copyOnce(ctx context.Context, name, want string, beside bool, args []string) error {
	var own *server
	var peer *postgres
	data := filepath.Join(b.dir, "copy")
	defer func() {
		if own != nil {
			own.kill()
		}
		_ = os.RemoveAll(data)
		if peer != nil {
			peer.close()
		}
	}()
	var theirs func() error
	if beside {
		theirs = func() (err error) { peer, err = b.peer.restore(ctx); return err }
	}
	err := b.timed(name, func() error {
		if err := runSelf(ctx, append(args, "--data", data)...); err != nil {
			return err
		}
		started, _, err := startServer(ctx, data, "")
		if err != nil {
			return err
		}
		own = started
		_, err = askOnce(ctx, own.connect, "SELECT note FROM orders WHERE id = 1")
		return err
	}, theirs)
	if err != nil {
		return err
	}
	check := func(who string, connect func(context.Context) (*pgx.Conn, error)) {
		got, err := askOnce(ctx, connect, restoreSums)
		if err == nil && got != want {
			err = fmt.Errorf("its sums are %s, want %s", got, want)
		}
		b.result.checkCase("copies have the rows", who, err)
	}
	check(name, own.connect)
	if beside {
		check("pgBackRest", peer.connect)
	}
	return nil
}

func askOnce(ctx context.Context, connect func(context.Context) (*pgx.Conn, error), query string) (answer string, err error) {
	c, err := connect(ctx)
	if err != nil {
		return "", err
	}
	defer func() { _ = c.Close(ctx) }()
	err = c.QueryRow(ctx, query).Scan(&answer)
	return answer, err
}
