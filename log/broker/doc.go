// Package broker is the built-in implementation of log.Log. It puts all appends into one order, and makes them durable on a single node or on a
// majority of a cluster.
//
// An append goes through four stages:
//
//	Submit ─▶ sequencer ─▶ committer ─▶ durable ─▶ flusher
//	          checks,      journal      readers    segments,
//	          offsets,     write+sync   see it     commit index,
//	          Position     (group)                 checkpoints
//
// The journal is the write-ahead log. Segments are the files that hold a partition's records. The commit index lists, for each append, where its
// batches are in the segments. The log's state is its metadata, such as topics, next offsets and producers.
//
// The sequencer orders an append before it is durable, and holds the state that results from every append ordered so far. The committer performs
// group commit: it takes all waiting appends, writes one journal entry, syncs once and completes their tickets. The durable stage holds a second
// copy of the state, as of the last durable append, and the newest appends in memory. The flusher copies those appends to the segments and the
// commit index in the background. At a checkpoint it syncs these files, writes a snapshot of the state, and releases the journal files that
// recovery does not need.
//
// On a member of a cluster the committer proposes each group of appends to Raft, and they enter the durable stage when Raft has committed them. A
// follower applies the leader's entries to both copies of the state, so it can lead as soon as it is elected. Writes go through a Broker that is
// valid for only one Raft term.
//
// Open loads the snapshot, opens the segments and the commit index at the sizes that the snapshot records, and replays the journal from the place
// that the snapshot records. A start therefore replays only the journal since the last checkpoint, whatever the size of the log.
//
// Memory is bounded: appends that are not yet in segments take at most Options.TailBytes, after which Submit waits for the disk.
//
// The cleaner performs retention and compaction on goroutines of its own. Its results are a new start offset in the journal, a change of the node's
// local state, or a rewritten file next to the old ones. Old files are deleted only after a snapshot that does not name them is durable.
//
// A change of the state that is not an append is called an event, and is written to the journal too. Events record the producer, partitions and
// consumer offsets of each Kafka transaction, and the sequencer checks them as it checks appends. A transaction ends with a single append.
//
// A failed fsync stops the broker: Run returns the error, the outcome of the appends in the failed group is unknown, and every other append is
// refused. A full disk does not stop it: the appends that did not fit are refused with errs.Unavailable and nothing of them remains, reads
// continue, and appends work again when there is room.
//
// DESIGN.md in the parent directory has a map of the files and explains the harder decisions. The package deliberately knows no Kafka requests and
// no SQL, and interprets record values only in the catalog topic.
package broker
