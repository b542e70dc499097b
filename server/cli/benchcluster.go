package cli

import (
	"github.com/spf13/cobra"

	"github.com/miracledb/miracledb/server/bench"
)

func newBenchCluster() *cobra.Command {
	var o bench.ClusterOptions
	cmd := &cobra.Command{
		Use:   "cluster",
		Short: "Three nodes beside one node and beside three Kafka brokers",
		Long: `cluster starts three members and a single node on this machine, and compares their rates of produced records, commits and
point reads. It measures a follower's lag, a new member's copy, and the time without writes when the leader is killed, frozen or hands over.
Then three brokers of Apache Kafka get the same records and kills. A ratio is the cluster's figure to the peer's.`,
		Example: "  miracledb bench cluster\n  miracledb bench cluster --soak 10m --json\n  miracledb bench cluster --records 200000 --runs 1 --duration 1s --without-kafka",
	}
	cmd.Flags().Int64Var(&o.Records, "records", 0, "records of 100 bytes in a run (default 2000000)")
	cmd.Flags().IntVar(&o.Runs, "runs", 0, "runs of each side, and failures of each kind (default 3)")
	cmd.Flags().DurationVar(&o.Duration, "duration", 0, "length of a run of commits or reads (default 3s)")
	cmd.Flags().DurationVar(&o.Soak, "soak", 0, "length of an additional mixed load in which elections are counted, such as 10m (default: none)")
	cmd.Flags().BoolVar(&o.WithoutKafka, "without-kafka", false, "leave out Apache Kafka")
	cmd.Flags().StringVar(&o.Jars, "kafka-jars", "", "class path of Apache Kafka, DIR/* (default: where this project's tests install it)")
	return asBench(cmd, &o, &o.Progress, bench.Cluster)
}
