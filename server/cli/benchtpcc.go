package cli

import (
	"github.com/spf13/cobra"

	"github.com/miracledb/miracledb/server/bench"
)

func newBenchTPCC() *cobra.Command {
	var o bench.TPCCOptions
	cmd := &cobra.Command{
		Use:   "tpcc",
		Short: "TPC-C-style transactions, beside PostgreSQL 15",
		Long: `tpcc loads TPC-C's tables, without foreign keys, into a server and into a PostgreSQL 15 cluster of its own. It runs the five
transactions in the standard mix against both in turn, without think time, as prepared statements under READ COMMITTED.
The ratio is ours to PostgreSQL's rate of all transactions. The exit status is 1 if a consistency condition fails afterwards.
The result is not comparable to a published TPC-C result.`,
		Example: "  miracledb bench tpcc\n  miracledb bench tpcc --warehouses 1 --scale 0.1 --duration 2s --json",
	}
	cmd.Flags().IntVar(&o.Warehouses, "warehouses", 0, "number of warehouses (default 4)")
	cmd.Flags().Float64Var(&o.Scale, "scale", 0, "share of the specification's items, customers and orders, 0.01 to 1 (default 1)")
	cmd.Flags().IntVar(&o.Clients, "clients", 0, "number of clients (default 8)")
	cmd.Flags().IntVar(&o.Runs, "runs", 0, "runs of each side (default 3)")
	cmd.Flags().DurationVar(&o.Duration, "duration", 0, "length of a run (default 10s)")
	addProfilerFlag(cmd, &o.Pprof)
	return asBench(cmd, &o, &o.Progress, bench.TPCC)
}
