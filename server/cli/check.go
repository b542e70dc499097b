package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/spf13/cobra"

	"github.com/miracledb/miracledb/internal/errs"
	stores "github.com/miracledb/miracledb/views/version"
)

// maxRepairRounds bounds how often a repair goes over the relations. A repaired view may change the views that read it.
const maxRepairRounds = 10

// finding is a line of the report of check.
type finding struct {
	Relation string `json:"relation"`
	stores.Finding
	Repaired bool `json:"repaired"`
}

func (f finding) open() bool { return !f.Repaired && !f.Unchecked }

func newCheck() *cobra.Command {
	var repair bool
	cmd := &cobra.Command{
		Use:   "check [RELATION...]",
		Short: "Compare indexes, the column store and views with the tables",
		Long: `check reads every table, stream and materialized view of a database on a running server, or those that are named. Writes go on
meanwhile. It fails when it finds damage. With --repair the damaged parts are built again, where that loses nothing.`,
		Example: "  miracledb check\n  miracledb check --repair orders",
		RunE: func(cmd *cobra.Command, relations []string) error {
			conn, err := connect(cmd)
			if err != nil {
				return err
			}
			defer func() { _ = conn.Close(context.WithoutCancel(cmd.Context())) }() // the answers are here
			if len(relations) == 0 {
				if err := queryJSON(cmd.Context(), conn, &relations, `SELECT coalesce(pg_catalog.json_agg(oid::regclass::text ORDER BY relkind DESC, oid), '[]') FROM pg_class
					WHERE relkind IN ('r', 'm') AND relpersistence <> 't' AND oid >= 16384`); err != nil {
					return err
				}
			}
			found, err := checkAll(cmd, conn, relations, repair)
			if err != nil {
				return err
			}
			return reportFindings(cmd, found, len(relations), repair)
		},
	}
	cmd.Flags().BoolVar(&repair, "repair", false, "build damaged indexes, columns and views again")
	addConnectFlags(cmd)
	addJSONFlag(cmd)
	return cmd
}

// checkAll returns what was repaired, and what the last round has found.
func checkAll(cmd *cobra.Command, conn *pgconn.PgConn, relations []string, repair bool) ([]finding, error) {
	p := newProgress(cmd.ErrOrStderr(), "checking")
	defer p.end()
	repaired, failed := []finding{}, map[string]string{}
	for round := 1; ; round++ {
		var left []finding
		before := len(repaired)
		for i, name := range relations {
			p.set("checking "+name, int64(i), int64(len(relations)))
			found, err := findings(cmd.Context(), conn, "check_relation", name)
			if err != nil {
				return nil, fmt.Errorf("check %s: %w", name, err)
			}
			mayRepair := repair && round < maxRepairRounds && failed[name] == "" && slices.ContainsFunc(found, func(f finding) bool { return f.Repairable })
			if mayRepair {
				if _, err := findings(cmd.Context(), conn, "repair_relation", name); err != nil {
					failed[name] = strings.ReplaceAll(err.Error(), "\n", "; ")
				}
			}
			for _, f := range found {
				if f.Repaired = mayRepair && f.Repairable && failed[name] == ""; f.Repaired {
					repaired = append(repaired, f)
					continue
				}
				if f.Repairable && failed[name] != "" {
					f.Problem, f.Repairable = f.Problem+"; the repair failed: "+failed[name], false
				}
				left = append(left, f)
			}
		}
		if len(repaired) == before {
			return append(repaired, left...), nil
		}
	}
}

func findings(ctx context.Context, conn *pgconn.PgConn, function, relation string) (found []finding, _ error) {
	err := queryJSON(ctx, conn, &found, "SELECT pg_catalog."+function+"($1::regclass)", relation)
	for i := range found {
		found[i].Relation = relation
	}
	return found, err
}

func reportFindings(cmd *cobra.Command, found []finding, relations int, repair bool) (err error) {
	t := table{header: []string{"relation", "part", "state", "problem"}}
	damaged, repairable := 0, false
	for _, f := range found {
		state := "damaged"
		if f.Repaired {
			state = "repaired"
		} else if f.Unchecked {
			state = "not compared"
		}
		t.add(f.Relation, strings.TrimSpace(f.Part+" "+f.Index), state, f.Problem)
		if f.open() {
			damaged, repairable = damaged+1, repairable || f.Repairable
		}
	}
	if wantsJSON(cmd) {
		err = writeJSON(cmd.OutOrStdout(), found)
	} else if len(found) > 0 {
		err = t.write(cmd.OutOrStdout())
	}
	if err != nil || damaged == 0 {
		fmt.Fprintf(cmd.ErrOrStderr(), "relations checked: %d; none is damaged\n", relations)
		return err
	}
	e := errs.New(errs.Corrupt, "relations checked: %d; damaged parts: %d", relations, damaged)
	if repairable && !repair {
		return e.WithHint("Run it again with --repair.")
	}
	if slices.ContainsFunc(found, func(f finding) bool { return f.Part == stores.PartRows || f.Part == stores.PartUndo }) {
		return e.WithHint("--repair cannot replace a damaged file of rows or undo records. Restore a backup, or stop the server and remove the folder that has " +
			"the file (views, tables or columnar); the server refuses to start if rebuilding it would lose rows.")
	}
	return e
}
