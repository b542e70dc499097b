package main

// A run is one command line of miracledb bench. Its results are stored in a report of the same name.
type run struct {
	name      string
	arguments string
	// repeats is how often the command is run. The tables show the median, and the range of repeated runs.
	repeats int
}

// suite has the runs that the manual reports. The short ones that the README quotes are repeated.
var suite = []run{
	{"flights", "flights --rows 3000000", 3},
	{"nexmark-pipeline", "nexmark --parts pipeline --events 2000000", 1},
	{"nexmark-engine", "nexmark --parts flink", 1},
	{"views", "views --cases groups,filters,checkpoints --memory 3GiB", 1},
	{"tpch-views", "tpch-views", 1},
	{"state", "state", 1},
	{"neighbours-single", "neighbours", 1},
	{"neighbours-leader", "neighbours --mode leader --cases " + neighbourCases, 1},
	{"neighbours-follower", "neighbours --mode follower --cases " + neighbourCases, 1},
	{"neighbours-brokers", "neighbours --mode brokers --cases " + neighbourCases, 1},
	{"neighbours-shards", "neighbours --mode shards --cases " + neighbourCases, 1},
	{"pgbench", "pgbench --scripts select-only,simple-update,tpcb-like --clients 1,8,32,100 --duration 2s --runs 1", 3},
	{"tpcc", "tpcc --warehouses 2 --duration 5s --runs 1", 3},
	{"produce", "produce --rows 1000000 --memory 3GiB", 1},
	{"events", "events --duration 3s", 1},
	{"copy", "copy --sf 0.1", 1},
	{"copy-shuffled", "copy --sf 0.1 --shuffled", 1},
	{"tpch", "tpch", 1},
	{"timeseries-table", "timeseries --hours 24", 1},
	{"timeseries-stream", "timeseries --hours 24 --stream", 1},
	{"log", "log --records 1000000", 1},
	{"cluster", "cluster", 1},
	{"shards", "shards", 1},
	{"cdc", "cdc", 1},
	{"restore", "restore --rows 300000", 1},
	{"recovery", "recovery", 1},
	{"outgrow", "outgrow", 1},
	{"outgrow-flink", "outgrow --cases flink", 1},
}

// neighbourCases are the loads that the manual compares across the modes.
const neighbourCases = "update,final,index,lookup,replacement"
