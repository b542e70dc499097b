package cli

import (
	"cmp"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/miracledb/miracledb/server/bench"
)

func newBenchViews() *cobra.Command {
	var o bench.ViewsOptions
	cmd := &cobra.Command{
		Use:   "views",
		Short: "CPU time per event for millions of groups and for 200 views",
		Long: `views produces JSON events through the Kafka port into one stream. In the case groups, one view has about four groups for
every five events. In the case filters, each of 200 views aggregates the events with one value of a column. CPU time and written
bytes are counted until the server is idle. The exit status is 1 if the views do not count every event once.
The case checkpoints loads the groups, and then measures the time from a write to a subscriber for 40 s. Its p99 is that of the
worst two seconds.`,
		Example: "  miracledb bench views\n  miracledb bench views --cases groups --against ./miracledb-old --runs 3 --json",
	}
	cmd.Flags().IntVar(&o.Events, "events", 0, "events in each case (default 5000000)")
	cmd.Flags().IntVar(&o.Runs, "runs", 0, "runs of each case, of which the median is reported (default 1)")
	cmd.Flags().StringSliceVar(&o.Cases, "cases", nil, "of groups, filters and checkpoints (default groups,filters)")
	addProfilerFlag(cmd, &o.Pprof)
	addCostFlags(cmd, &o.ServerOptions)
	return asBench(cmd, &o, &o.Progress, bench.Views)
}

func addCostFlags(cmd *cobra.Command, o *bench.ServerOptions) {
	cmd.Flags().StringVar(&o.Against, "against", "", "another miracledb program to measure as the peer; the ratio is of CPU time")
	cmd.Flags().StringVar(&o.Memory, "memory", "", "memory budget of the servers, such as 3GiB")
}

// printCosts prints a table of the cases that measure the cost per event, if there are any.
func printCosts(out io.Writer, cases []bench.Case) error {
	t := table{header: []string{"per event, until idle", "cpu µs", "bytes written", "peer cpu µs", "peer bytes written", "peer peak MiB"},
		right: []bool{false, true, true, true, true, true}}
	cases = slices.DeleteFunc(slices.Clone(cases), func(c bench.Case) bool { return c.CPUPerEvent == 0 })
	for _, c := range cases {
		peer := cmp.Or(c.Peer, &bench.Figures{})
		t.add(c.Name, number(c.CPUPerEvent), number(c.BytesPerEvent), number(peer.CPUPerEvent), number(peer.BytesPerEvent), number(peer.PeakRSS))
	}
	if len(cases) == 0 {
		return nil
	}
	return t.write(out)
}
