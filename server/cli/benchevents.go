package cli

import (
	"github.com/spf13/cobra"

	"github.com/miracledb/miracledb/server/bench"
)

func newBenchEvents() *cobra.Command {
	var o bench.EventsOptions
	cmd := &cobra.Command{
		Use:   "events",
		Short: "A keyed stream's appends and reads, beside PostgreSQL 15",
		Long: `events loads ten events for each key into a keyed stream, and into a table with UNIQUE (key, revision) in a PostgreSQL 15
cluster of its own. Its clients then read the history of random keys, and append events with an expected revision.
The ratio is ours to PostgreSQL's rate.`,
		Example: "  miracledb bench events\n  miracledb bench events --events 100000 --duration 2s --json",
	}
	cmd.Flags().IntVar(&o.Events, "events", 0, "number of stored events (default 10000000)")
	cmd.Flags().IntVar(&o.Clients, "clients", 0, "number of clients (default 32)")
	cmd.Flags().DurationVar(&o.Duration, "duration", 0, "length of a run (default 10s)")
	addProfilerFlag(cmd, &o.Pprof)
	return asBench(cmd, &o, &o.Progress, bench.Events)
}
