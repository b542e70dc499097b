// Package share is the state of a share group in one partition (KIP-932): which records are available, which a member has acquired, and
// what became of the others.
//
// A Partition is pure: time and acknowledgements go in, and deliveries come out. It reads neither a clock nor the
// log: its driver reports the record batches that it has read, and keeps its State durable.
//
//	            Acquire                        accepted
//	Available ───────────▶ Acquired ─────────────────────────▶ Acknowledged
//	    ▲                      │ released, its lock has ended,
//	    └──────────────────────┤ its member is gone
//	                           │ … and that was its last delivery; rejected
//	                           └─────────────────────────────────────────▶ Archived
//
// The partition's start is the first record that is neither acknowledged nor archived, and only moves forward. From there to the
// last record that was ever delivered, each offset has its state; neighbours of the same state are one span, so that it
// costs little to have a million records in one state.
//
// A record that crashes its consumer would use up the deliveries of all records that are delivered with it. So after half of its allowed
// deliveries a record is delivered in smaller batches, and finally alone.
//
// The package deliberately knows no group, no session and no wire format: log/kafka drives it.
package share
