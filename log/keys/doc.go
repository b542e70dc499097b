// Package keys is the key index that a topic may enable (miracle.key.index). For every record of a partition it stores the SHA-256 of the key
// and the offset, so that a key's last record and its history are found without a scan.
//
// The hash is called the key's name. All names have one length, and collisions are infeasible, so equal names mean equal keys.
//
// Entries may be added repeatedly and in any order, and a missing or damaged index is rebuilt from the records. Only the last entry of a key
// whose records have expired exists nowhere else, so backups and clones include the index. It is a separate Pebble database without a WAL,
// since the journal serves as one. It is flushed before each snapshot of the log, and created by the first topic that enables it.
//
// docs/internals/format/keys.md draws the format. The package deliberately knows nothing of topics' settings, of open transactions, and of
// which offsets a partition still keeps.
package keys
