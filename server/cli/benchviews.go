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
worst two seconds.
The case orders produces the same events as JSON, Avro and Protobuf, under one small view. Nested orders also have an array and a
jsonb column. Of irregular orders, 40% have escapes, other scripts, nulls, missing or unknown fields, or another order of fields.`,
		Example: "  miracledb bench views\n  miracledb bench views --cases groups --against ./miracledb-old --runs 3 --json\n" +
			"  miracledb bench views --cases orders --formats avro --batch-bytes 16384 --compression zstd",
	}
	cmd.Flags().IntVar(&o.Events, "events", 0, "events in each case (default 5000000)")
	cmd.Flags().IntVar(&o.Runs, "runs", 0, "runs of each case, of which the median is reported (default 1)")
	cmd.Flags().StringSliceVar(&o.Cases, "cases", nil, "of groups, filters, checkpoints and orders (default groups,filters)")
	cmd.Flags().StringSliceVar(&o.Formats, "formats", nil, "formats of orders, of json, avro and protobuf (default all)")
	cmd.Flags().StringSliceVar(&o.Shapes, "shapes", nil, "shapes of orders, of flat, irregular, nested and nested-irregular (default all)")
	addProfilerFlag(cmd, &o.Pprof)
	addCostFlags(cmd, &o.ServerOptions)
	addRequestFlags(cmd, &o.ServerOptions)
	return asBench(cmd, &o, &o.Progress, bench.Views)
}

func addCostFlags(cmd *cobra.Command, o *bench.ServerOptions) {
	cmd.Flags().StringVar(&o.Against, "against", "", "another miracledb program to measure as the peer; the ratio is of CPU time")
	cmd.Flags().StringVar(&o.Memory, "memory", "", "memory budget of the servers, such as 3GiB")
}

// addRequestFlags adds the flags of a benchmark that measures a Kafka producer's records.
func addRequestFlags(cmd *cobra.Command, o *bench.ServerOptions) {
	cmd.Flags().IntVar(&o.BatchBytes, "batch-bytes", 0, "largest batch of the producer; Java's default is 16384 (default 1000000)")
	cmd.Flags().StringVar(&o.Compression, "compression", "", "compression of its batches: none, gzip, snappy, lz4 or zstd (default none)")
}

// printCosts prints a table of the cases that measure the cost per event, if there are any.
func printCosts(out io.Writer, cases []bench.Case) error {
	t := table{header: []string{"per event, until idle", "cpu µs", "user", "system", "machine", "bytes written",
		"peer cpu µs", "user", "system", "machine", "peer bytes written", "peer peak MiB"}, right: append([]bool{false}, slices.Repeat([]bool{true}, 11)...)}
	costs := func(f *bench.Figures) []string {
		return []string{number(f.CPUPerEvent), number(f.UserPerEvent), number(f.SystemPerEvent), number(f.MachinePerEvent), number(f.BytesPerEvent)}
	}
	cases = slices.DeleteFunc(slices.Clone(cases), func(c bench.Case) bool { return c.CPUPerEvent == 0 })
	for _, c := range cases {
		peer := cmp.Or(c.Peer, &bench.Figures{})
		t.add(slices.Concat([]string{c.Name}, costs(&c.Figures), costs(peer), []string{number(peer.PeakRSS)})...)
	}
	if len(cases) == 0 {
		return nil
	}
	return t.write(out)
}
