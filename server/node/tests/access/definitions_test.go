package access_test

import (
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// startWithAuthor returns a server in whose schema public ann may create objects.
func startWithAuthor(t *testing.T) *nodetest.Server {
	t.Parallel()
	s := nodetest.Start(t)
	nodetest.Exec(t, s.Connect(t), "CREATE USER ann PASSWORD 'secret'; CREATE USER bob PASSWORD 'secret'; CREATE USER hr PASSWORD 'secret' CREATEROLE",
		"GRANT CREATE ON SCHEMA public TO ann", "CREATE TABLE t (id int PRIMARY KEY)", "CREATE MATERIALIZED VIEW v AS TABLE t", "GRANT ALL ON t, v TO PUBLIC")
	return s
}

// trap returns the definition of a function that fails with P0001 when it runs.
func trap(signature string) string {
	return "CREATE FUNCTION " + signature + " RETURNS text LANGUAGE plpgsql AS $$ BEGIN RAISE 'called by %', current_user; END $$"
}

func TestNoFunctionTakesAnAdministrativeCall(t *testing.T) {
	s := startWithAuthor(t)
	admin, ann, bob := s.Connect(t), fixture.ConnectAs(t, s, "ann"), fixture.ConnectAs(t, s, "bob")
	for signature, call := range map[string]string{
		"create_restore_point(text)":      "SELECT create_restore_point('before')",
		"verify_view(text)":               "SELECT verify_view('v')",
		"check_relation(anyelement)":      "SELECT * FROM check_relation('t'::regclass)",
		"table_transactions(regclass)":    "DO $$ BEGIN PERFORM table_transactions('t'); END $$",
		"erasures(VARIADIC text[])":       "DO $$ BEGIN EXECUTE 'SELECT erasures(''t'')'; END $$",
		"pg_relation_size(text)":          "SELECT pg_relation_size('t')",
		"undo_transaction(text, int = 0)": "SELECT undo_transaction('1/1')",
	} {
		nodetest.Exec(t, ann, trap(signature))
		fixture.WantOutcomes(t, ann, call, "P0001")
		for _, path := range []string{"public", "public, pg_catalog"} {
			for _, c := range []*pgx.Conn{admin, bob} {
				nodetest.Exec(t, c, "SET search_path = "+path)
				if fixture.Outcome(t, c, call) == "P0001" {
					t.Errorf("%s as %s runs the function of ann", call, c.Config().User)
				}
			}
		}
	}
	nodetest.Exec(t, ann, "CREATE PROCEDURE retry_rejected(text) LANGUAGE plpgsql AS $$ BEGIN RAISE 'called'; END $$", trap("erase_key(int)"))
	fixture.WantOutcomes(t, ann, "CALL retry_rejected('t')", "P0001")
	nodetest.Exec(t, admin, "CALL retry_rejected('t')")
	fixture.WantOutcomes(t, bob, "SELECT public.verify_view('v')", "P0001", "SELECT erase_key(1)", "P0001")
	fixture.WantOutcomes(t, admin, "SELECT verify_view(matviewname) FROM pg_matviews", "42883", "SELECT erase_key(1)", "42883", "SELECT public.erase_key(1)", "P0001")
	nodetest.Exec(t, ann, trap("changes(text)"))
	fixture.WantOutcomes(t, admin, "SELECT changes('t')", "42883", "SELECT public.changes('t')", "P0001")
}

func TestApplicationsKeepTheirFunctionsOfOurNames(t *testing.T) {
	s := startWithAuthor(t)
	admin, ann, bob := s.Connect(t), fixture.ConnectAs(t, s, "ann"), fixture.ConnectAs(t, s, "bob")
	nodetest.Exec(t, ann, "CREATE FUNCTION unaccent(text) RETURNS text IMMUTABLE RETURN 'own'", trap("changes(text, follow bool)"),
		"CREATE FUNCTION sealed(s text) RETURNS text IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN unaccent(s); END'",
		"CREATE FUNCTION inlined(s text) RETURNS text LANGUAGE sql AS 'SELECT unaccent(s)'",
		"CREATE FUNCTION dynamic(s text) RETURNS text LANGUAGE plpgsql AS $$ BEGIN EXECUTE 'SELECT unaccent($1)' INTO s USING s; RETURN s; END $$",
		"CREATE VIEW stored AS SELECT unaccent('é')")
	nodetest.Exec(t, admin, "CREATE FUNCTION verify_view(text) RETURNS text RETURN 'of the superuser'")
	const changes = "SELECT count(*) FROM changes('t', follow => false)"
	fixture.WantOutcomes(t, bob, "SELECT unaccent('é')", "own", changes, "P0001", "SELECT verify_view('v')", "of the superuser")
	fixture.WantOutcomes(t, fixture.ConnectAs(t, s, "hr"), "SELECT unaccent('é')", "e")
	fixture.WantOutcomes(t, admin, "SELECT unaccent('é')", "e", changes, "0", "SELECT sealed('é'), inlined('é'), dynamic('é'), (TABLE stored)", "own|own|own|own",
		"SELECT pg_get_viewdef('stored') LIKE '%public.unaccent%'", "t")
}

func TestServersOwnQueriesUseTheCatalogAlone(t *testing.T) {
	s := startWithAuthor(t)
	nodetest.Exec(t, s.Connect(t), "ALTER ROLE bob SET search_path = public, pg_catalog")
	nodetest.Exec(t, fixture.ConnectAs(t, s, "ann"), trap("trap()"), "CREATE VIEW public.pg_index AS SELECT * FROM pg_catalog.pg_index WHERE trap() IS NULL",
		"GRANT SELECT ON public.pg_index TO PUBLIC")
	fixture.WantAnswer(t, s, "bob", "GET /v1/schema/definition?name=t", "", 200, "CREATE TABLE t")
}
