package recovery_test

import (
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/backup"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// history drives one server through random changes, and remembers what it had at some moments.
type history struct {
	t       *testing.T
	r       *rand.Rand
	p       *nodetest.Process
	c       *pgx.Conn
	repo    string
	types   map[string]edgeType // of each relation's column v
	done    []string
	backups int
	moments []pastMoment
}

type pastMoment struct {
	at   time.Time
	rows string
	// covered says that a backup was made before, so that a restore must reach the moment.
	covered bool
}

// Edge values of all types, DDL mixed with DML, produced records, retention and compaction: the relations are the same after a
// kill, and in a restore to any moment that is not refused.
func TestLiveReplayedRestored(t *testing.T) {
	seeds := 2
	if testenv.Conformance() {
		seeds = 40
	}
	for seed := range seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Setenv(nodetest.AheadEnv, "0s") // the log is cleaned all the time
			if seed%2 == 1 {
				t.Setenv("MIRACLEDB_TEST_SPILL", "1")
			}
			if seed%4 < 2 {
				t.Setenv(nodetest.SteadyEnv, "1")
			}
			h := &history{t: t, r: rand.New(rand.NewPCG(uint64(seed), 7)), repo: "file://" + t.TempDir(), types: map[string]edgeType{}}
			h.p = nodetest.StartProcess(t, filepath.Join(t.TempDir(), "data"))
			h.c = h.p.Connect(t)
			nodetest.Exec(t, h.c, edgeSetup...)
			for range 4 {
				for range 60 {
					h.step()
				}
				before := h.dump(h.c)
				h.p = h.p.Restart(t).Await(t)
				h.c = h.p.Connect(t)
				h.same("after a kill", h.dump(h.c), before)
				h.done = append(h.done, "-- kill")
			}
			h.note()
			h.backUp()
			for _, i := range h.r.Perm(len(h.moments))[:min(4, len(h.moments))] {
				h.restore(h.moments[i])
			}
		})
	}
}

func (h *history) same(when, got, want string) {
	h.t.Helper()
	if got != want {
		h.t.Fatalf("%s:\n%s\nafter\n%s", when, difference(got, want), strings.Join(h.done, ";\n"))
	}
}

// run executes a statement that may be refused.
func (h *history) run(statement string) bool {
	_, err := h.c.Exec(h.t.Context(), statement)
	if err == nil {
		h.done = append(h.done, statement)
	} else if strings.Contains(err.Error(), "XX000") || h.c.IsClosed() {
		h.t.Fatalf("%s: %v\nafter\n%s", statement, err, strings.Join(h.done, ";\n"))
	}
	return err == nil
}

func (h *history) step() {
	name := fmt.Sprint("r", h.r.IntN(4))
	switch n := h.r.IntN(40); {
	case n == 0:
		h.backUp()
	case n < 3:
		h.note()
	case n < 5 && !nodetest.OverKafka(): // a cluster does not wait for the stores
		h.clean(name)
	case n < 12:
		h.produce(name)
	case n < 18:
		h.run("BEGIN")
		for range 2 + h.r.IntN(4) {
			if h.run("SAVEPOINT s"); !h.run(h.statement(name)) {
				h.run("ROLLBACK TO s")
			}
		}
		h.run("COMMIT")
	default:
		h.run(h.statement(name))
	}
}

func (h *history) statement(name string) string {
	r, e, id := h.r, h.types[name], h.r.IntN(6)
	if e.name == "" {
		e = fixture.Choose(r, edgeTypes...)
		if r.IntN(4) == 0 {
			e = edgeTypes[len(edgeTypes)-1] // the enum
		}
		h.types[name] = e
		return fmt.Sprintf("CREATE TABLE %s (id int%s, v %s, n int%s) WITH (partitions = %d%s)", name, fixture.Choose(r, " PRIMARY KEY", ""), e.name,
			fixture.Choose(r, "", "", " UNIQUE", " REFERENCES r0 ON DELETE "+fixture.Choose(r, "CASCADE", "SET NULL")), 1+r.IntN(2), fixture.Choose(r, "", "", ", append_only"))
	}
	value := fixture.Choose(r, e.expressions()...)
	if r.IntN(3) > 0 {
		return fixture.Choose(r, fmt.Sprintf("INSERT INTO %s (id, v, n) VALUES (%d, %s, %d)", name, id, value, r.IntN(8)-2),
			fmt.Sprintf("INSERT INTO %s (id, v) VALUES (%d, %s)", name, id, value),
			fmt.Sprintf("UPDATE %s SET v = %s WHERE id >= %d", name, value, id),
			fmt.Sprintf("DELETE FROM %s WHERE id = %d", name, id))
	}
	if r.IntN(12) == 0 {
		delete(h.types, name)
		return "DROP TABLE IF EXISTS " + name + " CASCADE"
	}
	extra := fixture.Choose(r, edgeTypes...)
	return fixture.Choose(r, "ALTER TABLE "+name+" ADD CHECK (n >= 0) NOT VALID", "ALTER TABLE "+name+" ALTER n TYPE "+fixture.Choose(r, "int", "bigint"),
		"ALTER TABLE "+name+" ADD PRIMARY KEY (id)", "ALTER TABLE "+name+" ALTER v SET NOT NULL", "ALTER TABLE "+name+" ALTER v DROP NOT NULL",
		fmt.Sprintf("ALTER TABLE %s ADD x%d %s DEFAULT %s", name, r.IntN(2), extra.name, fixture.Choose(r, extra.expressions()...)),
		fmt.Sprintf("ALTER TABLE %s DROP x%d", name, r.IntN(2)), fmt.Sprintf("ALTER TABLE %s RENAME x%d TO x%d", name, r.IntN(2), r.IntN(2)),
		"TRUNCATE "+name, "ALTER TYPE mood RENAME VALUE "+fixture.Choose(r, "'sad' TO 'blue'", "'blue' TO 'sad'"),
		fmt.Sprintf("CREATE MATERIALIZED VIEW %s_rows AS SELECT id, v FROM %[1]s", name),
		fmt.Sprintf("CREATE MATERIALIZED VIEW %s_sums AS SELECT id %% 2 AS g, count(v), sum(id) FROM %[1]s GROUP BY 1", name))
}

// produce sends a record, also to a topic that no relation has yet.
func (h *history) produce(name string) {
	k := fixture.NewProducer(h.t, h.p.Kafka, kgo.AllowAutoTopicCreation())
	defer k.Close()
	id := h.r.IntN(6)
	rec := &kgo.Record{Topic: name, Value: fixture.Choose(h.r, fmt.Appendf(nil, `{"id":%d,"n":%d}`, id, h.r.IntN(8)-2), fmt.Appendf(nil, `{"id":%d,"v":"sad"}`, id), nil)}
	if rec.Value == nil || h.r.IntN(2) == 0 {
		rec.Key = fmt.Append(nil, id)
	}
	if k.ProduceSync(h.t.Context(), rec).FirstErr() == nil {
		h.done = append(h.done, fmt.Sprintf("-- %s: %s = %s", name, rec.Key, rec.Value))
	}
}

// clean makes a topic give up records, where that is allowed.
func (h *history) clean(name string) {
	k := fixture.NewProducer(h.t, h.p.Kafka)
	defer k.Close()
	admin := kadm.NewClient(k)
	settings := fixture.Choose(h.r, nil, []string{"retention.ms=1", "segment.ms=1"},
		[]string{"cleanup.policy=compact", "segment.ms=1", "min.cleanable.dirty.ratio=0", "delete.retention.ms=0"})
	h.done = append(h.done, fmt.Sprint("-- cleaning ", name, settings))
	if settings == nil {
		var all kadm.Offsets
		all.AddOffset(name, 0, -1, -1)
		_, _ = admin.DeleteRecords(h.t.Context(), all)
		return
	}
	var changes []kadm.AlterConfig
	for _, s := range settings {
		key, value, _ := strings.Cut(s, "=")
		changes = append(changes, kadm.AlterConfig{Name: key, Value: &value})
	}
	_, _ = admin.AlterTopicConfigs(h.t.Context(), changes, name)
}

// dump returns the rows of all tables, streams and views, and the places of rejected records.
func (h *history) dump(c *pgx.Conn) string {
	h.t.Helper()
	nodetest.Exec(h.t, c, "SET miracledb.read = latest")
	var all strings.Builder
	for _, name := range strings.Fields(nodetest.Text(h.t, c, `SELECT relname FROM pg_class WHERE relname ~ '^r\d(_rows|_sums|__rejected)?$' ORDER BY 1`)) {
		if rows, err := nodetest.TextErr(h.t.Context(), c, "SELECT * FROM "+name); err != nil {
			h.t.Fatalf("reading %s: %v\nafter\n%s", name, err, strings.Join(h.done, ";\n"))
		} else if !h.raw(c, name) {
			fmt.Fprintf(&all, "%s\n%s\n", name, fixture.SortLines(rows))
			if !strings.HasSuffix(name, "__rejected") {
				nodetest.Expect(h.t, c, "SELECT f FROM jsonb_array_elements(check_relation('"+name+"')) f WHERE f->'unchecked' IS NULL", "")
			}
		}
	}
	return all.String()
}

// raw reports whether a name is that of a topic without a relation, whose records expire by themselves.
func (h *history) raw(c *pgx.Conn, name string) bool {
	_, err := nodetest.TextErr(h.t.Context(), c, "SELECT _headers FROM "+name+" LIMIT 0")
	return err == nil
}

func (h *history) note() {
	rows := h.dump(h.c)
	h.moments = append(h.moments, pastMoment{time.Now(), rows, h.backups > 0})
	h.done = append(h.done, fmt.Sprint("-- moment ", h.moments[len(h.moments)-1].at))
}

func (h *history) backUp() {
	h.t.Helper()
	answer, err := http.Post("http://"+h.p.HTTP+"/v1/backups", "application/json", strings.NewReader(fmt.Sprintf(`{"repo": %q}`, h.repo)))
	if err != nil {
		h.t.Fatal(err)
	}
	defer func() { _ = answer.Body.Close() }()
	if text, err := io.ReadAll(answer.Body); err != nil || !strings.Contains(string(text), `"backup":`) {
		h.t.Fatalf("the backup: %s, %v", text, err)
	}
	h.backups++
	h.done = append(h.done, "-- backup")
}

func (h *history) restore(m pastMoment) {
	h.t.Helper()
	store, err := backup.Open(h.repo)
	if err != nil {
		h.t.Fatal(err)
	}
	dir := filepath.Join(h.t.TempDir(), "data")
	_, err = node.Restore(h.t.Context(), backup.RestoreOptions{TakeOver: true, Store: store, Data: dir, Target: backup.Target{Time: m.at}})
	if errs.Is(err, errs.NotFound) && (!m.covered || nodetest.OverKafka()) { // a cluster keeps no dropped topic for the next backup
		return
	}
	if err != nil {
		h.t.Fatalf("restoring to %v: %v\nafter\n%s", m.at, err, strings.Join(h.done, ";\n"))
	}
	p := nodetest.StartProcess(h.t, dir)
	defer p.Kill()
	h.same(fmt.Sprint("restored to ", m.at), h.dump(p.Connect(h.t)), m.rows)
}
