// Package write changes rows of tables inside a transaction, under the tables' constraints. It knows no SQL text and no session: SQL
// statements use it, and so does everything else that writes rows.
//
//	all := db.Transaction(tx, write.Settings{Catalog: catalog.Current, Lock: lockTable})
//	st := all.Statement(write.SQL)
//	t, err := st.Table(rel)
//	_, err = t.Insert(ctx, r, nil)
//	err = st.End(ctx)
//	err = all.End(ctx)
//	err = all.DeleteTruncated(ctx)
//	_, err = tx.Commit(ctx, now)
//
// A Statement is what constraints mean by "the statement": FOREIGN KEY and deferrable UNIQUE are checked once all its rows are written,
// and CASCADE and the other actions change the rows that refer to them. Both happen in End, in one order with the AFTER triggers.
// Deferred constraints wait for the end of the
// Transaction. After an error the caller rolls back, at least to where the statement began.
//
// Rows are found by their heap key. A writer first locks a row with Table.Current, and builds on the version that it returns. Produced
// records are checked in server/runner, by the same rules of views/rows.
//
// # Rows have one writer and one set of rules
//
// views/rows says which key, index entries and references a row has; the sequencer, sql/write and the applier all ask it. sql/write changes
// rows for SQL, and for whatever else writes without SQL text: what ON DELETE CASCADE and the other actions do is written to the log beside
// what caused it. The consequences of a produced record are not logged: they are computed when it is applied, from the log's prefix alone
// (server/runner/apply/consequences.go), so a replay or a restore gives the same rows. Generated columns are computed where a row is
// written or decoded.
package write
