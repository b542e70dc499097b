package sql_test

import (
	"testing"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

// The answers are those of PostgreSQL 15.
func TestInvalidInputIsRefused(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TEMP TABLE passing (a int PRIMARY KEY)", "CREATE TYPE e AS ENUM ('a')", "CREATE SEQUENCE q", `CREATE ROLE "a ""b"`)
	for statement, state := range map[string]string{
		`SET "a.1b" = 1`:                                                    "42602",
		`RESET "a.b-c"`:                                                     "42602",
		"SELECT set_config('a.b-c', '1', false)":                            "42602",
		"SELECT set_config('a.', '1', false)":                               "42602",
		"SELECT set_config('ab', '1', false)":                               "42704",
		`ALTER ROLE miracledb SET "a.b-c" = 1`:                              "42602",
		`CREATE FUNCTION f() RETURNS int SET "a.b-c" = 1 RETURN 1`:          "42602",
		"PREPARE p AS SELECT $1a":                                           "42601",
		"SELECT '[1:0]={}'::int[]":                                          "2202E",
		"SELECT ARRAY[]::oidvector":                                         "42804",
		"SELECT ARRAY[]::int2vector":                                        "42804",
		"CREATE VIEW public.v AS TABLE passing":                             "42P16",
		"SELECT 'foo'::aclitem":                                             "22P02",
		"SELECT ''::text::aclitem":                                          "22P02",
		"SELECT '{miracledb=q/miracledb}'::aclitem[]":                       "22P02",
		"SELECT 'miracledb=r/'::aclitem":                                    "22P02",
		"SELECT '=r/miracledb x'::aclitem":                                  "22P02",
		"SELECT 'nobody=r/miracledb'::aclitem":                              "42704",
		"SELECT '=r/nobody'::aclitem":                                       "42704",
		"SELECT to_regrole('a.b')":                                          "42602",
		"SELECT to_regnamespace('a b')":                                     "42602",
		"SELECT to_regclass('\"a')":                                         "42602",
		"SELECT has_sequence_privilege('passing', 'select')":                "42809",
		"SELECT has_sequence_privilege('passing_pkey'::regclass, 'select')": "42809",
		"GRANT USAGE ON LANGUAGE c TO PUBLIC":                               "42809",
		"REVOKE USAGE ON LANGUAGE internal FROM PUBLIC":                     "42809",
		"ALTER TYPE e ADD VALUE 'b'; SELECT enum_range(NULL::e)":            "55P04",
		"ALTER TYPE e ADD VALUE 'b'; SELECT enum_last(NULL::e)":             "55P04",
	} {
		nodetest.Refused(t, c, statement, state)
	}
	for query, want := range map[string]string{
		"SELECT set_config('a.b$1.é', '1', false)":                                                             "1",
		"PREPARE p (int) AS SELECT $1 a; EXECUTE p(4)":                                                         "4",
		"SELECT '{}'::int[], '[1:1]={5}'::int[]":                                                               "{}|{5}",
		"CREATE VIEW v AS TABLE passing; SELECT count(*) FROM v":                                               "0",
		"SELECT 'user miracledb=wr*/miracledb'::aclitem, '=r'::aclitem":                                        "miracledb=r*w/miracledb|=r/miracledb",
		`SELECT '"a ""b"=r/miracledb'::aclitem`:                                                                `"a ""b"=r/miracledb`,
		"SELECT to_regrole('123'), to_regclass('my-table'), to_regproc('a-b'), to_regclass(' Public . \"q\"')": "|||q",
		"SELECT to_regrole('nobody'), to_regclass('no.such')":                                                  "|",
		"SELECT has_sequence_privilege('q', 'usage'), has_sequence_privilege(1::oid, 'usage')":                 "t|",
		"CREATE TYPE fresh AS ENUM ('x'); SELECT enum_range(NULL::fresh)":                                      "{x}",
	} {
		nodetest.Expect(t, c, query, want)
	}
	nodetest.Expect(t, c, "ALTER TYPE e ADD VALUE 'b'; SELECT enum_first(NULL::e), enum_range('a'::e, 'a')", "a|{a}")
}

func TestHashesAreThoseOfPostgreSQL(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t).Connect(t)
	nodetest.Expect(t, c, "SELECT hashtext(''), hashtext('é'), hashint2(-7::int2), hashint4(-7), hashint8(-7), hashint8(-5000000000)",
		"-1477818771|-983094517|-82204417|-82204417|-82204417|954517114")
	nodetest.Expect(t, c, `SELECT sum(hashtext(s)), sum(hashtextextended(s, n)), sum(hashint4extended(n, -n)), sum(hashint8extended(n * -987654321987, n * 1234567891234))
		FROM generate_series(0, 40) n, left(md5(n::text) || 'äöü€ ÿxyz', n) s`, "7178380336|42717459396296935244|37267848814522323145|-50318878358909755601")
}
