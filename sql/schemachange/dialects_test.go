package schemachange_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

func TestStatementsOfOtherDatabasesGetAHint(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	for statement, want := range map[string]string{
		"CREATE STREAM s (id int)":               "append_only",
		"SELECT 'ä'; create or replace source s": "CREATE SUBSCRIPTION",
		"CREATE SINK s FROM t":                   "CREATE PUBLICATION",
		"SHOW TABLES":                            "information_schema.tables",
		"SHOW SINKS":                             "miracledb_publications",
		"SHOW MATERIALIZED VIEWS":                "miracledb_views",
		"LIST STREAMS":                           "information_schema.tables",
		"CREATE STREAM s AS SELECT 1":            "CREATE MATERIALIZED VIEW",
		"DROP STREAM s":                          "DROP TABLE",
		"DESCRIBE s":                             "information_schema.columns",
		"SELECT 1; describe s;":                  "information_schema.columns",
		"SHOW CREATE TABLE s":                    "pg_get_viewdef",
		"SUBSCRIBE TO v":                         "/v1/subscribe",
		"SELECT count(*) FROM s WINDOW TUMBLING (SIZE 1 MINUTE)":                    "tumble(",
		"CREATE TABLE s (ts timestamp, WATERMARK FOR ts AS ts)":                     "event_time",
		"CREATE TABLE s (id int) APPEND ONLY":                                       "append_only",
		"CREATE TABLE s (id int) WITH (kafka_topic = 't')":                          "option topic",
		"SELECT a b describe":                                                       "",
		"CREATE TABLE s (id int) WITH ('connector' = 'kafka')":                      "append_only",
		"SELECT * FROM TABLE(TUMBLE(TABLE s, DESCRIPTOR(ts), INTERVAL '1' MINUTE))": "tumble(",
		"SELECT * FROM s JOIN t FOR SYSTEM_TIME AS OF s.ts ON true":                 "lookup(",
		"CREATE TABLE s (id int, PRIMARY KEY (id) NOT ENFORCED)":                    "leave out",
		"COPY (SUBSCRIBE v) TO STDOUT":                                              "changes(",
		"SELECT TUMBLE_START(now(), INTERVAL '1' MINUTE)":                           "window_start",
		"SELECT LATEST_BY_OFFSET(1)":                                                "_offset",
		"SELECT 1 GROUP BY TUMBLE(now(), INTERVAL '1' MINUTE)":                      "window_start",
		"SELECT IFNULL(1, 2)":                                                       "coalesce",
		"SELECT mz_now()":                                                           "now()",
		"CREATE TABLE s (at timestamp METADATA FROM 'timestamp')":                   "OPTIONS (metadata",
		"SELECT * FROM s JOIN t FOR SYSTEM_TIME AS OF s.at ON true":                 "LATERAL",
		"CREATE TABLE s (id VARCHAR KEY, n int)":                                    "PRIMARY KEY",
		"SELECT * FROM s ORDER BY a b DESC":                                         "",
		"SELECT * FROM a JOIN b WITHIN 1 HOUR ON true":                              "BETWEEN",
		"SELECT * FROM a JOIN b y WITHIN 1 HOUR ON true":                            "BETWEEN",
		"CREATE TABLE s (tags ARRAY<STRING>)":                                       "text[]",
		"CREATE TABLE s (at STRUCT<x INT>)":                                         "composite",
		"CREATE TABLE s (id int, at AS PROCTIME())":                                 "OPTIONS (metadata",
		"SELECT * FROM a JOIN b WITHIN (1 HOUR, 2 HOURS) ON true":                   "BETWEEN",
		"SELECT FROM":  "",
		"DROP THING s": "",
	} {
		_, err := c.Exec(t.Context(), statement)
		if e, ok := errors.AsType[*pgconn.PgError](err); !ok || !strings.Contains(e.Hint, want) || want == "" && e.Hint != "" {
			t.Errorf("%s: %#v", statement, err)
		}
	}
}
