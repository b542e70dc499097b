package cli

import (
	"github.com/spf13/cobra"

	"github.com/miracledb/miracledb/server/bench"
)

func newBenchCDC() *cobra.Command {
	var o bench.CDCOptions
	cmd := &cobra.Command{
		Use:   "cdc",
		Short: "A subscription to PostgreSQL 15, beside its own subscriber",
		Long: `cdc subscribes a server to a PostgreSQL 15 cluster of its own. It times the first copy and two backlogs beside PostgreSQL's own
subscriber, and the delay from the source's commit to a view at 2,000 changes a second. A ratio is ours to the peer's rate.`,
		Example: "  miracledb bench cdc\n  miracledb bench cdc --rows 100000 --json",
	}
	cmd.Flags().Int64Var(&o.Rows, "rows", 0, "rows of the table; the backlogs change 30 % and 15 % as many (default 1000000)")
	addProfilerFlag(cmd, &o.Pprof)
	return asBench(cmd, &o, &o.Progress, bench.CDC)
}
