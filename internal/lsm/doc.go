// Package lsm opens Pebble, for every store that uses it, with one format version and one policy for errors.
//
// The policy:
//
//   - A flush or compaction that fails is tried again after a pause, during which Pebble's main mutex is free. DB.Err reports the failure
//     until a flush succeeds.
//   - A write that Pebble cannot do without, such as to its MANIFEST, waits for space until the DB closes. A sync is never repeated.
//   - DB.Flush gives up after a few failures in a row, and may be called again.
//   - Damage is returned to the reader that meets it, and DB.Damage remembers it. It never ends the process.
//   - An error that Pebble calls fatal goes to Options.Fatal. A DB without that function is disposable, and fails from then on.
//
// No store has Pebble's write-ahead log: the server's log takes its place.
//
// Map is a temporary ordered map on such a DB, for data that outgrows memory. Its writes fail on a full disk instead of waiting. The Maps of a
// Cache hold evicted state: they write sorted runs as files (run.go), share a filter of keys (filter.go), defer deletions (deferred.go), and
// free the space of deleted keys (reclaim.go).
//
// The package deliberately knows nothing of keys and values.
package lsm
