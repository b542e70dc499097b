package viewstore

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
	"github.com/miracledb/miracledb/views/heap"
)

// Progress says how much of its input the stored rows of a view reflect, so that the view can resume from them without a checkpoint. It is
// stored as an index of the heap, so it is written in the same batch as those rows and needs no undo records: see
// docs/internals/format/heap.md.
type Progress struct {
	Stop
	ivm.Progress
}

// Stop records where a view stopped. It is zero for a running view, whose Position in the heap already says which input it has
// processed, so an idle view writes nothing.
type Stop struct {
	// At is the Position up to which the view has processed all input. Beyond counts the rows that it has emitted for later input.
	At     log.Position
	Beyond int64
	// Interrupted says that the view stopped or lost its state, as opposed to being replaced while it was running.
	// Failing says that its query had failed on rows that it did not skip.
	// Redefined says that its query has been replaced since the stop.
	Interrupted, Failing, Redefined bool
}

// The first byte of an entry says what it is.
const (
	latePointEntry = 'c' // the watermarks at a point where late rows arrived
	definedEntry   = 'd' // the Stop and the watermarks from which a new definition resumed
	failedEntry    = 'f' // an event on which the query has failed
	gapStartEntry  = 'l' // see ReadGapStart
	newestEntry    = 'n' // the current Stop and watermarks
)

// progressIndex returns the id of the index that has a view's Progress. No id of the catalog has these high bits.
func progressIndex(view delta.RelationID) delta.RelationID { return view | 3<<29 }

// timesKey returns the key of the Stop and the encoded watermarks (Times) from which a view resumed at a Position. The zero Position gives
// the key of the newest.
func timesKey(at log.Position) []byte {
	if at.IsZero() {
		return []byte{newestEntry}
	}
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint32([]byte{definedEntry}, at.Epoch), at.Sequence)
}

// ReadTimes returns a Progress with only its Stop and its watermarks (Times), or nil if the view has none. For at, see WriteTimes.
func ReadTimes(from heap.Reader, view delta.RelationID, at log.Position) (*Progress, error) {
	value, found, err := from.GetIndex(progressIndex(view), timesKey(at))
	if err != nil || !found {
		return nil, err
	}
	p := &Progress{}
	n, err := binary.Decode(value, binary.BigEndian, &p.Stop)
	if err != nil {
		return nil, errs.New(errs.Corrupt, "the progress of materialized view %d: %w", view, err)
	}
	p.Times = bytes.Clone(value[n:])
	return p, nil
}

// ReadEvents reads the rest of p that ReadTimes leaves out: the events on which the view has failed, and the late points. A late point has the
// watermarks at a point of the input where late rows arrived, so that a replay takes the same rows for late.
func (p *Progress) ReadEvents(from heap.Reader, view delta.RelationID) error {
	p.LatePoints, p.Failed = map[uint16][]byte{}, map[ivm.EventID]int64{}
	it := from.IndexScan(progressIndex(view), nil, nil, false)
	for it.Next() {
		switch kind, key := it.Key()[0], it.Key()[1:]; kind {
		case latePointEntry:
			p.LatePoints[binary.BigEndian.Uint16(key)] = bytes.Clone(it.Value())
		case failedEntry:
			p.Failed[ivm.EventID(key)], _ = binary.Varint(it.Value())
		}
	}
	return errors.Join(it.Err(), it.Close())
}

// WriteTimes stores the Stop and the watermarks (Times). If at is zero, they become the view's current progress. Otherwise they are kept
// under at, the Position of a new definition, so that a replay of that definition resumes from the same progress.
func (p *Progress) WriteTimes(b *Batch, view delta.RelationID, at log.Position) error {
	value, err := binary.Append(nil, binary.BigEndian, &p.Stop)
	if err != nil {
		return err
	}
	return b.SetIndex(progressIndex(view), timesKey(at), append(value, p.Times...))
}

// AddEvents adds the failing events of p, and its late points (the points at which late rows followed), to those that are stored.
func (p *Progress) AddEvents(b *Batch, view delta.RelationID) error {
	for slot, latePoint := range p.LatePoints {
		if err := b.SetIndex(progressIndex(view), binary.BigEndian.AppendUint16([]byte{latePointEntry}, slot), latePoint); err != nil {
			return err
		}
	}
	for id, count := range p.Failed {
		stored, _, err := b.GetIndex(progressIndex(view), failedKey(id))
		if err != nil {
			return err
		}
		before, _ := binary.Varint(stored)
		if err := b.SetIndex(progressIndex(view), failedKey(id), binary.AppendVarint(nil, before+count)); err != nil {
			return err
		}
	}
	return nil
}

func failedKey(id ivm.EventID) []byte { return append([]byte{failedEntry}, id[:]...) }

// ResetProgress removes the newest Times and the failing events of a view. A replay may still need the other entries.
func ResetProgress(b *Batch, view delta.RelationID) error {
	var stored Progress
	if err := stored.ReadEvents(b, view); err != nil {
		return err
	}
	for id := range stored.Failed {
		if err := b.DeleteIndex(progressIndex(view), failedKey(id)); err != nil {
			return err
		}
	}
	return b.DeleteIndex(progressIndex(view), timesKey(log.Position{}))
}

// ReadGapStart returns the Position up to which a view's stored aggregates include their input. It is stored only while the view has no
// state, so that the view can add the later events when it resumes.
func ReadGapStart(from heap.Reader, view delta.RelationID) (after log.Position, found bool, _ error) {
	value, found, err := from.GetIndex(progressIndex(view), []byte{gapStartEntry})
	if err != nil || !found {
		return after, false, err
	}
	after, err = delta.DecodePosition(value)
	return after, true, err
}

// WriteGapStart records that a view's stored aggregates lack the input after a Position.
func WriteGapStart(b *Batch, view delta.RelationID, after log.Position) error {
	return b.SetIndex(progressIndex(view), []byte{gapStartEntry}, after.AppendBinary(nil))
}

// DeleteGapStart removes the record of WriteGapStart. It is called when the view has its state again.
func DeleteGapStart(b *Batch, view delta.RelationID) error {
	return b.DeleteIndex(progressIndex(view), []byte{gapStartEntry})
}

// CountAfter returns the number of rows that a stream or an append-only view has received after a Position, and whether it has lost some of
// them. A view whose rows have all been replaced since counts as having lost them.
func (r *Reading) CountAfter(ctx context.Context, rel *catalog.Relation, after log.Position) (count int, lost bool, err error) {
	var h head
	if rel.AppendOnly {
		h, err = r.HeadOf(rel.ID)
	}
	if err != nil || after.Less(h.Restarted) {
		return 0, true, err
	}
	first := h.Next
	if of, ok := r.ColumnsOf(rel.ID); ok {
		lost = after.Less(of.History.Expired)
		err = of.VisitLive(ctx, after, r.At, func(o columnar.Origin, _ arrow.Record, _ int) error {
			count++
			first = min(first, o.Index)
			return nil
		})
	}
	if err != nil || !rel.AppendOnly {
		return count, lost, err
	}
	// A view's newest rows may be only in its journal. Its rows are numbered consecutively, so the first later row gives their count.
	err = scanJournal(r.RowsOf(rel.ID), rel.ID, h.First, func(e entryHeader, _ []byte) error {
		if !after.Less(e.At) {
			return nil
		}
		first = min(first, e.First)
		return errStopScan
	})
	return int(max(h.Next-max(first, h.First), 0)), lost, err
}
