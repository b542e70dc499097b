// Package admin has the SQL functions and procedures that take back, erase, check and repair stored rows.
//
//	undo.go, undoerased.go               undo_table, undo_tables, undo_transaction and table_transactions
//	erase.go, erasures.go                erase_key, erasure_status and erasures
//	erasetexts.go                        erased keys in the SQL of a stream's changes
//	reprocess.go                         remove_events and reprocess
//	check.go                             check_relation and repair_relation
//	retry.go, retryshards.go, repair.go  retry_rejected
//
// Each checks its caller's privileges, and writes in the caller's transaction. admin.go finds a function by its name.
//
// The package deliberately knows no connection and no executor. It sees its session through Session.
package admin
