// Package external is the log on a Kafka or Redpanda cluster: the contract of package log over topics of the cluster.
//
// One writer, fenced by a transactional id, puts what was submitted into one Kafka transaction at a time. The transaction's
// last records go to the topic __commits, one for each append: which offsets of which partitions it has, and its Position.
// What __commits does not name was not appended. Records that other clients produce are found by a scanner and named in
// __commits too: so the order of Positions is the order of __commits, permanently, whichever client wrote the records.
//
// DESIGN.md describes how appends are ordered, what a crash leaves, and how a second writer is detected. The package deliberately keeps
// nothing on the disk that the cluster does not have.
//
// # A Kafka cluster as the log
//
// log/external keeps the same contract on topics of the cluster: one fenced writer, one Kafka transaction for all that waits, and a topic
// __commits whose order is the order of Positions, for records that Kafka's clients produced too. Stores and views are the same and are
// kept in the data directory, which can be removed while the cluster has all their records. The Kafka listener is off then. A database has
// a name in the cluster (--brokers-name), so that several share one. The cluster may remove records at any time, so the directory records
// what its stores have missed, and a rebuild is validated after its replay, when the rejected records are known (server/node/overkafka/lacks.go).
// DESIGN.md says how an append gets its Position once its offsets are known, and what a crash leaves.
package external
