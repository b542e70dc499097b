package cli

import (
	"cmp"
	"io"

	"github.com/spf13/cobra"

	"github.com/miracledb/miracledb/server/bench"
)

func newBenchNeighbours() *cobra.Command {
	var o bench.NeighboursOptions
	cmd := &cobra.Command{
		Use:   "neighbours",
		Short: "How long unrelated relations wait during slow work, and what idle relations cost",
		Long: `neighbours runs one kind of slow work in each case. Meanwhile four clients write every 20 ms, and each waits until an unrelated view,
stream, subscriber or publication has its write. The percentiles are of those waits.
The case idle has 10 and 1,000 unused tables with a view each. Its p50 is the time from a write until a view shows it, its seconds are those
of a CREATE MATERIALIZED VIEW, and its MiB are what the server writes in 35 s.`,
		Example: "  miracledb bench neighbours\n  miracledb bench neighbours --cases update,index --against ./miracledb-old",
	}
	cmd.Flags().IntVar(&o.Rows, "rows", 0, "rows of the relations that the slow statements work on (default 600000)")
	cmd.Flags().StringSliceVar(&o.Cases, "cases", nil, "of none, update, batches, wide-rows, table-producer, stream-producer, final, stream-load, event-load, copy, rewrite, index, table-index, declaration, table-declaration, erasure, large-erasure, lookup, recursion, replacement, reader, backup, eviction, truncation, publication and idle (default all)")
	cmd.Flags().StringVar(&o.Mode, "mode", "single", "where the clients read: single, a cluster's leader or follower, brokers, or shards")
	cmd.Flags().DurationVar(&o.WarmUp, "warm-up", 0, "how long the clients run unmeasured first; a new Kafka broker needs about 15s to compile its code")
	addCostFlags(cmd, &o.ServerOptions)
	return asBench(cmd, &o, &o.Progress, bench.Neighbours)
}

// printLongest prints a table of the cases that measure the longest wait, if there are any.
func printLongest(out io.Writer, cases []bench.Case) error {
	t := table{header: []string{"waits", "longest ms", "peer p99 ms", "peer longest ms"}, right: []bool{false, true, true, true}}
	found := false
	for _, c := range cases {
		if peer := cmp.Or(c.Peer, &bench.Figures{}); c.Longest > 0 {
			t.add(c.Name, number(c.Longest), number(peer.P99), number(peer.Longest))
			found = true
		}
	}
	if !found {
		return nil
	}
	return t.write(out)
}
