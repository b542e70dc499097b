// Package backfill is the contract by which a transaction has its materialized views computed before it commits, while their old rows serve.
// sql/schemachange asks, and server/runner computes.
//
// The runner has only committed rows. A Draft supplies those of an input that the transaction has replaced.
//
// The package deliberately has no logic.
package backfill
