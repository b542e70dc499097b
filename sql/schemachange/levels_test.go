package schemachange_test

import (
	"strings"
	"testing"

	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/sql/schemachange"
	"github.com/miracledb/miracledb/views/catalog"
)

func TestEveryPartOfADefinitionHasItsNeed(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE e (id int, at timestamptz) WITH (append_only, event_time = 'at')",
		"CREATE FUNCTION sent(n int2) RETURNS bytea IMMUTABLE RETURN int2send(n)")
	for definition, want := range map[string]string{
		"TABLE x (pg_lsn int, s text CHECK (lower(s) <> 'encrypt(s)'))":                                              "",
		"TABLE x (s bytea); CREATE INDEX ON x (encrypt(s, 'k', 'aes'))":                                              "encrypt()",
		"TABLE x (s bytea, g bytea GENERATED ALWAYS AS (decrypt(s, 'k', 'aes')) STORED)":                             "decrypt()",
		"TABLE x (s bytea DEFAULT int4send(1))":                                                                      "int4send()",
		"TABLE x (s bytea); CREATE POLICY p ON x USING (s = encrypt('a', 'k', 'aes'))":                               "encrypt()",
		"TABLE x (marks pg_lsn[])":                                                                                   "the type pg_lsn",
		"TABLE x (n int2 CHECK (sent(n) <> ''))":                                                                     "int2send()",
		"TABLE x (line text) WITH (append_only, format = 'text')":                                                    "format = 'text'",
		"TABLE x (k text) WITH (triggers = 'sql_only')":                                                              "the parameter triggers",
		"VIEW x AS SELECT * FROM cumulate(e, at, interval '1 min', interval '1 hour')":                               "cumulate()",
		"VIEW x AS SELECT * FROM e MATCH_RECOGNIZE (ORDER BY at MEASURES a.id AS id PATTERN (a) DEFINE a AS id > 0)": "MATCH_RECOGNIZE",
	} {
		nodetest.Exec(t, c, "CREATE "+definition)
		snap := s.Catalog.Current()
		rel, _ := snap.Lookup("public", "x")
		if got := schemachange.NeedOf(snap, &catalog.Record{ID: rel.ID, Relation: rel}); got.What != want {
			t.Errorf("%s needs %v, want %q", definition, got, want)
		}
		nodetest.Exec(t, c, "DROP "+strings.Fields(definition)[0]+" x")
	}
}
