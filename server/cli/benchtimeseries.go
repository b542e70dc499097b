package cli

import (
	"github.com/spf13/cobra"

	"github.com/miracledb/miracledb/server/bench"
)

func newBenchTimeseries() *cobra.Command {
	var o bench.TimeseriesOptions
	cmd := &cobra.Command{
		Use:   "timeseries",
		Short: "TSBS's cpu-only data and its 15 query types, beside QuestDB",
		Long: `timeseries generates ten CPU metrics for each host every ten seconds, loads them into a server by COPY and into QuestDB by
its line protocol, and runs the 15 query types of the Time Series Benchmark Suite against both in turn. Every answer of both is
compared with one computed from the generated data. Events are metrics. A ratio is ours to QuestDB's time: under 1 is faster.`,
		Example: "  miracledb bench timeseries\n  miracledb bench timeseries --hosts 10 --hours 13 --queries 3 --no-peer --json",
	}
	cmd.Flags().IntVar(&o.Hosts, "hosts", 0, "hosts, at least 8 (default 100)")
	cmd.Flags().IntVar(&o.Hours, "hours", 0, "hours of data, at least 13 (default 72)")
	cmd.Flags().IntVar(&o.Queries, "queries", 0, "measured queries of each type, after as many to warm up (default 30)")
	cmd.Flags().BoolVar(&o.Stream, "stream", false, "load an append-only stream instead of a table with a key")
	cmd.Flags().BoolVar(&o.NoPeer, "no-peer", false, "run without QuestDB")
	cmd.Flags().StringVar(&o.Jar, "questdb-jar", "", "QuestDB's jar (default: where this project's tests install it)")
	addProfilerFlag(cmd, &o.Pprof)
	return asBench(cmd, &o, &o.Progress, bench.Timeseries)
}
