package cli

import (
	"github.com/spf13/cobra"

	"github.com/miracledb/miracledb/server/bench"
)

func newBenchCopy() *cobra.Command {
	var o bench.CopyOptions
	cmd := &cobra.Command{
		Use:   "copy",
		Short: "COPY of TPC-H's lineitem with its primary key, beside PostgreSQL 15",
		Long: `copy loads lineitem from CSV by one COPY into a server and into a PostgreSQL 15 cluster of its own, in turn, and
compares their rows. The ratio is ours to PostgreSQL's rate.`,
		Example: "  miracledb bench copy\n  miracledb bench copy --sf 0.1 --runs 1 --json",
	}
	cmd.Flags().Float64Var(&o.Scale, "sf", 0, "scale factor: 1 is 6 million rows (default 1)")
	cmd.Flags().IntVar(&o.Runs, "runs", 0, "runs of each side (default 3)")
	cmd.Flags().BoolVar(&o.Shuffled, "shuffled", false, "send the rows in a random order instead of the key's")
	addProfilerFlag(cmd, &o.Pprof)
	return asBench(cmd, &o, &o.Progress, bench.Copy)
}
