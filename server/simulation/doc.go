// Package simulation runs whole nodes on machines in memory, in virtual time, and checks the guarantees of the README under faults.
//
// A seed gives a History: a short text of operations (generate.go). Run plays it through the real protocols against one node or a
// cluster of three (run.go). Any part of a History is a History too, so Shrink can reduce a failure to a few lines.
//
// The model (model.go) has the rows that acknowledged writes have left. A write whose outcome is unknown splits it into two worlds,
// until a check sees which is the real one. The model knows no SQL: a view is compared with its query on the row executor (views.go).
// Concurrent writes (races.go) split it into a world for each of their orders.
// No click is ever late, so a final view must equal its query too, as far as the watermark has come. Late events have a stream and a
// model of their own (traffic.go), and so has a producer that the server holds up under an idle_timeout (steady.go).
//
// Migrations (migrations.go) are transactions from a grammar (grammar.go), over objects of their own (pipeline.go). The model has the ids
// and one value of their rows, and the catalog that each transaction saw before its commit (inventory.go).
//
// Virtual time passes only while all goroutines wait, and the order of running goroutines is the Go scheduler's. A History therefore
// repeats its operations and faults, but not every interleaving. A goroutine that waits for a sync.Mutex stops the time, so code that
// sleeps with a mutex that others want hangs here.
//
// The package deliberately leaves out what needs another process: the analytical engine, and a Kafka cluster as the log.
package simulation
