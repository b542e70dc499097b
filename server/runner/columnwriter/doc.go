// Package columnwriter applies the ticks of tables and streams to the column store, and passes the same changes on to the views as Arrow
// records. A tick that is too large for memory is read back in parts, from undo records or from the log.
//
// The package deliberately does not know which rows expire, or when a tick becomes visible.
package columnwriter
