package cli

import (
	"github.com/spf13/cobra"

	"github.com/miracledb/miracledb/server/bench"
)

func newBenchRestore() *cobra.Command {
	var o bench.RestoreOptions
	cmd := &cobra.Command{
		Use:   "restore",
		Short: "Backups, restores and a branch, beside pgBackRest",
		Long: `restore loads the same rows into a server and into PostgreSQL 15, backs up both into directories, changes 1 % of the rows and backs up
again. It compares the times, the sizes of the repositories, and the time from the start of a restore until the copy answers. A ratio under 1 is better.`,
		Example: "  miracledb bench restore\n  miracledb bench restore --rows 10000000 --json",
	}
	cmd.Flags().Int64Var(&o.Rows, "rows", 0, "rows of the table (default 1000000)")
	return asBench(cmd, &o, &o.Progress, bench.Restore)
}
