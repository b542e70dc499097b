package postgres_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

// In these statements $t is a table, $i a new number, $k a small random one, $c a column that may have been added, and $l a label of the table's enum.
var (
	randomTables = []string{
		"CREATE TABLE $t (id int PRIMARY KEY, $columns)",
		"CREATE TABLE $t (id int, $columns); ALTER TABLE $t REPLICA IDENTITY FULL",
		"CREATE TABLE $t (id int NOT NULL, $columns); CREATE UNIQUE INDEX $t_id ON $t (id); ALTER TABLE $t REPLICA IDENTITY USING INDEX $t_id",
		"CREATE TABLE $t (id int, $columns, PRIMARY KEY (id, part)) PARTITION BY LIST (part); CREATE TABLE $t_0 PARTITION OF $t FOR VALUES IN (0); " +
			"CREATE TABLE $t_1 PARTITION OF $t FOR VALUES IN (1)",
		"CREATE TABLE $t (id int, $columns) PARTITION BY LIST (part); CREATE TABLE $t_0 PARTITION OF $t (PRIMARY KEY (id)) FOR VALUES IN (0); " +
			"CREATE TABLE $t_1 PARTITION OF $t (PRIMARY KEY (id)) FOR VALUES IN (1)",
	}
	randomRows = []string{
		"INSERT INTO $t (id, part, n, e) VALUES ($i, $i % 2, $k, '$l')", "INSERT INTO $t (id, part, d) VALUES ($i, 0, $k * 30)",
		"INSERT INTO $t (id, part, doc) SELECT id, 1, " + toasted + " FROM (VALUES ($i)) v (id)", "UPDATE $t SET n = $k, e = '$l' WHERE id % 5 = $k",
		"UPDATE $t SET id = $i WHERE id = (SELECT min(id) FROM $t)", "UPDATE $t SET part = 1 - part WHERE id % 7 = $k", "DELETE FROM $t WHERE id % 11 = $k",
		"UPDATE $t SET $c = $i WHERE id % 2 = 0",
	}
	// followedDDL leaves a table equal to its source.
	followedDDL = []string{
		"ALTER TABLE $t ADD $c int", "ALTER TABLE $t ADD $c int DEFAULT $i", "ALTER TABLE $t ADD $c int DEFAULT random() * 100", "ALTER TABLE $t DROP $c CASCADE",
		"ALTER TABLE $t RENAME $c TO c$k", "ALTER TABLE $t ALTER $c TYPE bigint", "ALTER TABLE $t ALTER $c TYPE numeric USING $c + 1", "ALTER TABLE $t ALTER n TYPE bigint",
		"ALTER TABLE $t ADD $c bigint GENERATED ALWAYS AS (part * $i) STORED", "ALTER TABLE $t ALTER $c DROP EXPRESSION", "ALTER TABLE $t ALTER $c SET NOT NULL",
		"ALTER TABLE $t ALTER $c DROP NOT NULL", "ALTER TYPE $t_e ADD VALUE 'l$i' BEFORE '$l'", "ALTER DOMAIN $t_d DROP CONSTRAINT small", "TRUNCATE $t",
	}
	// riskyDDL may end in an alarm.
	riskyDDL = []string{
		"ALTER PUBLICATION $t DROP TABLE $t", "ALTER PUBLICATION $t ADD TABLE $t", "ALTER PUBLICATION $t SET (publish = 'insert')",
		"ALTER PUBLICATION $t SET (publish = 'insert, update, delete, truncate')", "ALTER TYPE $t_e RENAME VALUE '$l' TO 'l$k'", "ALTER TYPE $t_e ADD VALUE 'l$k'",
		"ALTER TABLE $t DETACH PARTITION $t_1", "ALTER TABLE $t ATTACH PARTITION $t_1 FOR VALUES IN (1)", "TRUNCATE $t_0", "INSERT INTO $t_1 (id, part) VALUES ($i, 1)",
		"ALTER TABLE $t ALTER id TYPE bigint USING id + 1000 * $i", "ALTER TABLE $t REPLICA IDENTITY FULL", "ALTER TABLE $t_0 REPLICA IDENTITY FULL",
		"ALTER TABLE $t DROP CONSTRAINT $t_pkey, REPLICA IDENTITY FULL", "ALTER TABLE $t ADD PRIMARY KEY (id, part)", "VACUUM FULL $t",
		"INSERT INTO $t (id, part) SELECT id, 1 - part FROM $t ORDER BY id LIMIT 1",
	}
)

// randomSource makes random changes on the source. Statements that PostgreSQL refuses are skipped.
type randomSource struct {
	*pair
	*rand.Rand
	next    int
	history map[string][]string
}

func (r *randomSource) run(table string, choices ...[]string) {
	from := choices[r.IntN(len(choices))]
	labels := strings.Fields(r.text(r.there, "SELECT unnest(enum_range(NULL::"+table+"_e))"))
	r.next++
	text := strings.NewReplacer("$t", table, "$i", strconv.Itoa(r.next), "$k", strconv.Itoa(r.IntN(5)), "$c", "c"+strconv.Itoa(r.IntN(3)),
		"$l", labels[r.IntN(len(labels))]).Replace(from[r.IntN(len(from))])
	if _, err := r.there.Exec(r.Context(), text); err == nil {
		r.history[table] = append(r.history[table], text)
	}
}

// same compares a table by the names of the source's columns.
func (r *randomSource) same(table string) (bool, string) {
	query := r.text(r.there, "SELECT 'SELECT ' || string_agg(attname, ', ') || ' FROM "+table+"' FROM pg_attribute WHERE attrelid = '"+table+"'::regclass AND attnum > 0 AND NOT attisdropped")
	query = strings.Replace(query, "doc", "md5(doc)", 1)
	text, err := nodetest.TextErr(r.Context(), r.here, query)
	got, want := sorted(text), sorted(r.text(r.there, query))
	return err == nil && slices.Equal(got, want), fmt.Sprintf("%s: %v\n got %q\nwant %q", query, err, got, want)
}

// settles waits until a table is equal and without an alarm, or, if that is allowed, has one.
func (r *randomSource) settles(table string, mayDiffer bool) {
	for began := time.Now(); ; time.Sleep(100 * time.Millisecond) {
		same, difference := r.same(table)
		state := r.text(r.here, "SELECT state, table_state, table_differs, error, alarm FROM miracledb_subscriptions WHERE table_name = '"+table+"'")
		if same && strings.HasPrefix(state, "streaming|ready|f") || mayDiffer && strings.Contains(state, "|t|") {
			return
		}
		if time.Since(began) > patience/3 {
			r.Fatalf("%s\n%s\nafter\n%s", state, difference, strings.Join(r.history[table], "\n"))
		}
	}
}

// A replica equals its source or says that it does not, and resync_table makes it equal.
func TestRandomChanges(t *testing.T) {
	if !testenv.Conformance() {
		randomChanges(newPair(t), 7)
		return
	}
	t.Parallel()
	for seed := range testenv.Repeats(4, 4, 12) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			onEachVersion(t, func(p *pair) { randomChanges(p, 2*seed+uint64(len(p.Name())%2)) })
		})
	}
}

func randomChanges(p *pair, seed uint64) {
	r := &randomSource{pair: p, Rand: rand.New(rand.NewPCG(seed, 8)), history: map[string][]string{}}
	var tables []string
	for i := range 3 * len(randomTables) {
		tables = append(tables, "t"+strconv.Itoa(i))
		p.source(strings.NewReplacer("$t", tables[i]).Replace("CREATE TYPE $t_e AS ENUM ('l0', 'l1'); CREATE DOMAIN $t_d AS int CONSTRAINT small CHECK (VALUE < 50);" +
			strings.Replace(randomTables[i%len(randomTables)], "$columns", "part int NOT NULL, n int, doc text, e $t_e, d $t_d", 1) +
			"; CREATE PUBLICATION $t FOR TABLE $t WITH (publish_via_partition_root)"))
		for range 8 {
			r.run(tables[i], randomRows)
		}
	}
	p.source("CREATE TABLE mark (n int); CREATE PUBLICATION p FOR TABLE mark")
	p.local(p.create() + ", " + strings.Join(tables, ", "))
	for round := range 8 {
		behind := r.IntN(2) == 0
		if behind {
			p.local("ALTER SUBSCRIPTION s DISABLE")
		}
		for range 150 {
			if i := r.IntN(len(tables)); i < len(randomTables) {
				r.run(tables[i], randomRows, randomRows, followedDDL)
			} else {
				r.run(tables[i], randomRows, randomRows, randomRows, randomRows, randomRows, followedDDL, followedDDL, riskyDDL)
			}
		}
		if round == 4 {
			p.server.Stop(p.T)
			p.start(node.Config{Data: p.server.Data})
		}
		if behind {
			p.local("ALTER SUBSCRIPTION s ENABLE")
		}
		p.source("INSERT INTO mark VALUES (1)")
		p.equal("mark")
	}
	for i, table := range tables {
		r.settles(table, i >= len(randomTables))
	}
	for _, table := range tables {
		p.source(strings.ReplaceAll("ALTER PUBLICATION % SET TABLE %; ALTER PUBLICATION % SET (publish = 'insert, update, delete, truncate')", "%", table))
		p.local("SELECT resync_table('" + table + "')")
	}
	p.verified("t")
	for _, table := range tables {
		r.settles(table, false)
	}
}
