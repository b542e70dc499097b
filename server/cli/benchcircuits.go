package cli

import (
	"github.com/spf13/cobra"

	"github.com/miracledb/miracledb/server/bench"
)

func newBenchNexmark() *cobra.Command {
	var o bench.NexmarkOptions
	cmd := &cobra.Command{
		Use:   "nexmark",
		Short: "Nexmark's queries as live views, beside Flink SQL",
		Long: `nexmark runs q0 to q22 and RisingWave's q101 to q106, each alone. The parts engine and flink read events that are
in memory and hash every change of the result; a ratio is our events per second to Flink's. The part server is end to end:
JSON through the Kafka port, fsync, and the view stored and readable. An answer that differs from DuckDB's makes the
exit status 1.`,
		Example: "  miracledb bench nexmark\n  miracledb bench nexmark --events 200000 --queries q4,q5 --parts engine,server --json",
	}
	cmd.Flags().IntVar(&o.Events, "events", 0, "events for each query (default 1000000; with --parts server, 5000000)")
	addCostFlags(cmd, &o.ServerOptions)
	addRequestFlags(cmd, &o.ServerOptions)
	cmd.Flags().IntVar(&o.Runs, "runs", 0, "measured runs of each query, of which the median is reported (default 1)")
	cmd.Flags().StringSliceVar(&o.Queries, "queries", nil, "run only these, such as q4,q101")
	cmd.Flags().StringSliceVar(&o.Parts, "parts", nil, "measure only these: engine, flink (with the engine), server; or pipeline: the server beside Flink over Apache Kafka, by CPU time")
	cmd.Flags().StringVar(&o.FlinkJars, "flink-jars", "", "class path of Apache Flink, DIR/* (default: where this project's tests install it)")
	addProfilerFlag(cmd, &o.Pprof)
	return asBench(cmd, &o, &o.Progress, bench.Nexmark)
}

func newBenchTPCHViews() *cobra.Command {
	var o bench.TPCHViewsOptions
	cmd := &cobra.Command{
		Use:   "tpch-views",
		Short: "TPC-H's 22 queries as live views, beside recomputing them in DuckDB",
		Long: `tpch-views changes 0.1 % of the orders and line items several times. The part engine times each view's circuit alone;
the part server times all 22 views from the COMMIT until they can be read. A ratio is DuckDB's time for the query on its
own tables to ours. A view that differs from DuckDB's answer, or is not incremental, makes the exit status 1.`,
		Example: "  miracledb bench tpch-views\n  miracledb bench tpch-views --sf 1 --parts engine --json",
	}
	cmd.Flags().Float64Var(&o.Scale, "sf", 0, "scale factor (default 0.1: 600,000 line items)")
	cmd.Flags().IntVar(&o.Runs, "runs", 0, "timed changes (default 3)")
	cmd.Flags().StringSliceVar(&o.Parts, "parts", nil, "measure only these: engine, server")
	addProfilerFlag(cmd, &o.Pprof)
	return asBench(cmd, &o, &o.Progress, bench.TPCHViews)
}

func newBenchState() *cobra.Command {
	var o bench.StateOptions
	cmd := &cobra.Command{
		Use:   "state",
		Short: "The cost of an event as a live view's state grows",
		Long: `state fills the circuits of an aggregate and of a join with keys, and times ticks of 50,000 events with random keys.
It measures the engine without log and stores. A ratio is the cost of an event to that at the first size. There is no peer.`,
		Example: "  miracledb bench state\n  miracledb bench state --keys 100000,1000000 --json",
	}
	cmd.Flags().IntSliceVar(&o.Keys, "keys", nil, "sizes of the state, rising (default 1000000,5000000,20000000)")
	cmd.Flags().IntVar(&o.Ticks, "ticks", 0, "timed ticks at each size (default 41)")
	return asBench(cmd, &o, &o.Progress, bench.State)
}
