package studio_test

import (
	"os"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

// TestDemoChartAndCDCPage visits the demo's relations, then a subscription and two publications: testdata/changes.mjs.
func TestDemoChartAndCDCPage(t *testing.T) {
	script := browserScript(t, "testdata/changes.mjs")
	dsn := testenv.Postgres(t, "wal_level=logical")
	source, err := pgx.Connect(t.Context(), dsn)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = source.Close(t.Context()) }()
	nodetest.Exec(t, source, `CREATE TABLE orders (id int PRIMARY KEY); CREATE TABLE "<b>items" (id int PRIMARY KEY);
		INSERT INTO orders VALUES (1), (2), (3); CREATE PUBLICATION shop FOR TABLE orders, "<b>items"`)
	demo, err := os.ReadFile("../../server/cli/demo.sql")
	if err != nil {
		t.Fatal(err)
	}
	script("http://"+nodetest.Start(t).HTTP, dsn, string(demo))
}
