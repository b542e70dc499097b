// Package mode is the contract between a node and its mode: where the log is, and which other nodes share it.
//
// The node gives a mode an Env and calls the methods of Mode. The mode returns its Traits and Parts, and the node knows nothing else of it.
// The modes are the packages single, raftmember, overkafka and shardset, and server/node chooses one.
//
// The package deliberately implements no mode, and none of them may import server/node.
package mode
