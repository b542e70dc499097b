// Package views is the contract of the stores that hold what was computed from the log: views/heap (rows by key, in
// Pebble) and views/columnar (Arrow tails and Parquet segments).
//
// A store is a function of a prefix of the log. It is at one Position, which it writes atomically with its data, and it holds exactly the
// effects of that prefix. Three positions matter:
//
//	Position          what has been applied; readers see it
//	DurablePosition   what would be left if the machine stopped now; never above Position
//	log end           what has been acknowledged; never below any store's Position
//
// # One writer
//
// One goroutine moves a store's Position; any number read it. That writer passes the store each append, or each tick (a group of
// consecutive appends), with the Position of the last append. A store skips what it already has, so after a restart the runner reads the
// log from the lowest DurablePosition of all stores and passes every append to every store. During this replay a tick ends at the Position
// of every store (Positions), so a store has either all of a tick or none of it.
//
// # Heap and columnar
//
// The heap of tables is written by the applier, and a query waits until the heap has the commits to its tables. The column store follows
// once per tick, and each materialized view writes its own rows at its own pace. Their Positions therefore differ while the server runs,
// and more so after a crash. The heap keeps an undo record (the previous row) for each change above its undo floor. From these records it
// computes, for a store that lags, what changed between two Positions (Changes) and the rows at an earlier Position (AsOf). No delta is
// computed from the newest row alone.
//
// Statements that read several relations need them at one Position: the runner publishes a version after each tick
// (Latest), which holds a snapshot of each store; the version a reader acquired stays readable until it is released.
//
// The package deliberately knows no SQL, no circuit and no record format: keys and rows are bytes made by internal/row,
// columns are Arrow's.
package views
