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

// Progress says how much of its input the stored rows of a view reflect, so that the view can resume from them without a checkpoint. It
// is stored as an internal index of the key-value store that has those rows, so it is written in the same batch and needs no undo
// records: see docs/internals/format/heap.md. That index has four kinds of data:
//
//   - The Stop and the field Times, which encodes the watermarks and the number of rows read from each input. WriteTimes overwrites them.
//   - The fields Failed and LatePoints, to which AddEvents adds. Failed counts the events on which the query has failed. A late point has
//     the watermarks at a point of the input where late rows arrived, so that a replay treats the same rows as late.
//   - The Pause of a view that is not running.
//   - The Loss of a view whose rows may be wrong.
//
// When a view resumes, Reading.CountAfter, at the end of this file, tells it how many input rows it has missed.
type Progress struct {
	Stop
	ivm.Progress
}

// Stop records where a view stopped. It is zero for a running view, because the Position of its stored rows already says which input it
// has processed. An idle view therefore writes nothing.
type Stop struct {
	// At is the Position up to which the view has processed all input. Beyond counts the rows that the view had already emitted for later
	// input, in the step that it did not complete.
	At     log.Position
	Beyond int64
	// Interrupted says that the view stopped or lost its state, as opposed to being replaced while it was running.
	// Failing says that its query had failed on rows that it did not skip.
	// Redefined says that its query has been replaced since the stop.
	Interrupted, Failing, Redefined bool
}

// The first byte of a key in a view's progress index says what the entry holds.
const (
	latePointEntry = 'c' // the watermarks at a point where late rows arrived
	definedEntry   = 'd' // the Stop and the watermarks from which a new definition resumed
	failedEntry    = 'f' // an event on which the query has failed
	lossEntry      = 'i' // the Loss
	pauseEntry     = 'l' // the Pause
	newestEntry    = 'n' // the current Stop and watermarks
)

// progressIndex returns the id of the index that has a view's Progress. No id of the catalog has these high bits.
func progressIndex(view delta.RelationID) delta.RelationID { return view | 3<<29 }

// timesKey returns the key under which a view's Stop and watermarks are stored. The zero Position gives the key of the current values.
// Any other Position gives the key of the copy from which a new definition resumed at that Position.
func timesKey(at log.Position) []byte {
	if at.IsZero() {
		return []byte{newestEntry}
	}
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint32([]byte{definedEntry}, at.Epoch), at.Sequence)
}

// ReadTimes returns a Progress with only its Stop and its watermarks (Times), or nil if none is stored. If the given Position is zero, it
// reads the current values. Otherwise it reads the copy that was kept for a replay of the definition at that Position.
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

// ReadEvents reads the parts of p that ReadTimes leaves out: the events on which the query has failed, and the late points.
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

// WriteTimes stores the Stop and the watermarks (Times) of p. If the given Position is zero, they become the view's current progress.
// Otherwise it is the Position of a new definition, and they are kept as a copy, so that a replay of that definition resumes from the
// same progress.
func (p *Progress) WriteTimes(b *Batch, view delta.RelationID, at log.Position) error {
	value, err := binary.Append(nil, binary.BigEndian, &p.Stop)
	if err != nil {
		return err
	}
	return b.SetIndex(progressIndex(view), timesKey(at), append(value, p.Times...))
}

// AddEvents adds two parts of p to the view's stored progress: the events on which the query has failed, and the watermarks at the points
// where late rows arrived.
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

// ResetProgress deletes a view's current Stop and watermarks, and its records of failing events. It keeps the other entries, such as the
// watermarks from which earlier definitions resumed, because a replay may still need them.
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

// Pause is stored while a view has no state, so that the view can take the later events when it resumes.
type Pause struct {
	// After is the Position up to which the view's stored rows include their input.
	After log.Position
	// Since is the log's time at which the pause began, in Unix microseconds. Releases up to 0.20270105 stored only After.
	Since int64
	// Waits says that the view has paused only because a view that it joins could not be read. IsNew says that it has never been computed.
	Waits, IsNew bool
}

// ReadPause returns a view's Pause, or nil.
func ReadPause(from heap.Reader, view delta.RelationID) (*Pause, error) {
	value, found, err := from.GetIndex(progressIndex(view), []byte{pauseEntry})
	if err != nil || !found {
		return nil, err
	}
	p := &Pause{}
	if len(value) == binary.Size(p.After) {
		p.After, err = delta.DecodePosition(value)
	} else if _, err = binary.Decode(value, binary.BigEndian, p); err != nil {
		err = errs.New(errs.Corrupt, "the pause of materialized view %d: %w", view, err)
	}
	return p, err
}

// WritePause stores a view's Pause, or deletes it if p is nil.
func WritePause(b *Batch, view delta.RelationID, p *Pause) error {
	if p == nil {
		return b.DeleteIndex(progressIndex(view), []byte{pauseEntry})
	}
	value, err := binary.Append(nil, binary.BigEndian, p)
	if err != nil {
		return err
	}
	return b.SetIndex(progressIndex(view), []byte{pauseEntry}, value)
}

// Loss records that a view's rows may be wrong.
type Loss struct {
	// Discards is the view's catalog.Relation.Discards at the time. A definition with a greater number has accepted the loss.
	Discards uint64
	Reason   ivm.Loss
}

// ReadLoss returns a view's Loss, or nil.
func ReadLoss(from heap.Reader, view delta.RelationID) (*Loss, error) {
	value, found, err := from.GetIndex(progressIndex(view), []byte{lossEntry})
	if err != nil || !found {
		return nil, err
	}
	// Releases up to 0.20270105 stored a time, as a varint, which never begins with a zero.
	if len(value) < lossHeaderSize || value[0] != 0 {
		return &Loss{Reason: ivm.LostEarlier}, nil
	}
	return &Loss{binary.BigEndian.Uint64(value[1:]), ivm.Loss(value[lossHeaderSize:])}, nil
}

const lossHeaderSize = 1 + 8

// WriteLoss stores a view's Loss, or deletes it if l is nil.
func WriteLoss(b *Batch, view delta.RelationID, l *Loss) error {
	if l == nil {
		return b.DeleteIndex(progressIndex(view), []byte{lossEntry})
	}
	return b.SetIndex(progressIndex(view), []byte{lossEntry}, append(binary.BigEndian.AppendUint64([]byte{0}, l.Discards), l.Reason...))
}

// CountAfter returns the number of rows that a stream or an append-only view has received after the given Position. lost is true if some
// of those rows are no longer stored, or if all rows of the view have been replaced since.
func (r *Reading) CountAfter(ctx context.Context, rel *catalog.Relation, after log.Position) (count int, lost bool, err error) {
	// h is the range of row numbers [First, Next) that an append-only view has. It stays zero for a stream.
	var h head
	if rel.AppendOnly {
		h, err = r.HeadOf(rel.ID)
	}
	if err != nil || after.Less(h.Restarted) {
		return 0, true, err
	}
	// For an append-only view, first becomes the number of the first row after the Position. It stays h.Next if there is no such row.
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
	// A view's newest rows may be only in its journal, and not yet in the column store. The rows are numbered consecutively, so the count
	// follows from the number of the first row after the Position.
	err = scanJournal(r.RowsOf(rel.ID), rel.ID, h.First, func(e entryHeader, _ []byte) error {
		if !after.Less(e.At) {
			return nil
		}
		first = min(first, e.First)
		return errStopScan
	})
	return int(max(h.Next-max(first, h.First), 0)), lost, err
}
