// Package views is the contract of the stores that hold what was computed from the log: views/heap (rows by key, in
// Pebble) and views/columnar (Arrow tails and Parquet segments).
//
// A store is a function of a log prefix. It is at one Position, which it keeps in the same atomic write as its data,
// and it never knows more or less than that prefix. Three positions matter:
//
//	Position          what has been applied; readers see it
//	DurablePosition   what would be left if the machine stopped now; never above Position
//	log end           what has been acknowledged; never below any store's Position
//
// # One writer
//
// One goroutine, the applier, writes a store; any number read it. The applier hands every append (or a group of
// appends, a tick) with the Position of its last one. What a store already has, it skips, so after a restart the applier
// reads the log from the lowest DurablePosition of all stores and passes every append to every store. The rule that makes
// this exact: while it replays, a tick ends at the Position of every store (Positions), so no tick is half
// known to a store.
//
// # Heap and columnar
//
// The heap is written by the applier, and a query waits until it has the commits to its tables; columnar and the circuits follow once a
// tick. Their Positions differ, while running and more so after a crash. The heap keeps an undo record for each change above its undo
// floor, so what changed between two Positions (Changes) and what was there at an earlier one (AsOf) is exact for a store that lags: no
// delta is computed from the newest row.
//
// Statements that read several relations need them at one Position: the runner publishes a version after each tick
// (Latest), which holds a snapshot of each store; the version a reader acquired stays readable until it is released.
//
// The package deliberately knows no SQL, no circuit and no record format: keys and rows are bytes made by internal/row,
// columns are Arrow's.
package views
