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
		Args:    noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return runBench(cmd, &o, &o.Progress, bench.CDC)
		},
	}
	cmd.Flags().Int64Var(&o.Rows, "rows", 0, "rows of the table; the backlogs change 30 % and 15 % as many (default 1000000)")
	cmd.Flags().StringVar(&o.Pprof, "pprof", "", "address of the server's profiler, HOST:PORT")
	addJSONFlag(cmd)
	return cmd
}
