package cli

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/spf13/cobra"

	"github.com/miracledb/miracledb/backup"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/expr"
)

// restoreTable restores a copy into a temporary folder, and copies one relation's rows from there into a new table of a running server.
func restoreTable(cmd *cobra.Command, o backup.RestoreOptions, table, into string) error {
	path, err := expr.SplitName(into)
	if err != nil {
		return usage{fmt.Errorf("--into: %w", err)}
	}
	if strings.HasPrefix(path[0], "pg_temp") && len(path) > 1 {
		return usage{errors.New("--into: a temporary table would end with this command")}
	}
	defer cancelOnSignal(cmd)()
	for i := range path {
		path[i] = sql.Quote(path[i])
	}
	conn, err := connect(cmd)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(cmd.Context())) }() // which rolls back what was not committed
	into = strings.Join(path, ".")
	if err := conn.Exec(cmd.Context(), "BEGIN; CREATE TABLE "+into+" (); ROLLBACK").Close(); err != nil { // before the long part
		return sqlError(err, "")
	}
	folder, err := os.MkdirTemp(o.Data, "miracledb-restore-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(folder) }()
	p := newProgress(cmd.ErrOrStderr(), "restoring")
	defer p.end()
	o.Data, o.Rehearsal, o.Progress = filepath.Join(folder, "data"), true, func(done, total int64) { p.set("restoring", done, total) }
	r, err := node.Restore(cmd.Context(), o)
	if err != nil {
		return err
	}
	var rows int64
	err = node.Query(cmd.Context(), o.Data, r.Time, cmd.Flag("database").Value.String(), func(ctx context.Context, from sql.Session) (err error) {
		rows, err = copyTable(ctx, from, conn, table, into)
		return err
	})
	p.end()
	if err != nil {
		return err
	}
	for _, warning := range r.Warnings {
		fmt.Fprintln(cmd.ErrOrStderr(), "warning: "+warning)
	}
	if wantsJSON(cmd) {
		return writeJSON(cmd.OutOrStdout(), map[string]any{"rows": rows, "position": r.Position.String(), "time": r.Time})
	}
	fmt.Fprintf(cmd.OutOrStdout(), "copied %s of %s, as of position %v, into %s\n", plural(int(rows), "row"), table, r.Position, into)
	return nil
}

// copyTable creates a table with the columns, types and primary key of a relation, and fills it in the same transaction.
func copyTable(ctx context.Context, from sql.Session, to *pgconn.PgConn, table, into string) (int64, error) {
	oid := sql.Literal(table) + "::regclass"
	described, err := runText(ctx, from, bind.InCatalog(`SET search_path = public; SET DateStyle = ISO; SET IntervalStyle = postgres; SET extra_float_digits = 1;
		SELECT `+oid+`::text, pg_catalog.concat_ws(', ', (SELECT pg_catalog.string_agg(pg_catalog.quote_ident(attname) || ' ' || pg_catalog.format_type(atttypid, atttypmod), ', ' ORDER BY attnum)
		FROM pg_attribute WHERE attrelid = `+oid+` AND attnum > 0 AND NOT attisdropped),
		(SELECT pg_catalog.pg_get_constraintdef(oid) FROM pg_constraint WHERE conrelid = `+oid+` AND contype = 'p'))`))
	if err != nil {
		return 0, err
	}
	if err := to.Exec(ctx, "BEGIN; CREATE TABLE "+into+" ("+described[0][1]+")").Close(); err != nil {
		return 0, sqlError(err, "")
	}
	in, out := io.Pipe()
	read := make(chan error, 1)
	go func() {
		w := bufio.NewWriter(out)
		err := eachRow(ctx, from, "TABLE "+described[0][0], func(values [][]byte) error { return writeCSV(w, values) })
		err = errors.Join(err, w.Flush())
		read <- errors.Join(err, out.CloseWithError(err))
	}()
	tag, err := to.CopyFrom(ctx, in, "COPY "+into+" FROM STDIN (FORMAT csv)")
	_ = in.Close()
	if failed := <-read; failed != nil && !errors.Is(failed, io.ErrClosedPipe) {
		return 0, failed
	}
	if err == nil {
		err = to.Exec(ctx, "COMMIT").Close()
	}
	if err != nil {
		return 0, sqlError(err, "")
	}
	return tag.RowsAffected(), nil
}

// writeCSV quotes every value but NULL, which is how COPY tells that from an empty text.
func writeCSV(w *bufio.Writer, values [][]byte) error {
	for i, v := range values {
		if i > 0 {
			_ = w.WriteByte(',') // the last write reports it
		}
		if v != nil {
			fmt.Fprintf(w, `"%s"`, bytes.ReplaceAll(v, []byte(`"`), []byte(`""`)))
		}
	}
	return w.WriteByte('\n')
}
