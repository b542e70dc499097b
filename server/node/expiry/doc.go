// Package expiry decides, on the node that leads, when rejected records, the faults of views and dropped definitions expire.
//
// Each decision is an append, so that every member and every replay removes the same ones.
//
// The package deliberately removes nothing itself: the runner applies the appends. The runner orders the expiration of rows itself.
package expiry
