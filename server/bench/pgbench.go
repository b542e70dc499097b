package bench

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/internal/errs"
)

// PgbenchOptions are those of Pgbench; the zero value of each is the default.
type PgbenchOptions struct {
	Rows     int64         // of accounts; default 1,000,000
	Runs     int           // of each side, in turn; default 3
	Duration time.Duration // of a run; default 10 s
	Scripts  []string      // select-only (the default), simple-update, tpcb-like
	Clients  []int         // default 8
	Pprof    string        // as in FlightsOptions
	Progress Progress
}

// Validate gives every fault at once.
func (o PgbenchOptions) Validate() error {
	var faults []error
	if o.Rows < 0 {
		faults = append(faults, errs.New(errs.Invalid, "--rows is %d", o.Rows))
	}
	if o.Runs < 0 {
		faults = append(faults, errs.New(errs.Invalid, "--runs is %d", o.Runs))
	}
	if o.Duration != 0 && o.Duration < time.Second {
		faults = append(faults, errs.New(errs.Invalid, "--duration is %v, want 1s or more", o.Duration))
	}
	for _, script := range o.Scripts {
		if pgbenchScripts[script] == "" {
			faults = append(faults, errs.New(errs.Invalid, "--scripts has %q, want select-only, simple-update or tpcb-like", script))
		}
	}
	for _, n := range o.Clients {
		if n < 1 || n > maxClients {
			faults = append(faults, errs.New(errs.Invalid, "--clients has %d, want 1 to %d", n, maxClients))
		}
	}
	return errors.Join(faults...)
}

func (o PgbenchOptions) withDefaults() PgbenchOptions {
	if o.Rows == 0 {
		o.Rows = 1_000_000
	}
	if o.Runs == 0 {
		o.Runs = 3
	}
	if o.Duration == 0 {
		o.Duration = 10 * time.Second
	}
	if len(o.Scripts) == 0 {
		o.Scripts = []string{"select-only"}
	}
	if len(o.Clients) == 0 {
		o.Clients = []int{8}
	}
	if o.Progress == nil {
		o.Progress = func(string, int64, int64) {}
	}
	return o
}

// maxClients is below the connections that the peer is started with.
const maxClients = 200

// pgbenchScripts are pgbench's built-in scripts of the same names, for any number of accounts. simple-update changes no teller, and records teller 0.
var pgbenchScripts = map[string]string{
	"select-only": `\set aid random(1, :accounts)
SELECT abalance FROM accounts WHERE aid = :aid;
`,
	"simple-update": `\set aid random(1, :accounts)
\set bid random(1, :branches)
\set delta random(-5000, 5000)
BEGIN;
UPDATE accounts SET abalance = abalance + :delta WHERE aid = :aid;
SELECT abalance FROM accounts WHERE aid = :aid;
INSERT INTO history (tid, bid, aid, delta, mtime) VALUES (0, :bid, :aid, :delta, CURRENT_TIMESTAMP);
END;
`,
	"tpcb-like": `\set aid random(1, :accounts)
\set bid random(1, :branches)
\set tid random(1, 10 * :branches)
\set delta random(-5000, 5000)
BEGIN;
UPDATE accounts SET abalance = abalance + :delta WHERE aid = :aid;
SELECT abalance FROM accounts WHERE aid = :aid;
UPDATE tellers SET tbalance = tbalance + :delta WHERE tid = :tid;
UPDATE branches SET bbalance = bbalance + :delta WHERE bid = :bid;
INSERT INTO history (tid, bid, aid, delta, mtime) VALUES (:tid, :bid, :aid, :delta, CURRENT_TIMESTAMP);
END;
`,
}

// branches is pgbench's scale factor for so many accounts.
func branches(accounts int64) int64 { return max(1, accounts/100_000) }

type pgbenchRun struct {
	tps          float64
	transactions int64
	cpu          time.Duration   // of the server
	latencies    []time.Duration // a sample of them
}

// Pgbench runs each script, prepared, with each number of clients, against this server and PostgreSQL 15 in turn.
func Pgbench(ctx context.Context, o PgbenchOptions) (*Result, error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	o = o.withDefaults()
	o.Progress("starting both servers", 0, 0)
	r := &Result{Bench: "pgbench"}
	err := besidePostgres(ctx, o.Pprof, func(sides [2]*side, dir string) error {
		for _, s := range sides {
			if err := fill(ctx, s.conn, o.Rows, func(done int64) { o.Progress("loading "+s.name, done, o.Rows) }); err != nil {
				return fmt.Errorf("loading %s: %w", s.name, err)
			}
		}
		r.check("both tables are equal", agree(ctx, sides, "SELECT count(*), sum(bid), min(aid), max(aid) FROM accounts", 0))
		b := &pgbench{o: o, sides: sides, dir: dir}
		for _, script := range o.Scripts {
			for _, clients := range o.Clients {
				c, err := b.compare(ctx, script, clients)
				if err != nil {
					return err
				}
				r.Cases = append(r.Cases, c)
			}
		}
		for i, s := range sides {
			if b.transfers[i] > 0 {
				r.check(s.name+" has every transfer, and its balances agree", balanced(ctx, s.conn, b.transfers[i]))
			}
		}
		r.summarizeSides(sides)
		return nil
	})
	if err != nil {
		return nil, err
	}
	return r, nil
}

// pgbench runs the program of that name.
type pgbench struct {
	o         PgbenchOptions
	sides     [2]*side
	dir       string
	transfers [2]int64 // writing transactions that each side has acknowledged
}

func (b *pgbench) compare(ctx context.Context, script string, clients int) (Case, error) {
	name := fmt.Sprintf("%s -c %d", script, clients)
	var runs [2][]pgbenchRun
	for n := range b.o.Runs {
		b.o.Progress(name, int64(n), int64(b.o.Runs))
		for i, s := range b.sides {
			run, err := b.run(ctx, s, script, clients)
			if err != nil {
				return Case{}, err
			}
			runs[i] = append(runs[i], run)
			if script != "select-only" {
				b.transfers[i] += run.transactions
			}
		}
	}
	ours, theirs := pgbenchFigures(runs[0]), pgbenchFigures(runs[1])
	return Case{Name: name, Figures: ours, Peer: &theirs, Ratio: round(ours.QPS / theirs.QPS)}, nil
}

// balanced checks TPC-B's conditions of consistency: history has a row for each transfer, and all three kinds of balance have its sum.
func balanced(ctx context.Context, c *pgx.Conn, transfers int64) error {
	got, err := answerRows(ctx, c, `SELECT count(*), sum(delta), (SELECT sum(abalance) FROM accounts), (SELECT sum(tbalance) FROM tellers),
		(SELECT sum(bbalance) FROM branches), coalesce(sum(delta) FILTER (WHERE tid > 0), 0) FROM history`)
	if err != nil {
		return err
	}
	sum, byTellers := got[0][1], got[0][5]
	return same(got, [][]string{{strconv.FormatInt(transfers, 10), sum, sum, byTellers, byTellers, byTellers}}, 0)
}

// fillRows is how many rows one COPY, a transaction, loads.
const fillRows = 100_000

// fill loads pgbench's own tables.
func fill(ctx context.Context, c *pgx.Conn, rows int64, told func(done int64)) error {
	schema := fmt.Sprintf(`CREATE TABLE accounts (aid int PRIMARY KEY, bid int, abalance int, filler text);
		CREATE TABLE branches (bid int PRIMARY KEY, bbalance int, filler text);
		CREATE TABLE tellers (tid int PRIMARY KEY, bid int, tbalance int, filler text);
		CREATE TABLE history (tid int, bid int, aid int, delta int, mtime timestamp, filler text);
		INSERT INTO branches (bid, bbalance) SELECT g, 0 FROM generate_series(1, %d) g;
		INSERT INTO tellers (tid, bid, tbalance) SELECT g, (g - 1) / 10 + 1, 0 FROM generate_series(1, 10 * %[1]d) g`, branches(rows))
	if _, err := c.Exec(ctx, schema); err != nil {
		return err
	}
	filler := strings.Repeat("x", 84)
	for from := int64(1); from <= rows; from += fillRows {
		var lines bytes.Buffer
		for i := from; i < min(from+fillRows, rows+1); i++ {
			fmt.Fprintf(&lines, "%d\t%d\t0\t%s\n", i, i%branches(rows)+1, filler)
		}
		if _, err := c.PgConn().CopyFrom(ctx, &lines, "COPY accounts FROM STDIN"); err != nil {
			return err
		}
		told(min(from+fillRows, rows))
	}
	_, err := c.Exec(ctx, "VACUUM ANALYZE")
	return err
}

// pgbenchSample is the share of transactions whose latency is logged.
const pgbenchSample = "0.05"

func (b *pgbench) run(ctx context.Context, s *side, name string, clients int) (r pgbenchRun, err error) {
	host, port, err := net.SplitHostPort(s.address)
	if err != nil {
		return r, err
	}
	script := filepath.Join(b.dir, name+".sql")
	if err := os.WriteFile(script, []byte(pgbenchScripts[name]), 0o644); err != nil {
		return r, err
	}
	logs, err := os.MkdirTemp(b.dir, "pgbench-")
	if err != nil {
		return r, err
	}
	cmd := exec.CommandContext(ctx, "pgbench", "-n", "-M", "prepared", "-c", strconv.Itoa(clients), "-j", "2",
		"-D", fmt.Sprint("accounts=", b.o.Rows), "-D", fmt.Sprint("branches=", branches(b.o.Rows)),
		"-T", strconv.Itoa(int(b.o.Duration.Seconds())), "-f", script, "-l", "--sampling-rate="+pgbenchSample,
		"-h", host, "-p", port, "-U", "miracledb", s.database)
	cmd.Dir = logs
	cpu := s.cpu()
	out, err := cmd.CombinedOutput()
	if err != nil {
		return r, errs.New(errs.Unavailable, "pgbench: %w\n%s", err, out).WithHint("pgbench comes with postgresql-15 (apt-get install postgresql-15).")
	}
	r, err = parsePgbench(out, logs)
	r.cpu = s.cpu() - cpu
	return r, err
}

var (
	tpsLine    = regexp.MustCompile(`(?m)^tps = ([0-9.]+) `)
	countLine  = regexp.MustCompile(`actually processed: (\d+)`)
	failedLine = regexp.MustCompile(`number of failed transactions: ([1-9]\d*)`)
)

// parsePgbench reads a run's summary and the transaction logs that it left in dir (client, transaction, microseconds, ...).
func parsePgbench(summary []byte, dir string) (r pgbenchRun, err error) {
	m := tpsLine.FindSubmatch(summary)
	if m == nil {
		return r, errs.New(errs.Internal, "pgbench printed no tps:\n%s", summary)
	}
	if r.tps, err = strconv.ParseFloat(string(m[1]), 64); err != nil {
		return r, err
	}
	if m := countLine.FindSubmatch(summary); m != nil {
		r.transactions, _ = strconv.ParseInt(string(m[1]), 10, 64) // digits
	}
	if failed := failedLine.FindSubmatch(summary); failed != nil {
		return r, errs.New(errs.Internal, "%s transactions failed:\n%s", failed[1], summary)
	}
	files, err := filepath.Glob(filepath.Join(dir, "pgbench_log.*"))
	if err != nil {
		return r, err
	}
	for _, name := range files {
		b, err := os.ReadFile(name)
		if err != nil {
			return r, err
		}
		for line := range strings.Lines(string(b)) {
			f := strings.Fields(line)
			if len(f) < 3 {
				return r, errs.New(errs.Internal, "pgbench's log has the line %q", line)
			}
			us, err := strconv.ParseInt(f[2], 10, 64)
			if err != nil {
				return r, err
			}
			r.latencies = append(r.latencies, time.Duration(us)*time.Microsecond)
		}
	}
	return r, nil
}

// pgbenchFigures are the median rate and processor time, and the latencies of all runs together.
func pgbenchFigures(runs []pgbenchRun) Figures {
	var latencies, cpu []time.Duration
	var rates []float64
	for _, r := range runs {
		cpu = append(cpu, r.cpu)
		latencies, rates = append(latencies, r.latencies...), append(rates, r.tps)
	}
	return Figures{QPS: round(medianRate(rates)), CPU: seconds(median(cpu)),
		P50: milliseconds(quantile(latencies, 0.5)), P99: milliseconds(quantile(latencies, 0.99))}
}
