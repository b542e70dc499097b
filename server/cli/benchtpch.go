package cli

import (
	"github.com/spf13/cobra"

	"github.com/miracledb/miracledb/server/bench"
)

func newBenchTPCH() *cobra.Command {
	var o bench.TPCHOptions
	cmd := &cobra.Command{
		Use:   "tpch",
		Short: "TPC-H's 22 queries, beside DuckDB",
		Long: `tpch loads TPC-H's tables by COPY into a server in a temporary directory, restarts it, and runs the 22 queries in turn
with DuckDB on Parquet files and DuckDB on its own tables. A ratio is our time to DuckDB's. An answer that differs from
DuckDB's makes the exit status 1. The generated rows stay in the user's cache directory: 1.4 GB at scale factor 1.`,
		Example: "  miracledb bench tpch\n  miracledb bench tpch --sf 0.1 --runs 5 --json",
	}
	cmd.Flags().Float64Var(&o.Scale, "sf", 0, "scale factor (default 1: six million line items)")
	cmd.Flags().IntVar(&o.Runs, "runs", 0, "runs of each query with a filled cache (default 3)")
	addProfilerFlag(cmd, &o.Pprof)
	return asBench(cmd, &o, &o.Progress, bench.TPCH)
}
