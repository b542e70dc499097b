// Package processors turns changes of relations into changes of views.
//
// The model is DBSP's (Budiu and others, VLDB 2023). A view is a circuit, which is a directed acyclic graph of operators. Its wires carry
// Z-sets as Arrow columns. A Z-set is a set of rows with integer weights: +1 inserts a row, and -1 retracts it. A delta is the Z-set by which
// a relation changes, and a tick is the changes of all inputs between two Positions of the log. In a step, each operator maps the tick's
// input deltas to an output delta and updates its state. The sum of all output deltas is therefore always what the query would return over
// the log up to the last tick.
//
// A row on which the query fails, as in a division by zero, is reported as a Fault to the step's FaultSink. If the sink accepts the fault,
// the circuit leaves the row out and continues. If there is no sink, or the sink returns an error, the step fails. The facilities of a step
// travel in its context: the FaultSink, a Meter that bounds memory, Workers, and an Overflow for large outputs.
//
//	processors          the contract: Batch, Operator, Circuit
//	processors/state    keyed state: flat hash tables, byte arenas, ordered multisets, checkpoints of them
//	processors/op       the operators: map, filter, join, aggregate, distinct, set operations, top-k, recompute
//	processors/circuit  the graph of operators and its step
//	processors/schedule the choice of which view takes which ticks next
//
// Everything here is a state machine that the caller steps. It has no goroutine, clock, file or random source, so the same log gives the same
// view however it is divided into ticks, and across restarts. Time reaches a circuit as rows of a relation. The caller may supply Workers,
// which step the partitions of a large operator in parallel.
//
// It deliberately knows no SQL and no storage: computations of a query (expressions, conditions) enter operators as
// functions over Arrow records, and the caller stores checkpoints.
package processors
