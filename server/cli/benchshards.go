package cli

import (
	"github.com/spf13/cobra"

	"github.com/miracledb/miracledb/server/bench"
)

func newBenchShards() *cobra.Command {
	var o bench.ShardsOptions
	cmd := &cobra.Command{
		Use:   "shards",
		Short: "What each node uses with 1, 2 and 4 shards",
		Long: `shards starts Apache Kafka and, in turn, 1, 2 and 4 shards on this machine. Each set gets the same records, live views and queries.
It measures each node's CPU time, fetched bytes and disk space, and the latency of small queries.
Then it runs the views of "bench flights" with a subscriber of one view, and then of all views. A ratio is to the figure of one shard.`,
		Example: "  miracledb bench shards\n  miracledb bench shards --records 200000 --json",
	}
	cmd.Flags().Int64Var(&o.Records, "records", 0, "records of about 100 bytes (default 2000000)")
	cmd.Flags().StringVar(&o.Jars, "kafka-jars", "", "class path of Apache Kafka, DIR/* (default: where this project's tests install it)")
	return asBench(cmd, &o, &o.Progress, bench.Shards)
}
