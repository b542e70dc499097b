package bench

import (
	"bytes"
	"context"
	"embed"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/internal/errs"
)

// tpchFiles are TPC-H's schema and its 22 queries with the specification's validation parameters. PostgreSQL and DuckDB
// run them unchanged.
//
//go:embed tpch/*.sql
var tpchFiles embed.FS

// tpchgenVersion is the version of tpchgen-cli, which generates the rows.
const tpchgenVersion = "4.0.0"

var tpchTables = []string{"region", "nation", "part", "supplier", "partsupp", "customer", "orders", "lineitem"}

// tpchSQL is the text of an embedded file, without its last semicolon.
func tpchSQL(name string) string {
	text, err := tpchFiles.ReadFile("tpch/" + name + ".sql")
	if err != nil {
		panic(err) // the names are constants of this package
	}
	return strings.TrimRight(string(text), ";\n")
}

// tpchSchema creates the eight tables with their primary keys.
func tpchSchema() string { return tpchSQL("schema") }

// tpchQuery is one of the 22 queries.
type tpchQuery struct {
	name, sql string // the names are q01 to q22
	keys      int    // how many leading columns identify a row of the answer
}

func tpchQueries() []tpchQuery {
	var queries []tpchQuery
	for i, keys := range []int{2, 4, 1, 1, 1, 0, 3, 1, 2, 1, 1, 1, 1, 0, 1, 3, 0, 3, 0, 1, 1, 1} {
		name := fmt.Sprintf("q%02d", i+1)
		queries = append(queries, tpchQuery{name, tpchSQL(name), keys})
	}
	return queries
}

// same compares an answer with DuckDB's. It trims both in place, because DuckDB does not pad char(n).
func (q tpchQuery) same(got, want [][]string) error {
	for _, rows := range [][][]string{got, want} {
		for _, row := range rows {
			for i := range row {
				row[i] = strings.TrimRight(row[i], " ")
			}
		}
	}
	return same(got, want, q.keys)
}

// tpchData is a directory with the rows of one scale factor: each table as CSV with a header line, and as Parquet.
type tpchData struct{ dir string }

// generateTPCH generates the rows on first use, into the user's cache directory.
func generateTPCH(ctx context.Context, scale float64, progress Progress) (tpchData, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return tpchData{}, err
	}
	factor := strconv.FormatFloat(scale, 'f', -1, 64)
	d := tpchData{filepath.Join(cache, "miracledb-bench", "tpch-sf"+factor)}
	if _, err := os.Stat(d.dir); err == nil {
		return d, nil
	}
	python, err := installFromPyPI(ctx, "tpchgen-cli", tpchgenVersion, progress)
	if err != nil {
		return d, errs.New(errs.Unavailable, "tpchgen-cli %s, which generates the rows: %w", tpchgenVersion, err).
			WithHint("It needs python3 with venv (apt-get install python3-venv) and PyPI.")
	}
	progress("generating TPC-H at scale factor "+factor, 0, 0)
	partial, err := os.MkdirTemp(filepath.Dir(d.dir), "partial-")
	if err != nil {
		return d, err
	}
	defer func() { _ = os.RemoveAll(partial) }()
	for _, format := range []string{"csv", "parquet"} {
		cmd := exec.CommandContext(ctx, filepath.Join(filepath.Dir(python), "tpchgen-cli"), format, "-s", factor, "--output-dir", partial)
		if out, err := cmd.CombinedOutput(); err != nil {
			return d, fmt.Errorf("tpchgen-cli: %w %s", err, bytes.TrimSpace(out))
		}
	}
	if err := os.Rename(partial, d.dir); err != nil && !os.IsExist(err) { // another run may have been faster
		return d, err
	}
	return d, nil
}

func (d tpchData) csv(table string) string { return filepath.Join(d.dir, table+".csv") }

// copyTable loads one table by COPY FROM STDIN, into this server or into PostgreSQL.
func (d tpchData) copyTable(ctx context.Context, conn *pgx.Conn, table string) (rows int64, err error) {
	f, err := os.Open(d.csv(table))
	if err != nil {
		return 0, err
	}
	defer f.Close()
	tag, err := conn.PgConn().CopyFrom(ctx, f, "COPY "+table+" FROM STDIN (FORMAT csv, HEADER)")
	if err != nil {
		return 0, fmt.Errorf("COPY %s: %w", table, err)
	}
	return tag.RowsAffected(), nil
}

// load creates all tables and fills them.
func (d tpchData) load(ctx context.Context, conn *pgx.Conn, progress Progress) error {
	if _, err := answerRows(ctx, conn, tpchSchema()); err != nil {
		return err
	}
	for i, table := range tpchTables {
		progress("loading "+table, int64(i), int64(len(tpchTables)))
		if _, err := d.copyTable(ctx, conn, table); err != nil {
			return err
		}
	}
	return nil
}

// loadDuckDB defines all tables in DuckDB's current schema. The kind TABLE loads their rows; VIEW leaves them in the
// Parquet files.
func (d tpchData) loadDuckDB(duck *duckDB, kind string) error {
	for _, table := range tpchTables {
		path := strings.ReplaceAll(filepath.Join(d.dir, table+".parquet"), "'", "''")
		if _, _, err := duck.query(fmt.Sprintf("CREATE %s %s AS FROM read_parquet('%s')", kind, table, path)); err != nil {
			return err
		}
	}
	return nil
}
