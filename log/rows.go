package log

// Rows tells compaction which row each record of a table's topic changes. The bytes of a record's key do not identify the row, and a rejected
// record changes no row.
type Rows interface {
	// Names returns, for each record of a data batch, the name of the row that it changes: bytes that compaction uses in place of the
	// record's key. at is the Position at which the batch takes effect. A nil name means that the record is kept and replaces no other
	// record. bySQL says that the append is a SQL commit.
	Names(p Partition, batch []byte, at Position, bySQL bool) ([][]byte, error)
	// Alike reports whether a record gets the same name at every Position from a to b.
	Alike(a, b Position) bool
	// Forgets reports whether a tombstone that was written at a Position may be removed once its partition has no older record of the row.
	Forgets(at Position) bool
}
