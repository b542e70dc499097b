package postgres

import (
	"context"
	"crypto/rand"
	"strings"

	"github.com/jackc/pglogrepl"

	"github.com/miracledb/miracledb/sql"
)

// The source may be another MiracleDB. It has no transactions in progress that a snapshot must list: a snapshot sees all appends up to one,
// and the stream's transaction ids are the appends' sequence numbers. Its stream also makes up for every change of a definition.

func (s *source) isMiracleDB() bool {
	return strings.Contains(s.PgConn().ParameterStatus("server_version"), "MiracleDB")
}

// snapshotAt is the snapshot of a MiracleDB that ends at an LSN.
func snapshotAt(end lsn) snapshot {
	next := uint32(sql.LSN(end).Sequence() + 1)
	return snapshot{xmin: next, xmax: next}
}

// beginReadingAtSlot opens the reader's transaction on a MiracleDB, and returns where its snapshot ends. The stream combines commits, so only
// the snapshot of a new slot is sure to lie between two of its transactions. The slot lasts until the reader hangs up, and keeps the source
// from combining them in any other way meanwhile.
func (w *worker) beginReadingAtSlot(ctx context.Context) (lsn, error) {
	if w.copySlot != nil {
		hangUp(w.copySlot)
		w.copySlot = nil
	}
	repl, err := w.src.replication(ctx)
	if err != nil {
		return 0, err
	}
	w.copySlot = repl
	slot, err := pglogrepl.CreateReplicationSlot(ctx, repl, "copy_"+strings.ToLower(rand.Text()), "pgoutput",
		pglogrepl.CreateReplicationSlotOptions{Temporary: true, Mode: pglogrepl.LogicalReplication})
	if err != nil {
		return 0, err
	}
	if _, err := w.reader.Exec(ctx, "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SET TRANSACTION SNAPSHOT "+sql.Literal(slot.SnapshotName)); err != nil {
		return 0, err
	}
	return pglogrepl.ParseLSN(slot.ConsistentPoint)
}

// trustStream removes from a definition what would make the worker suspect that the source has changed rows without sending them.
func (d *definition) trustStream() {
	d.storage, d.Forms = storage{}, ""
	d.Coverage = &coverage{Omits: d.Coverage.Omits}
}
