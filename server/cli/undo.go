package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/spf13/cobra"

	"github.com/miracledb/miracledb/sql/bind"
)

func newUndo() *cobra.Command {
	var transaction, timestamp string
	var names []string
	var dry bool
	cmd := &cobra.Command{
		Use:   "undo",
		Short: "Undo a transaction, or bring tables back to an earlier time",
		Long: `undo writes the earlier rows again, as a new transaction. It reaches back as far as the server's --history.
With --table alone it lists the table's newest transactions.`,
		Example: `  miracledb undo --table orders
  miracledb undo --transaction 1/4711 --dry-run
  miracledb undo --table orders --table customers --to-timestamp 2026-11-22T10:00:00Z`,
		Args:    noArgs,
		PreRunE: refuseEmptyTargets,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if (transaction == "") == (len(names) == 0) || len(names) > 1 && timestamp == "" || transaction != "" && timestamp != "" {
				return usage{errors.New("give either --transaction, or one --table, or any number of --table with --to-timestamp")}
			}
			if slices.Contains(names, "") {
				return usage{errors.New("--table is empty")}
			}
			conn, err := connect(cmd)
			if err != nil {
				return err
			}
			defer func() { _ = conn.Close(context.WithoutCancel(cmd.Context())) }() // which rolls a dry run back
			switch {
			case transaction != "":
				return undo(cmd, conn, dry, "SELECT pg_catalog.undo_transaction($1)", transaction)
			case timestamp != "":
				list, _ := json.Marshal(names) // texts always have an encoding
				return undo(cmd, conn, dry, "SELECT pg_catalog.undo_tables(ARRAY(SELECT pg_catalog.jsonb_array_elements_text($1::jsonb)::regclass), $2)", string(list), timestamp)
			}
			return listTransactions(cmd, conn, names[0])
		},
	}
	cmd.Flags().StringVar(&transaction, "transaction", "", "position of the transaction, such as 1/4711")
	cmd.Flags().StringArrayVar(&names, "table", nil, "table, as SQL names it; repeat it to bring several tables back together")
	cmd.Flags().StringVar(&timestamp, "to-timestamp", "", "time or position to bring the table back to (default zone: UTC)")
	cmd.Flags().BoolVar(&dry, "dry-run", false, "count the rows and check the constraints, but change nothing")
	addConnectFlags(cmd)
	addJSONFlag(cmd)
	return cmd
}

// queryJSON runs a command's own query, whose one value is JSON, and decodes it.
func queryJSON(ctx context.Context, conn *pgconn.PgConn, into any, query string, args ...string) error {
	values := make([][]byte, len(args))
	for i, a := range args {
		values[i] = []byte(a)
	}
	r := conn.ExecParams(ctx, bind.InCatalog(query), values, nil, nil, nil).Read()
	if r.Err != nil {
		return sqlError(r.Err, "")
	}
	return json.Unmarshal(r.Rows[0][0], into)
}

func undo(cmd *cobra.Command, conn *pgconn.PgConn, dry bool, query string, args ...string) error {
	var counts []struct {
		Table    string `json:"table"`
		Inserted int    `json:"inserted"`
		Updated  int    `json:"updated"`
		Deleted  int    `json:"deleted"`
	}
	if dry {
		if err := conn.Exec(cmd.Context(), "BEGIN").Close(); err != nil {
			return sqlError(err, "")
		}
	}
	p := newProgress(cmd.ErrOrStderr(), "undoing")
	err := queryJSON(cmd.Context(), conn, &counts, query, args...)
	p.end()
	if err != nil {
		return err
	}
	if dry {
		defer fmt.Fprintln(cmd.ErrOrStderr(), "dry run: nothing was changed")
	}
	if wantsJSON(cmd) {
		return writeJSON(cmd.OutOrStdout(), counts)
	}
	t := table{header: []string{"table", "inserted", "updated", "deleted"}, right: []bool{false, true, true, true}}
	for _, c := range counts {
		t.add(c.Table, strconv.Itoa(c.Inserted), strconv.Itoa(c.Updated), strconv.Itoa(c.Deleted))
	}
	return t.write(cmd.OutOrStdout())
}

func listTransactions(cmd *cobra.Command, conn *pgconn.PgConn, name string) error {
	var list []struct {
		Position string `json:"position"`
		Time     string `json:"time"`
		Rows     int    `json:"rows"`
	}
	if err := queryJSON(cmd.Context(), conn, &list, "SELECT pg_catalog.table_transactions($1::regclass)", name); err != nil {
		return err
	}
	if wantsJSON(cmd) {
		return writeJSON(cmd.OutOrStdout(), list)
	}
	t := table{header: []string{"transaction", "time", "rows"}, right: []bool{false, false, true}}
	for _, one := range list {
		t.add(one.Position, one.Time, strconv.Itoa(one.Rows))
	}
	return t.write(cmd.OutOrStdout())
}
