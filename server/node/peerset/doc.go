// Package peerset is what the members of a Raft cluster and the shards of a sharded one do alike over the port of --cluster:
//
//	peerset.go       listen, and forward a follower's own records to the leader
//	tunnel.go        carry a follower's clients to the leader
//	clustercheck.go  compare the digests of all members at one Position
//	notes.go         report flags and stopped views, and find the differences
//	purges.go        ask how far each member has purged erased keys
//
// A mode adds its own methods to Set.Peers.
//
// The package deliberately does not know how the members find each other or choose their leader.
package peerset
