package cli

import (
	"github.com/spf13/cobra"

	"github.com/miracledb/miracledb/server/bench"
)

func newBenchOutgrow() *cobra.Command {
	var o bench.OutgrowOptions
	cmd := &cobra.Command{
		Use:   "outgrow",
		Short: "Views whose state is larger than memory, through a kill",
		Long: `outgrow sends one event for each key, kills the server, sends a second event for one key in a hundred, and closes all windows.
The seconds are those from the kill until the view is readable, the peak is of anonymous memory, and the MiB are what the server has written.
The peer is the same program with ample memory, and the ratio is of CPU time, without that of the starts.
A second line has the seconds of a start from a checkpoint, the MiB that the second events add to it, and their ratio to its size.`,
		Example: "  miracledb bench outgrow\n  miracledb bench outgrow --cases sessions --keys 1500000 --width 32",
	}
	cmd.Flags().IntVar(&o.Keys, "keys", 3_000_000, "open keys")
	cmd.Flags().IntVar(&o.Width, "width", 400, "bytes of each key")
	cmd.Flags().StringVar(&o.Memory, "memory", "128MiB", "memory budget of the server")
	cmd.Flags().StringVar(&o.Ample, "ample", "16GiB", "memory budget of the peer; empty for no peer")
	cmd.Flags().StringSliceVar(&o.Cases, "cases", nil, "of groups, windows, sessions, join, deduplicate, pattern and recent (default all), and flink: groups in Flink with RocksDB")
	cmd.Flags().StringVar(&o.Pprof, "pprof", "", "address at which the servers offer profiles")
	return asBench(cmd, &o, &o.Progress, bench.Outgrow)
}
