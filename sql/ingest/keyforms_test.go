package ingest_test

import (
	"encoding/binary"
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// integer is what Kafka's IntegerSerializer writes. That of 825373492 spells 1234.
func integer(n uint32) string { return string(binary.BigEndian.AppendUint32(nil, n)) }

func TestATableHasOneKeyFormat(t *testing.T) {
	const texts = `('ann'), ('"ann"'), ('{"id":"bo"}'), ('bo'), ('Struct{id=cy}'), ('cy')`
	tombstones := []string{`"ann"`, "", `{"id":"bo"}`, "", "Struct{id=cy}", ""}
	cases := map[string]struct {
		keyType, inserted string
		// earlier and later are pairs of a key and a value.
		earlier, later []string
		// want has the rows, the number of rejected records, and the key_format.
		want string
	}{
		"undecided":      {"text", texts, nil, tombstones, `"ann" Struct{id=cy} ann bo cy {"id":"bo"}|3|undecided`},
		"manual":         {"text", "('ann'), ('bo'), ('cy'), ('di')", nil, tombstones, "di|0|"},
		"strings":        {"text", texts, []string{"di", `{"id":"di"}`}, tombstones, "ann bo cy di|0|string"},
		"absent":         {"varchar(9)", "('ann')", []string{"di", `{}`}, []string{`"ann"`, ""}, "ann di|0|string"},
		"literal":        {"text", "('ann')", []string{`"ann"`, `{"id":"\"ann\""}`}, []string{`"ann"`, ""}, "ann|0|string"},
		"objects":        {"text", texts, []string{`{"id":"di"}`, `{"id":"di"}`}, tombstones[2:4], `"ann" Struct{id=cy} ann cy di {"id":"bo"}|0|`},
		"stray_object":   {"text", "", []string{"ann", `{}`}, []string{`{"id":"bo"}`, `{"id":"bo"}`, "cy", `{}`}, "ann cy|1|string"},
		"mirrored":       {"text", "", []string{"ann", `{}`, `"\"x\""`, `{"id":"\"x\""}`}, []string{`"\"x\""`, ""}, "ann|0|parsed"},
		"loaded":         {"int", "(1234), (825373492)", nil, []string{"1234", ""}, "1234 825373492|1|undecided"},
		"loaded_text":    {"int", "(42), (1234), (13362)", nil, []string{"1234", "", "42", ""}, "13362|0|"},
		"loaded_binary":  {"int", "(1234), (825373492)", nil, []string{integer(7), `{"id":7}`, "1234", ""}, "1234 7|0|binary"},
		"decided_later":  {"int", "(1234), (825373492)", []string{"1234", ""}, []string{"7", `{}`, "1234", ""}, "7 825373492|1|parsed"},
		"spelled_first":  {"int", "(1234)", []string{"1234", `{"id":825373492}`}, []string{"1234", ""}, "1234|0|binary"},
		"numeric":        {"numeric", "", []string{integer(1234), `{"id":1234}`}, []string{"1234", ""}, "1234|0|binary"},
		"stray_binary":   {"int", "", []string{"1", `{"id":1}`, "2", `{"id":2}`}, []string{integer(7), `{"id":7}`, "3", `{}`, "2", "", integer(1), ""}, "1 3|2|parsed"},
		"only_partition": {"int", "", []string{"1", `{"id":1}`}, []string{integer(7), `{"id":8}`}, "1 8|0|"},
		"bytes":          {"bytea", `('A'), ('\x5c783431')`, []string{"\xff\x01", `{}`}, []string{`\x41`, ""}, `\x41 \xff01|0|binary`},
	}
	const outcome = `SELECT (SELECT string_agg(id::text, ' ' ORDER BY id::text) FROM #), (SELECT count(*) FROM #__rejected),
		coalesce(substring(reloptions::text FROM 'key_format=(\w+)'), '') FROM pg_class WHERE relname = '#'`
	// The earlier records come in the same batch as the later ones, in batches of their own, or before a restart.
	const together, apart, restarted = "_together", "_apart", "_restarted"
	s := start(t)
	send := func(table string, pairs []string, inOneBatch bool) {
		var records []*kgo.Record
		for i := 0; i < len(pairs); i += 2 {
			records = append(records, message(table, pairs[i], pairs[i+1]))
		}
		if inOneBatch {
			s.send(records...)
			return
		}
		for _, r := range records {
			s.send(r)
		}
	}
	for name, c := range cases {
		for _, table := range []string{name + together, name + apart, name + restarted} {
			s.exec(fmt.Sprintf("CREATE TABLE %s (id %s PRIMARY KEY)", table, c.keyType))
			if c.inserted != "" {
				s.exec("INSERT INTO " + table + " VALUES " + c.inserted)
			}
			send(table, c.earlier, strings.HasSuffix(table, together))
		}
		send(name+together, c.later, true)
		send(name+apart, c.later, false)
	}
	s.Stop(t)
	s = connect(t, nodetest.StartOn(t, s.Data))
	for name, c := range cases {
		send(name+restarted, c.later, false)
		for _, table := range []string{name + together, name + apart, name + restarted} {
			if got := nodetest.Text(t, s.conn, strings.ReplaceAll(outcome, "#", table)); got != c.want {
				t.Errorf("%s has %s, want %s", table, got, c.want)
			}
		}
	}
	s.exec("INSERT INTO numeric_apart VALUES (5.0); DELETE FROM numeric_apart WHERE id = 1234")
	s.expect("TABLE numeric_apart", "5.0")
}

func TestAnAppendSettlesKeys(t *testing.T) {
	s := start(t)
	s.exec("CREATE TABLE t (id text PRIMARY KEY)", `INSERT INTO t VALUES ('ann'), ('"ann"')`)
	const route, deletion = "POST /v1/append", `{"records": [{"topic": "t", "key": "\"ann\""}]}`
	fixture.WantAnswer(t, s.Server, "", route, deletion, 400, "two readings")
	fixture.WantAnswer(t, s.Server, "", route, `{"records": [{"topic": "t", "key": "bo", "value": {}}]}`, 200, "")
	fixture.WantAnswer(t, s.Server, "", route, deletion, 200, "")
	s.expect("TABLE t ORDER BY id", "ann\nbo")
}

func TestADeclarationFollowsTheStringKeysOfItsTopic(t *testing.T) {
	s := start(t)
	s.send(message("t", "ann", `{}`), message("t", `"ann"`, `{}`), message("t", `"ann"`, ""))
	s.exec("CREATE TABLE t (id text PRIMARY KEY)")
	s.expect("TABLE t", "ann")
}

func TestAnUnappliedDeleteIsAnAlarm(t *testing.T) {
	s := start(t)
	wantAlarm := func(table string, want bool) {
		t.Helper()
		if health := s.health(); strings.Contains(health, `table \"`+table+`\" has rejected`) != want {
			t.Errorf("the alarm of %s is not %v: %s", table, want, health)
		}
	}
	s.exec("CREATE TABLE mirror (id int PRIMARY KEY) WITH (partitions = 2)", "CREATE TABLE doubtful (id int PRIMARY KEY)", "INSERT INTO doubtful VALUES (1234), (825373492)")
	s.produce("mirror", "", "junk")
	wantAlarm("mirror", false)
	for range 2 {
		s.produce("mirror", "", `{"before":null,"after":null,"op":"t"}`)
		wantAlarm("mirror", true)
		s.exec("TRUNCATE mirror")
		wantAlarm("mirror", false)
	}
	s.produce("doubtful", "1234", "")
	s.Stop(t)
	s = connect(t, nodetest.StartOn(t, s.Data))
	wantAlarm("doubtful", true)
	s.exec("ALTER TABLE doubtful SET (key_format = 'binary')", "CALL retry_rejected('doubtful')")
	wantAlarm("doubtful", false)
	s.expect("TABLE doubtful", "1234")
}
