package bench

import (
	"errors"
	"regexp"
	"slices"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/testenv"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// All 22 queries give one node's answers when orders, lineitem and partsupp are sharded streams. The last has another key, so its
// joins with lineitem run at the coordinator. In the long form a worker is killed beside every third query.
func TestTPCHOverShards(t *testing.T) {
	testenv.OnlyInConformance(t)
	if testing.Short() {
		t.Skip("it installs the generator, and starts Apache Kafka")
	}
	ctx, dir, quiet := t.Context(), t.TempDir(), func(string, int64, int64) {}
	data, err := generateTPCH(ctx, minTPCHScale, quiet)
	if errs.Is(err, errs.Unavailable) {
		testenv.Need(t, "tpchgen-cli from PyPI", err)
	}
	must(t, err)
	shards := []string{"1/2", "2/2"}
	if testenv.Conformance() {
		shards = append(shards, "2/2")
	}
	set, err := startShards(ctx, dir, testenv.Kafka(t), shards...)
	must(t, err)
	defer set.close()
	conn, err := set.writer(ctx)
	must(t, err)
	single, _, err := startServer(ctx, dir+"/single", "")
	must(t, err)
	defer single.kill()
	alone, err := single.connect(ctx)
	must(t, err)
	must(t, data.load(ctx, alone, quiet))
	keyed := regexp.MustCompile(`, primary key \((o_orderkey|l_orderkey|ps_partkey)[^)]*\)\)`)
	_, err = answerRows(ctx, conn, keyed.ReplaceAllString(tpchSchema(), ") with (append_only, partitions = 6, shard_key = '$1')"))
	must(t, err)
	for _, table := range tpchTables {
		_, err := data.copyTable(ctx, conn, table)
		must(t, err)
	}
	must(t, awaitAnswer(ctx, conn, "SELECT count(*) FROM lineitem", 60175))
	if plan, err := answerRows(ctx, conn, "EXPLAIN TABLE partsupp"); err != nil || !slices.ContainsFunc(plan, func(r []string) bool { return r[0] == "Part 1, in every shard:" }) {
		t.Fatalf("partsupp is not sharded: %v %v", plan, err)
	}
	for i, q := range tpchQueries() {
		want, err := answerRows(ctx, alone, q.sql)
		must(t, err)
		revive := func() {}
		if testenv.Conformance() && i%3 == 0 {
			revive = killBeside(t, set.nodes[1+i%2], conn)
		}
		got, err := answerRows(ctx, conn, q.sql)
		if e, ok := errors.AsType[*pgconn.PgError](err); ok && e.Code == "40001" && testenv.Conformance() { // the kill came after the first rows
			got, err = answerRows(ctx, conn, q.sql)
		}
		if err == nil {
			err = q.same(got, want)
		}
		if revive(); err != nil {
			t.Errorf("%s: %v", q.name, err)
		}
	}
}

// killBeside kills a node soon. revive starts it again, and waits until the coordinator has it answer.
func killBeside(t *testing.T, s *server, conn *pgx.Conn) (revive func()) {
	killed := make(chan struct{})
	go func() {
		defer close(killed)
		s.kill()
	}()
	return func() {
		<-killed
		_, err := s.start(t.Context())
		must(t, err)
		worker := regexp.MustCompile(regexp.QuoteMeta(s.flags[slices.Index(s.flags, "--cluster")+1]) + " ")
		var plan [][]string
		answers := func() bool {
			plan, err = answerRows(t.Context(), conn, "EXPLAIN ANALYZE SELECT count(*) FROM partsupp")
			return slices.ContainsFunc(plan, func(r []string) bool { return worker.MatchString(r[0]) })
		}
		if timeout := until(t.Context(), "the restarted worker", answers); timeout != nil {
			t.Fatalf("%v\nthe last plan: %v, %v\nthe worker %s printed:\n%s", timeout, plan, err, worker, s.output.String())
		}
	}
}

func TestShards(t *testing.T) {
	if !testenv.Conformance() {
		t.Skip("nine sets of nodes and a Kafka broker take a minute: make conformance")
	}
	r, err := Shards(t.Context(), ShardsOptions{Records: 20_000, Jars: testenv.KafkaJars(t)})
	must(t, err)
	if err := r.Err(); err != nil || len(r.Checks) != 2+len(flightViews) || len(r.Cases) != 7*5+3*2 {
		t.Errorf("%v %+v", err, r)
	}
}
