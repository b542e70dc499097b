// Package backup copies a snapshot and the log to a repository, and builds a data directory from them as it was at any append.
//
//	snapshot ──files────▶ blocks (zstd, named by their SHA-256) ──▶ repository ──▶ the newest snapshot before the target
//	log ──────ReadFrom──▶ manifest (written last)               ──▶            ──▶ appends up to it ──▶ broker.RestoreOnto
//
// A backup has every append with its Position, commit time and transaction, in order, cut into blocks of about 4 MiB. Its snapshot is
// a list of files that a server can start from. The server replays what lies between the snapshot and the target.
//
// A manifest names every block that its state needs, so no backup depends on another one. An incremental backup takes over the blocks of
// the one before and adds those that are new. A backup exists once its manifest is written; an interrupted one leaves unreferenced
// blocks, which Prune removes.
//
// An Archiver adds segments with the newest appends to a backup, every few seconds. Readers see them as one more backup.
//
// Create, List, Verify, Prune and Restore work on a Store: named objects, and a lock that keeps
// writers apart. It is a Directory or a Bucket, and Unlock adds encryption to either.
//
// docs/internals/format/backup.md draws the format, DESIGN.md says why it is so. The package deliberately knows no SQL, no view and
// nothing of a data directory beyond where the log is in it.
package backup
