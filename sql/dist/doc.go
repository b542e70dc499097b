// Package dist answers queries over sharded relations. The node that has the statement is its coordinator; one node of each shard is a worker.
//
//	place.go, portable.go  where the rows of a sub-plan are, and which expressions a worker can evaluate
//	shard.go               which partitions a condition on the shard key leaves
//	split.go, divide.go    the largest sub-plans that run in each shard, and what finishes them at the coordinator
//	reduce.go, small.go    rewrites that keep a stream in its shards, and small results that go back to them
//	stages.go, fuse.go     the same division for materialized views: see DESIGN.md. views.go is that of earlier releases
//	status.go, await.go    the state of views in all shards, and how far their second stages have come
//	repartition.go         second stages that the shards divide by a key
//	dispatch.go            which nodes hold the statement's version, and which of them are asked
//	flight.go, worker.go   the two ends of Arrow Flight; ticket.go and batch.go are what they exchange
//	merge.go               one result from those of the shards
//	call.go, stream.go     other work that each shard does at one Position, such as an export
//
// Every answer is of one Position, a shared cut. The coordinator asks all replicas of the shards that it needs to hold that version, and
// statements at the same cut share these holds. A hold is an open stream, so it ends with its coordinator.
//
// A ticket has a plan, not SQL: names, privileges, policies and the values of session functions are already compiled in. The worker picks
// its own executor, so a part that DuckDB declines still runs where its rows are.
//
// The package deliberately knows no session, no store and no membership protocol.
//
// # Holds come before rows
//
// A coordinator asks all replicas of the needed shards to hold its shared cut, and uses those that confirm it. Statements at one cut share
// these holds, so most pay no extra round trip. A dead or lagging replica is thereby known before the first row, and a retry finds the
// version on another one.
package dist
