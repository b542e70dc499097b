package main

import (
	"fmt"
	"strconv"
)

// blocks are the generated parts of the pages, by the names in their markers.
var blocks = map[string]block{
	"release": release{},
	"summary": comparison{peer: "peer", withoutCommands: true, rows: []compared{
		{"Nexmark from JSON into a live view, beside Flink with Kafka: µs of CPU for an event", "nexmark-pipeline", "geometric mean, end to end", cpuPerEvent},
		{"22 live views of TPC-H after a change, beside DuckDB running the queries again: ms", "tpch-views", "all 22, from COMMIT in a server", p50},
		{"Java producer of 1,000-byte records, beside Apache Kafka: records/s", "log", "Java producer: 200000 records of 1000 B", eventRate},
		{"pgbench TPC-B with 32 clients, beside PostgreSQL: transactions/s", "pgbench", "tpcb-like -c 32", rate},
		{"TPC-C-style transactions with 8 clients, beside PostgreSQL: transactions/s", "tpcc", "mix", rate},
		{"TPC-H at scale factor 1 with a warm cache, beside DuckDB: s", "tpch", "sum, peer on its tables", seconds},
	}},
	"flights":    flightsTable,
	"nexmark":    nexmarkTable,
	"tpch-views": tpchViewsTable,
	"state":      stateTable,
	"outgrow":    outgrowTable,
	"rocksdb":    rocksDBTable,
	"neighbours": neighboursTable,
	"idle":       idleTable,
	"log":        logTable,
	"pgbench":    pgbenchTable(),
	"tpcc":       tpccTable,
	"copy":       copyTable,
	"events":     eventsTable,
	"tpch":       tpchTable,
	"timeseries": timeseriesTable(),
	"cdc":        cdcTable,
	"restore":    restoreTable,
	"cluster":    clusterTable,
	"failover":   failoverTable,
	"shards":     shardsTable(),
	"alone":      aloneTable,
}

var flightsTable = list{
	{"until all records are durable, s", "flights", "produce until durable", seconds.own},
	{"until every view is correct, s", "flights", "produce until views equal", seconds.own},
	{"the same as Avro", "flights", "as Avro, until views equal", seconds.own},
	{"the same with Apache Kafka as the log", "flights", "over Apache Kafka, until views equal", seconds.own},
	{"peak memory of the server with its children, MiB", "flights", "", memory.own},
	{"from a write until a subscriber of its view has it, at 1,000 writes/s: p50, ms", "flights", "", p50.own},
	{"the same, p99", "flights", "", p99.own},
	{"ready after `kill -9`, s", "flights", "ready after kill -9", seconds.own},
}

var nexmarkTable = comparison{peer: "Flink", rows: []compared{
	{"pipeline, geometric mean: µs of CPU for an event", "nexmark-pipeline", "geometric mean, end to end", cpuPerEvent},
	{"pipeline, q8, which reads few events", "nexmark-pipeline", "q8, end to end", cpuPerEvent},
	{"pipeline, q0, which keeps every bid", "nexmark-pipeline", "q0, end to end", cpuPerEvent},
	{"pipeline, q16, with distinct aggregates", "nexmark-pipeline", "q16, end to end", cpuPerEvent},
	{"engine, geometric mean: events/s", "nexmark-engine", "geometric mean, engine, Flink's queries", eventRate},
	{"engine, q21, with regular expressions", "nexmark-engine", "q21, engine", eventRate},
	{"engine, q18, which keeps wide rows", "nexmark-engine", "q18, engine", eventRate},
}}

var tpchViewsTable = comparison{peer: "DuckDB", rows: []compared{
	{"one step of each circuit, ms", "tpch-views", "sum, engine", p50},
	{"from `COMMIT` until all 22 views can be read, ms", "tpch-views", "all 22, from COMMIT in a server", p50},
}}

var stateTable = grid{
	heading: "events/s",
	columns: []column{
		shows("1 M keys", eventRate.own).ofCase("%s, 1000000 keys"),
		shows("5 M", eventRate.own).ofCase("%s, 5000000 keys"),
		shows("20 M", eventRate.own).ofCase("%s, 20000000 keys"),
	},
	rows: []gridRow{{"`sum` and `count` by key", "state", "aggregate"}, {"a stream joined with a table", "state", "join"}},
}

var outgrowTable = grid{
	heading: "view",
	columns: []column{
		shows("CPU time, s", cpu.own),
		shows("relative to `--memory 16GiB`", cpu.ratio),
		shows("peak anonymous memory, MiB", memory.own),
		shows("readable after a kill, s", seconds.own),
		shows("after a clean stop, s", seconds.own).ofCase("%s: checkpoint"),
		shows("second checkpoint, % of the state", percentWritten).ofCase("%s: checkpoint"),
	},
	rows: []gridRow{
		{"`GROUP BY`", "outgrow", "groups"},
		{"final windows", "outgrow", "windows"},
		{"final sessions", "outgrow", "sessions"},
		{"an interval join", "outgrow", "join"},
		{"`deduplicate`", "outgrow", "deduplicate"},
		{"a pattern", "outgrow", "pattern"},
		{"a filter by `now()`", "outgrow", "recent"},
	},
}

var rocksDBTable = list{
	{"CPU time of Flink and its Kafka broker, s", "outgrow-flink", "flink", cpu.own},
	{"peak anonymous memory of Flink, MiB", "outgrow-flink", "flink", memory.own},
}

var neighboursTable = grid{
	heading: "p99 / longest wait, ms",
	columns: []column{
		shows("one node", p99.own, longest.own).inRun("neighbours-single"),
		shows("leader", p99.own, longest.own).inRun("neighbours-leader"),
		shows("follower", p99.own, longest.own).inRun("neighbours-follower"),
		shows("`--brokers`", p99.own, longest.own).inRun("neighbours-brokers"),
		shows("shards", p99.own, longest.own).inRun("neighbours-shards"),
	},
	rows: []gridRow{
		{label: "an `UPDATE` under a view with `string_agg`", name: "update"},
		{label: "a new final view with `lag`", name: "final"},
		{label: "an index on a view", name: "index"},
		{label: "a new view with `lookup`", name: "lookup"},
		{label: "`CREATE OR REPLACE` of a view", name: "replacement"},
	},
}

var idleTable = grid{
	heading: "idle tables with a view each",
	columns: []column{
		shows("an unrelated write until its view shows it, ms", p50.own),
		shows("`CREATE MATERIALIZED VIEW`, s", seconds.own),
		shows("written in 35 s, MiB", amount.own),
	},
	rows: []gridRow{{"10", "neighbours-single", "idle 10"}, {"1,000", "neighbours-single", "idle 1000"}},
}

var logTable = comparison{peer: "Kafka", rows: []compared{
	{"Java producer, 100 B: records/s", "log", "Java producer: 1000000 records of 100 B", eventRate},
	{"its broker's CPU time, s", "log", "Java producer: 1000000 records of 100 B", cpu},
	{"Java producer, 1,000 B: records/s", "log", "Java producer: 200000 records of 1000 B", eventRate},
	{"its broker's CPU time, s", "log", "Java producer: 200000 records of 1000 B", cpu},
	{"Java consumer, 100 B: records/s", "log", "Java consumer: 1000000 records of 100 B", eventRate},
	{"Java consumer, 1,000 B: records/s", "log", "Java consumer: 200000 records of 1000 B", eventRate},
	{"Java producer at 10,000/s: p99, ms", "log", "Java producer at 10,000/s: p99", p99},
	{"prebuilt batches: records/s", "log", "lean producer, 100 B: records/s", eventRate},
	{"their p99, ms", "log", "lean producer, 100 B: records/s", p99},
	{"prebuilt batches, synced: records/s", "log", "lean producer, Kafka with flush.messages=1: records/s", eventRate},
	{"a consumer that only reads bytes: MB/s", "log", "lean consumer: MB/s", rate},
	{"from send to a waiting consumer at 1,000/s, synced: p99, ms", "log", "consumer's lag at 1,000/s, Kafka with flush.messages=1: from send", p99},
	{"a producer at 1,000/s during compaction, synced: p99, ms", "log", "while its partition is compacted", p99},
	{"that compaction of 200 MB, s", "log", "while its partition is compacted", seconds},
	{"transactions/s of 16 producers, each of 10 records in 3 partitions, synced", "log", "transactions of 10 records over 3 partitions, 16 producers", rate},
	{"memory 12 s after the load, MiB", "log", "resident after the load", memory},
}}

func pgbenchTable() comparison {
	t := comparison{peer: "PostgreSQL"}
	for _, script := range []string{"select-only", "simple-update", "tpcb-like"} {
		for _, clients := range []int{1, 8, 32, 100} {
			name := fmt.Sprintf("%s -c %d", script, clients)
			t.rows = append(t.rows, compared{"`" + name + "`: transactions/s", "pgbench", name, rate})
		}
		name := script + " -c 8"
		t.rows = append(t.rows, compared{"`" + name + "`: p99, ms", "pgbench", name, p99})
	}
	return t
}

var tpccTable = comparison{peer: "PostgreSQL", rows: []compared{
	{"transactions/s", "tpcc", "mix", rate},
	{"CPU time for each, ms", "tpcc", "mix", cpuEach},
	{"p99, ms", "tpcc", "mix", p99},
	{"p99 of stock-level alone, ms", "tpcc", "stock-level", p99},
}}

var copyTable = comparison{peer: "PostgreSQL", rows: []compared{
	{"in key order, until acknowledged: rows/s", "copy", "COPY lineitem", eventRate},
	{"its CPU time, s", "copy", "COPY lineitem", cpu},
	{"in key order, until the first query is answered: rows/s", "copy", "COPY and first query", eventRate},
	{"shuffled, until acknowledged: rows/s", "copy-shuffled", "COPY lineitem, shuffled", eventRate},
	{"shuffled, until the first query is answered: rows/s", "copy-shuffled", "COPY and first query, shuffled", eventRate},
}}

var eventsTable = comparison{peer: "PostgreSQL", rows: []compared{
	{"reads by key, per second", "events", "read one key", rate},
	{"conditional appends, per second", "events", "conditional append", rate},
}}

var tpchTable = comparison{peer: "DuckDB", rows: []compared{
	{"22 queries, first run; DuckDB on Parquet files: s", "tpch", "sum of first runs, peer on Parquet", seconds},
	{"cached; DuckDB on Parquet files", "tpch", "sum, peer on Parquet", seconds},
	{"cached; DuckDB on its own tables in memory", "tpch", "sum, peer on its tables", seconds},
	{"the same, q22 alone", "tpch", "q22, peer on its tables", seconds},
	{"geometric mean of the best of the first three runs; DuckDB on its own tables", "tpch", "geometric mean of the best of three first runs, peer on its tables", seconds},
	{"peak memory, MiB; DuckDB on Parquet files", "tpch", "", memory},
}}

func timeseriesTable() comparison {
	t := comparison{peer: "QuestDB"}
	for _, kind := range []string{"table", "stream"} {
		run := "timeseries-" + kind
		t.rows = append(t.rows, compared{kind + ", load: metrics/s", run, "load", eventRate}, compared{kind + ", geometric mean of the 15 types: ms", run, "", p50})
		for _, query := range []string{"single-groupby-5-1-1", "cpu-max-all-1", "cpu-max-all-8", "double-groupby-all", "high-cpu-1", "high-cpu-all", "lastpoint"} {
			t.rows = append(t.rows, compared{kind + ", `" + query + "`", run, query, p50})
		}
	}
	return t
}

var cdcTable = comparison{peer: "PostgreSQL's subscriber", rows: []compared{
	{"snapshot: rows/s", "cdc", "snapshot", eventRate},
	{"a backlog in transactions of 100: changes/s", "cdc", "backlog in transactions of 100", eventRate},
	{"a backlog in transactions of 1: changes/s", "cdc", "backlog in transactions of 1", eventRate},
}}

var restoreTable = comparison{peer: "pgBackRest", rows: []compared{
	{"first backup, s", "restore", "first backup", seconds},
	{"backup after the change, s", "restore", "backup after 1 % has changed", seconds},
	{"repository, MiB", "restore", "repository", size},
	{"restore, s", "restore", "restore", seconds},
	{"restore `--without-history`, s", "restore", "restore without history", seconds},
}}

var clusterTable = comparison{peer: "what it is beside", rows: []compared{
	{"records/s, beside one node", "cluster", "produce, beside one node", eventRate},
	{"beside Kafka", "cluster", "produce, beside Kafka", eventRate},
	{"beside Kafka with `flush.messages=1`", "cluster", "produce, beside Kafka with flush.messages=1", eventRate},
	{"commits/s of 16 clients, beside one node", "cluster", "commits of 16 clients, beside one node", rate},
	{"point reads/s of 16 clients, beside one node", "cluster", "point reads of 16 clients, beside one node", rate},
	{"from `kill -9` of the leader until the next record is acknowledged, beside Kafka: s", "cluster", "leader killed, until a produce, beside Kafka", seconds},
}}

var failoverTable = list{
	{"from `kill -9` of the leader until a commit, ms", "cluster", "leader killed, until a commit", p50.own},
	{"from `SIGSTOP`, which looks like a cut network", "cluster", "leader frozen, until a commit", p50.own},
	{"from `cluster transfer`", "cluster", "planned handover, until a commit", p50.own},
	{"from a commit until a follower returns its row, at 1,000 commits/s: p99, ms", "cluster", "a follower's lag", p99.own},
	{"copying the records to a new member, MB/s", "cluster", "a new member's copy, MB/s", rate.own},
}

func shardsTable() grid {
	t := grid{heading: "shards", columns: []column{
		shows("CPU time, s", cpu.own).ofCase("node 1/%s: CPU"),
		shows("fetched, MiB", amount.own).ofCase("node 1/%s: fetched"),
		shows("disk, MiB", amount.own).ofCase("node 1/%s: disk"),
		shows("a read by key, ms", p50.own).ofCase("%s shards: a read by key"),
		shows("CPU time for flights, s", cpu.own).ofCase("node 1/%s: CPU for flights"),
		shows("with shard keys", cpu.own).ofCase("node 1/%s: CPU for flights, with a shard_key on each view"),
	}}
	for _, shards := range []int{1, 2, 4} {
		t.rows = append(t.rows, gridRow{strconv.Itoa(shards), "shards", strconv.Itoa(shards)})
	}
	return t
}

var aloneTable = list{
	{"5 M events into 4 M groups: µs of CPU for each", "views", "groups", cpuPerEvent.own},
	{"the same, bytes written for each", "views", "groups", written.own},
	{"5 M events into 200 views: µs of CPU for each", "views", "filters", cpuPerEvent.own},
	{"a write until a subscriber has it, while those groups are checkpointed: p99 of the worst 2 s, ms", "views", "checkpoints", p99.own},
	{"produced updates of random rows among a million: records/s", "produce", "updates, 1000000 rows", eventRate.own},
	{"produced inserts: records/s", "produce", "inserts, 1000000 rows", eventRate.own},
	{"from a commit in PostgreSQL until a subscriber of a view has it, at 2,000/s: p99, ms", "cdc", "commit to view", p99.own},
	{"a branch of 300,000 rows until it answers, s", "restore", "branch", seconds.own},
	{"ready after `kill -9` with a log of 10 GB, s", "recovery", "a log of 10000 MB, after kill -9", seconds.own},
	{"the same with 10,000 partitions", "recovery", "10000 partitions with records, after kill -9", seconds.own},
	{"resident memory of an empty server, mapped files included, MiB", "recovery", "start on an empty directory", memory.own},
}
