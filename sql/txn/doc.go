// Package txn implements SQL transactions over the log: locks, isolation, and the order of all writes to tables. One node has one Sequencer.
//
// SQL never writes a table directly. A commit is one append to the log, and the applier (server/runner/apply) later writes its rows to the
// heap, which stores tables by primary key. A commit is ordered once it has its Position in the log, durable once it is on disk, and applied
// once the heap has it. Between ordered and applied, its rows are pending: the sequencer keeps them in memory (pending.go).
//
// A transaction (Tx) gathers row changes, each under a row lock. Commit takes the sequencer's mutex, validates the transaction, submits the
// append, makes its rows pending, releases the locks, and only then waits for the disk. So the writers of a hot row are limited by the mutex,
// not by one commit per fsync. The next writer may build on a pending row, because its own entry comes later in the same journal and cannot
// be durable without it. Everybody else reads durable rows, so a transaction that has taken a lock may have to wait before it reads others
// (predecessors.go).
//
// The changes are in one write buffer (package buffer), which moves to disk when it outgrows memory. Such a transaction is called large. The
// buffer's index then holds its row locks too, as it does for a bulk insert, or load (load.go, bufferedlocks.go). One encoder turns the
// buffer into records, and during a load it does so while more rows arrive (encoder.go). A large transaction commits as a log.Bulk, and hands
// the applier its rows in key order (large.go).
//
// Scans read a transaction's own rows in the order of any index, as they were when the statement began (Frozen).
//
// One rule decides whether a row may be written or locked, by its version (rows.go). While a transaction has a snapshot, the sequencer keeps
// the newer versions (history.go); a SERIALIZABLE commit checks them against the keys and ranges that it has read (reads.go). A statement
// without a snapshot follows a row whose key has changed (departures.go). TRUNCATE only hides a table's rows until the commit (truncate.go).
//
// A record that a Kafka client produces into a table's topic takes its place in the same order (admit.go). It waits for no row lock, and a
// transaction that has locked the row which it replaces fails with 40001, unless that is a FOR KEY SHARE lock whose key the record keeps.
// It does wait for a migration (producers.go).
//
// The lock table (locks.go, wait.go) has no goroutine of its own. Row locks have PostgreSQL's four strengths. A foreign key locks the
// referenced row with the weakest, which blocks only its deletion and a change of its key. Whole relations have PostgreSQL's eight modes and
// a fair queue (tables.go); the modes that statements take implicitly bypass the lock table as long as nobody asks for a stronger one. Parts
// of the catalog are locked by name (definitions.go). The locks taken since a savepoint can be released (marks.go). All locks of a session,
// advisory ones too, count as one owner in deadlock detection.
//
// The package deliberately does not know SQL text, how a statement runs, or how a row is encoded in a record (sql/ingest).
//
// # A small commit is acknowledged when it is durable
//
// A small commit is acknowledged before the heap has it, so readers of the heap ask the sequencer first (pending.go). A read by primary key
// takes the newest durable pending version; any other read waits until the heap has the commits to its tables. While no reader waits, the
// applier gathers commits for 20 ms into one tick. Some commits wait for the heap themselves, so that no reader waits behind slow work: those
// with definitions or over 64 KiB of rows, those ordered behind such a commit or a produced record, those 2,048 appends ahead of the heap,
// and all over a Kafka cluster. Rows, index entries and absent keys are cached in front of Pebble, for snapshots too (views/heap/cache.go).
package txn
