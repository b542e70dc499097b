// Package replica measures how far a node is behind its leader, and decides from that whether a follower may serve clients.
//
// Watch keeps asking the leader for its last commit. The age of the log decides on logins, because the log has the roles. The age of the tables
// decides on readiness.
//
// The package deliberately does not know whether the leader is a Raft member or the writer of a Kafka cluster: the mode passes a Source.
package replica
