// Package restate computes the events that a stream has after a catalog.Restatement: with converted, generated or newly decoded columns, or
// without the events that are removed.
//
// The session that defines a Restatement runs it over the stored rows before the commit, so that a failing event fails the statement and the
// former rows serve meanwhile. Other members and replays run it when they reach the record, and the applier runs it over the heap's copy of a
// keyed stream. All use a Program, whose result depends only on the Restatement, the event and the event's record.
//
// The package deliberately knows no transaction, no view and no file.
package restate
