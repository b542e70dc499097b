package cli

import (
	"github.com/spf13/cobra"

	"github.com/miracledb/miracledb/server/bench"
)

func newBenchProduce() *cobra.Command {
	var o bench.ProduceOptions
	cmd := &cobra.Command{
		Use:   "produce",
		Short: "Kafka records that update and insert rows of a table",
		Long: `produce loads a table of each size, and produces JSON records into its topic: first updates of random rows, then new rows.
A run ends when a scan of the table has seen its records. The CPU time is that of all runs, until the server is idle.
With --against, another binary does the same work afterwards, and the ratio is ours to its CPU time.`,
		Example: "  miracledb bench produce\n  miracledb bench produce --rows 100000 --records 50000 --json",
	}
	cmd.Flags().IntSliceVar(&o.Rows, "rows", nil, "sizes of the table (default 1000000,10000000)")
	cmd.Flags().IntVar(&o.Records, "records", 0, "records of one run (default 500000)")
	cmd.Flags().IntVar(&o.Runs, "runs", 0, "runs of updates, and of inserts (default 3)")
	addCostFlags(cmd, &o.ServerOptions)
	addRequestFlags(cmd, &o.ServerOptions)
	addProfilerFlag(cmd, &o.Pprof)
	return asBench(cmd, &o, &o.Progress, bench.Produce)
}
