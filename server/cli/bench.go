package cli

import (
	"cmp"
	"context"
	"fmt"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/miracledb/miracledb/server/bench"
)

func newBench() *cobra.Command {
	return parent("bench", "Run a benchmark against a comparable system", newBenchCDC(), newBenchCluster(), newBenchCopy(), newBenchFlights(), newBenchLog(), newBenchPgbench(), newBenchRecovery(), newBenchRestore(),
		newBenchShards(), newBenchTimeseries(), newBenchTPCC(), newBenchTPCH(), newBenchEvents(), newBenchProduce(),
		newBenchNeighbours(), newBenchNexmark(), newBenchOutgrow(), newBenchSoak(), newBenchState(), newBenchTPCHViews(), newBenchViews())
}

func newBenchFlights() *cobra.Command {
	var o bench.FlightsOptions
	cmd := &cobra.Command{
		Use:   "flights",
		Short: "Flights through the Kafka port into three live views, beside DuckDB",
		Long: `flights starts a server in a temporary directory, produces the flights of --data-file as JSON through its Kafka port
into a stream with three live views, and measures the time until every view equals DuckDB's result over the file. It then
measures a restart after kill -9, GROUP BY over the stream against DuckDB on the file (7 runs each, alternating), and the time
until a write is visible in a view at 1,000 writes a second. Last, it loads the same flights into a new server over
Apache Kafka (--brokers), if that is installed, and into another as Avro. The exit status is 1 if a view differs.`,
		Example: "  miracledb bench flights --data-file flights-3m.parquet\n  miracledb bench flights --data-file flights-3m.parquet --rows 100000 --json",
		Args:    noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if o.KafkaJars == "" {
				o.KafkaJars, _ = bench.KafkaJars() // without a cache directory that part is left out
			}
			return runBench(cmd, &o, &o.Progress, bench.Flights)
		},
	}
	cmd.Flags().StringVar(&o.DataFile, "data-file", "", "Parquet file of flights (default: 5,000,000 generated ones)")
	cmd.Flags().StringVar(&o.AirportsFile, "airports-file", "", "CSV file of airports (default: airports.csv beside the flights)")
	cmd.Flags().StringVar(&o.KafkaJars, "kafka-jars", "", "class path of Apache Kafka, DIR/* (default: where this project's tests install it)")
	cmd.Flags().Int64Var(&o.Rows, "rows", 0, "use only the first rows of the file, or generate this many")
	cmd.Flags().BoolVar(&o.LoadOnly, "load-only", false, "measure only the load into the views, as --against does")
	cmd.Flags().IntVar(&o.Runs, "runs", 0, "with --load-only or --against, runs of which the median is reported (default 1)")
	addCostFlags(cmd, &o.ServerOptions)
	addRequestFlags(cmd, &o.ServerOptions)
	addProfilerFlag(cmd, &o.Pprof)
	addJSONFlag(cmd)
	return cmd
}

func newBenchLog() *cobra.Command {
	var o bench.LogOptions
	cmd := &cobra.Command{
		Use:   "log",
		Short: "The log beside Apache Kafka, by Kafka's own tools",
		Long: `log starts a server and a single-node Apache Kafka, and runs against each in turn: Kafka's producer and consumer
performance tools, its end-to-end latency tool, a producer of prebuilt batches, a consumer that only reads bytes,
transactions, and a producer during compaction. Ratios are MiracleDB to Kafka: higher is better for rates, and lower for p99, CPU and memory.
Kafka acknowledges before the records are on disk, and MiracleDB afterwards. With flush.messages=1, both wait for the disk.`,
		Example: "  miracledb bench log\n  miracledb bench log --records 500000 --runs 1 --json\n  miracledb bench log --parts lean,transactions",
	}
	cmd.Flags().Int64Var(&o.Records, "records", 0, "records of 100 bytes in a run (default 5000000)")
	cmd.Flags().IntVar(&o.Runs, "runs", 0, "runs of each side (default 3)")
	cmd.Flags().StringSliceVar(&o.Parts, "parts", nil, "measure only these: "+strings.Join(bench.LogParts(), ", "))
	cmd.Flags().StringVar(&o.Jars, "kafka-jars", "", "class path of Apache Kafka, DIR/* (default: where this project's tests install it)")
	addProfilerFlag(cmd, &o.Pprof)
	return asBench(cmd, &o, &o.Progress, bench.Log)
}

func newBenchPgbench() *cobra.Command {
	var o bench.PgbenchOptions
	cmd := &cobra.Command{
		Use:   "pgbench",
		Short: "Point SELECTs and TPC-B by pgbench, beside PostgreSQL 15",
		Long: `pgbench loads its tables into a server and into a PostgreSQL 15 cluster of its own, and runs
pgbench -n -M prepared with each script and number of clients against both in turn.
The ratio is ours to PostgreSQL's rate.`,
		Example: "  miracledb bench pgbench\n  miracledb bench pgbench --scripts select-only,tpcb-like --clients 1,8,32,100 --duration 2s --json",
	}
	cmd.Flags().Int64Var(&o.Rows, "rows", 0, "accounts; there is a branch for every 100000 (default 1000000)")
	cmd.Flags().StringSliceVar(&o.Scripts, "scripts", nil, "any of select-only, simple-update and tpcb-like (default select-only)")
	cmd.Flags().IntSliceVar(&o.Clients, "clients", nil, "numbers of clients (default 8)")
	cmd.Flags().IntVar(&o.Runs, "runs", 0, "runs of each side (default 3)")
	cmd.Flags().DurationVar(&o.Duration, "duration", 0, "length of a run (default 10s)")
	addProfilerFlag(cmd, &o.Pprof)
	return asBench(cmd, &o, &o.Progress, bench.Pgbench)
}

func newBenchRecovery() *cobra.Command {
	var o bench.RecoveryOptions
	cmd := &cobra.Command{
		Use:   "recovery",
		Short: "Start, memory and kill -9 of a large log, and of many partitions",
		Long: `recovery fills the log of a server, kills it with SIGKILL while it writes and starts it again; then the same with a
topic of many partitions. Seconds are from the start of the process until it is ready. There is no peer.`,
		Example: "  miracledb bench recovery\n  miracledb bench recovery --bytes 1000000000 --partitions 1000 --json",
	}
	cmd.Flags().Int64Var(&o.Bytes, "bytes", 0, "size of the log (default 10000000000)")
	cmd.Flags().Int32Var(&o.Partitions, "partitions", 0, "partitions of the topic (default 10000)")
	addProfilerFlag(cmd, &o.Pprof)
	return asBench(cmd, &o, &o.Progress, bench.Recovery)
}

func newBenchSoak() *cobra.Command {
	var o bench.SoakOptions
	cmd := &cobra.Command{
		Use:   "soak",
		Short: "A constant load with short retentions, under which nothing may grow",
		Long: `soak writes 424 events a second to a stream and two tables with six views, and creates and drops relations. It kills the
server three times in the first quarter, and once at the end. Each quarter shows its average memory and disk space,
and the notes name the directories that grew.
The exit status is 1 if a result is wrong, if the last start is slower than the first ones, or if memory, disk space, open files,
goroutines or the cost of an event are more than 5% higher in the last quarter than in the third. The stores need about an hour to settle.
With --cluster the figures are those of an average member, without its journal, which must stay below 1.5 GiB.`,
		Example: "  miracledb bench soak\n  miracledb bench soak --cluster --duration 24h --json",
	}
	cmd.Flags().DurationVar(&o.Duration, "duration", 0, "length of the load (default 2h)")
	cmd.Flags().IntVar(&o.Rounds, "rounds", 0, "rounds of 106 events in a second (default 4)")
	cmd.Flags().BoolVar(&o.Cluster, "cluster", false, "run three members, kill their leader, and compare their rows")
	return asBench(cmd, &o, &o.Progress, bench.Soak)
}

func addProfilerFlag(cmd *cobra.Command, address *string) {
	cmd.Flags().StringVar(address, "pprof", "", "address of the server's profiler, HOST:PORT")
}

// asBench completes a command that calls runBench.
func asBench[O interface{ Validate() error }](cmd *cobra.Command, o *O, told *bench.Progress, run func(context.Context, O) (*bench.Result, error)) *cobra.Command {
	cmd.Args = noArgs
	cmd.RunE = func(cmd *cobra.Command, _ []string) error { return runBench(cmd, o, told, run) }
	addJSONFlag(cmd)
	return cmd
}

// runBench runs one with its options, where told is how it is told to report, draws the progress and prints the result.
func runBench[O interface{ Validate() error }](cmd *cobra.Command, o *O, told *bench.Progress, run func(context.Context, O) (*bench.Result, error)) error {
	if err := (*o).Validate(); err != nil {
		return usage{err}
	}
	ctx, stop := signal.NotifyContext(cmd.Context(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	cmd.SetContext(ctx)
	p := newProgress(cmd.ErrOrStderr(), "starting")
	*told = p.set
	r, err := run(ctx, *o)
	p.end()
	if r == nil {
		return err
	}
	var unprinted error
	if wantsJSON(cmd) {
		unprinted = writeJSON(cmd.OutOrStdout(), r)
	} else {
		unprinted = printBench(cmd, r)
	}
	return cmp.Or(err, unprinted, r.Err())
}

func printBench(cmd *cobra.Command, r *bench.Result) error {
	t := table{header: []string{r.Bench, "seconds", "events/s", "qps", "p50 ms", "p99 ms", "peak MiB", "cpu s", "MiB", "peer", "ratio"},
		right: []bool{false, true, true, true, true, true, true, true, true, true, true}}
	cases := r.Cases
	if len(cases) == 0 {
		cases = []bench.Case{{Name: "all", Figures: r.Figures, Peer: r.Peer, Ratio: r.Ratio}}
	}
	for _, c := range cases {
		peer := ""
		if c.Peer != nil {
			peer = number(cmp.Or(c.Peer.Seconds+c.Peer.QPS, c.Peer.EventsPerSecond, c.Peer.Size)) // one of them
		}
		if c.Size > 0 {
			c.Name += ": " + number(c.Size) + " MiB"
		}
		t.add(c.Name, number(c.Seconds), number(c.EventsPerSecond), number(c.QPS), number(c.P50), number(c.P99), number(c.PeakRSS), number(c.CPU), number(c.MiB), peer, number(c.Ratio))
	}
	out := cmd.OutOrStdout()
	if err := t.write(out); err != nil {
		return err
	}
	if err := printCosts(out, cases); err != nil {
		return err
	}
	if err := printLongest(out, cases); err != nil {
		return err
	}
	if r.PeakRSS > 0 {
		fmt.Fprintf(out, "peak resident memory of the server with its children, mapped files included: %s MiB\n", number(r.PeakRSS))
	}
	names := make([]string, 0, len(r.Checks))
	for name := range r.Checks {
		names = append(names, name)
	}
	slices.Sort(names)
	for _, name := range names {
		word := "ok"
		if !r.Checks[name] {
			word = "FAILED"
		}
		fmt.Fprintf(out, "%-6s %s\n", word, name)
	}
	for _, note := range r.Notes {
		fmt.Fprintln(out, note)
	}
	return nil
}

// number prints a figure; one that was not measured is empty.
func number(f float64) string {
	switch {
	case f == 0:
		return ""
	case f >= 100:
		return strconv.FormatFloat(f, 'f', 0, 64)
	}
	return strconv.FormatFloat(f, 'f', 3, 64)
}
