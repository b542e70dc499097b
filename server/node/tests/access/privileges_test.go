package access_test

import (
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	_ "github.com/miracledb/miracledb/features/dicom"
	_ "github.com/miracledb/miracledb/features/he"
	_ "github.com/miracledb/miracledb/features/i18n"
	_ "github.com/miracledb/miracledb/features/nlp"
	_ "github.com/miracledb/miracledb/features/zk"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/expr"
)

// The privilege test takes every HTTP route, MCP tool, Kafka request and SQL function from where the server registers it, fails on one that has no
// rule here, and calls it as roles that may see nothing.

// confidential is part of every value that the outsiders must not see.
const confidential = "classified"

// outsiders: nobody has no privilege; barred has all privileges on the relations, and no USAGE of their schemas.
var outsiders = []string{"nobody", "barred"}

// rule says what an outsider gets.
type rule int

const (
	public   rule = iota // an answer that depends on no relation
	personal             // its own data
	filtered             // a list without the relations and topics of others
	refused              // a permission error
)

// vault is a server with confidential values in every place that can hold one.
type vault struct {
	*nodetest.Server
	admin *pgx.Conn
}

func openVault(t *testing.T) *vault {
	t.Helper()
	return fillVault(t, nodetest.StartWith(t, node.Config{MCPWrites: true}))
}

func fillVault(t *testing.T, s *nodetest.Server) *vault {
	t.Helper()
	v := &vault{s, s.Connect(t)}
	if _, err := s.Database().CreateTopic(t.Context(), "payroll", 1, map[string]string{"miracle.key.index": "true"}); err != nil {
		t.Fatal(err)
	}
	nodetest.Exec(t, v.admin, `CREATE SCHEMA vault;
		CREATE TABLE vault.cards (id int PRIMARY KEY, number text, at timestamptz DEFAULT now()); CREATE SEQUENCE vault.serial;
		CREATE TABLE vault.payments (number text, at timestamptz DEFAULT now()) WITH (append_only, event_time = 'at', watermark = '1 hour');
		CREATE VIEW vault.plain AS SELECT number FROM vault.cards; CREATE MATERIALIZED VIEW vault.live AS SELECT id, number FROM vault.cards;
		CREATE MATERIALIZED VIEW vault.stopped AS SELECT number::bigint FROM vault.cards`,
		"INSERT INTO vault.cards VALUES (1, 'classified card'); INSERT INTO vault.payments VALUES ('classified payment')")
	nodetest.Exec(t, v.admin, "CREATE USER barred; CREATE USER reader; GRANT USAGE ON SCHEMA vault TO reader; GRANT SELECT ON vault.cards TO reader",
		"GRANT ALL ON ALL TABLES IN SCHEMA vault, public TO barred; REVOKE USAGE ON SCHEMA public FROM PUBLIC")
	// A rejected record would close the topic to later grants, and a password makes Kafka ask for a login.
	fixture.ProduceValues(t, s.Kafka, "vault.cards", "classified fault")
	nodetest.Exec(t, v.admin, "CREATE USER nobody PASSWORD 'secret'; ALTER USER barred PASSWORD 'secret'; ALTER USER reader PASSWORD 'secret'")
	for _, r := range [][3]string{
		{"POST", "/v1/append", `{"records": [{"topic": "payroll", "key": "k", "value": "classified pay"}]}`},
		{"POST", "/registry/subjects/payroll-value/versions", `{"schema": "{\"type\": \"enum\", \"name\": \"E\", \"symbols\": [\"classified\"]}"}`},
		{"PUT", "/v1/saved/q", `{"sql": "SELECT 'classified query'"}`},
		{"POST", "/v1/query", `{"sql": "SELECT 'classified history'"}`},
	} {
		if status, answer := fixture.Request(t, s, "", r[0], r[1], r[2]); status != http.StatusOK {
			t.Fatalf("%s: %d %s", r[1], status, answer)
		}
	}
	nodetest.Eventually(t, v.admin, "SELECT count(*) FROM miracledb_views, vault.cards__rejected WHERE error LIKE '%classified%'", "1")
	return v
}

// contents is what no outsider may change.
func (v *vault) contents(t *testing.T) string {
	t.Helper()
	_, subjects := fixture.Request(t, v.Server, "", "GET", "/registry/schemas", "")
	_, mode := fixture.Request(t, v.Server, "", "GET", "/registry/mode", "")
	return subjects + mode + nodetest.Text(t, v.admin, `SET miracledb.read = latest; TABLE vault.cards; TABLE vault.payments; SELECT _value FROM payroll;
		SELECT last_value FROM vault.serial; SELECT count(*) FROM pg_class WHERE relname NOT LIKE '\_\_%'`)
}

// wantRules fails unless the rules are those of exactly the registered names.
func wantRules[T any](t *testing.T, registered []string, rules map[string]T) {
	t.Helper()
	for _, name := range registered {
		if _, ok := rules[name]; !ok {
			t.Errorf("%s has no rule: decide who may use it, and add it to the privilege test", name)
		}
	}
	for name := range rules {
		if !slices.Contains(registered, name) {
			t.Errorf("%s has a rule, and is not registered", name)
		}
	}
}

// checkAnswer judges what an outsider got. denied says whether it is a permission error.
func checkAnswer(t *testing.T, what string, r rule, denied bool, answer string) {
	t.Helper()
	switch {
	case strings.Contains(answer, confidential):
		t.Errorf("%s shows a confidential value: %.300q", what, answer)
	case denied != (r == refused):
		t.Errorf("%s: denied is %v: %.300q", what, denied, answer)
	case r == filtered && (strings.Contains(answer, "vault") || strings.Contains(answer, "payroll")):
		t.Errorf("%s lists a relation or topic of others: %.300q", what, answer)
	}
}

func TestPrivileges(t *testing.T) {
	t.Parallel()
	v := openVault(t)
	before := v.contents(t)
	t.Run("HTTP", v.checkRoutes)
	t.Run("MCP", v.checkTools)
	t.Run("Kafka", v.checkKafka)
	t.Run("functions", v.checkFunctions)
	t.Run("relations", v.checkRelations)
	if after := v.contents(t); after != before {
		t.Errorf("outsiders have changed\n%s\ninto\n%s", before, after)
	}
}

// functionRules has a query for each table function and each function of ours that is not immutable. "" marks one that reads its arguments or the
// system catalogs only. The others show a superuser something.
var functionRules = func() map[string]string {
	rules := map[string]string{
		"changes":         "SELECT * FROM changes('vault.cards', snapshot => true, follow => false)",
		"tumble":          "SELECT * FROM tumble(vault.payments, at, '1 hour')",
		"hop":             "SELECT * FROM hop(vault.payments, at, '1 hour', '2 hours')",
		"cumulate":        "SELECT * FROM cumulate(vault.payments, at, '1 hour', '2 hours')",
		"session":         "SELECT * FROM session(vault.payments, at, '1 hour')",
		"lookup":          "CREATE MATERIALIZED VIEW looked AS SELECT c.number FROM vault.payments, lookup(vault.cards) c; TABLE looked; ROLLBACK",
		"deduplicate":     "SELECT * FROM deduplicate(vault.payments, at, '1 hour', number)",
		"late_rows":       "CREATE MATERIALIZED VIEW late AS SELECT count(*) FROM late_rows(vault.payments); TABLE late; ROLLBACK",
		"verify_view":     "SELECT verify_view('vault.live')",
		"nl_query":        "SELECT * FROM nl_query('show all cards')",
		"nl_to_sql":       "SELECT sql FROM nl_to_sql('show all cards') WHERE sql <> ''",
		"log_root":        "SELECT * FROM log_root()",
		"log_proof":       "SELECT log_proof('vault.cards', 0, 0)",
		"log_consistency": "SELECT log_consistency(current_setting('test.checkpoint'))",
	}
	for _, name := range strings.Fields(`pg_stat_statements_reset generate_series generate_subscripts pg_get_keywords aclexplode pg_show_all_settings pg_options_to_table unnest
		pg_timezone_abbrevs regexp_matches regexp_split_to_table pg_timezone_names pg_listening_channels jsonb_each jsonb_array_elements
		pg_partition_ancestors jsonb_array_elements_text jsonb_object_keys jsonb_each_text json_array_elements json_object_keys json_each json_each_text
		json_array_elements_text string_to_table _pg_expandarray dicom_frames ner sentiment format_date
		uuid_generate_v1 uuid_generate_v1mc uuid_generate_v4 gen_random_bytes jsonb_populate_recordset jsonb_path_query jsonb_path_query_tz undo_transaction expect_no_events
		pg_get_publication_tables`) {
		rules[name] = ""
	}
	for name := range refusedFunctions {
		rules[name] = ""
	}
	return rules
}()

// refusedFunctions are for superusers and owners. Each has an argument.
var refusedFunctions = map[string]string{"create_restore_point": "'any'", "verify_subscription": "'any'", "resync_table": "1259", "replay_dead_letters": "'outgoing'", "discard_dead_letters": "'outgoing'",
	"erase_key": "1259, 'x'", "erasures": "1259", "erasure_status": "1", "remove_events": "1259, 'true'", "reprocess": "1259",
	"check_relation": "1259", "repair_relation": "1259", "table_transactions": "1259", "undo_table": "1259, '1/1'", "undo_tables": "'{1259}', '1/1'", "pg_stat_statements_reset": "0, 0, 0"}

func (v *vault) checkFunctions(t *testing.T) {
	var own []string
	for _, f := range expr.Documented() {
		if f.Own {
			own = append(own, f.Name)
		}
	}
	registered := strings.Fields(nodetest.Text(t, v.admin,
		"SELECT DISTINCT proname FROM pg_proc WHERE proretset OR provolatile <> 'i' AND proname = ANY ('{"+strings.Join(own, ",")+"}')"))
	wantRules(t, append(registered, bind.RelationFunctions()...), functionRules)
	remember := "SET test.checkpoint = '" + nodetest.Text(t, v.admin, "SELECT checkpoint FROM log_root('vault.cards')") + "'"
	nodetest.Exec(t, v.admin, remember, "CREATE PUBLICATION outgoing")
	// Any function that takes a name may look it up.
	byName := strings.Split(nodetest.Text(t, v.admin, `SELECT proname FROM pg_proc WHERE provolatile <> 'i' AND prokind = 'f' AND pronargs = 1
		AND proargtypes[0] IN ('text'::regtype, 'regclass'::regtype, 'name'::regtype, 'oid'::regtype)`), "\n")
	names := strings.Fields("vault.cards payroll " + nodetest.Text(t, v.admin, "SELECT oid FROM pg_class WHERE relname IN ('cards', 'stopped', 'serial')"))
	for _, user := range outsiders {
		c := fixture.ConnectAs(t, v.Server, user)
		nodetest.Exec(t, c, remember)
		for name, argument := range refusedFunctions {
			nodetest.Refused(t, c, "SELECT "+name+"("+argument+")", "42501")
		}
		for _, name := range slices.Sorted(maps.Keys(functionRules)) {
			if query := functionRules[name]; query != "" {
				if nodetest.Text(t, v.admin, query) == "" {
					t.Errorf("%s shows a superuser nothing", query)
				}
				if rows, err := nodetest.TextErr(t.Context(), c, query); rows != "" || strings.Contains(fixture.ErrorText(err), confidential) {
					t.Errorf("%s as %s: %.300q, %v", query, user, rows, err)
				}
			}
		}
		for _, function := range byName {
			for _, name := range names {
				wantNoSecret(t, c, "SELECT "+function+"('"+name+"')")
			}
		}
	}
}

func (v *vault) checkRelations(t *testing.T) {
	all := strings.Split(nodetest.Text(t, v.admin, `SELECT format('%I.%I', nspname, relname) FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
		WHERE relkind IN ('r', 'v', 'm', 'f', 'S')`), "\n")
	nodetest.Exec(t, v.admin, "SELECT 'classified statement'")
	for _, user := range outsiders {
		c := fixture.ConnectAs(t, v.Server, user)
		for _, name := range all {
			wantNoSecret(t, c, "TABLE "+name)
		}
	}
}

func wantNoSecret(t *testing.T, c *pgx.Conn, query string) {
	t.Helper()
	rows, err := nodetest.TextErr(t.Context(), c, query)
	if answer := rows + fixture.ErrorText(err); strings.Contains(answer, confidential) {
		t.Errorf("%s as %s: %.300q", query, c.Config().User, answer)
	}
}
