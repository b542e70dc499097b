package version

import (
	"encoding/binary"
	"errors"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/rows"
)

// A fault is a row on which a materialized view's query fails. Faults are stored as rows in the heap of views, so they share the Position,
// the history and the recovery of the view's own rows. docs/internals/format/heap.md specifies the format.

// Failures is the relation that has a row for each view that cannot be read because of faults. No catalog object has this bit in its id.
const Failures delta.RelationID = 1 << 30

// FaultsOf returns the relation that holds the faults of a view.
func FaultsOf(view delta.RelationID) delta.RelationID { return view | Failures }

// FaultClass says what has failed. A view's faults are stored in this order.
type FaultClass byte

// These are the fault classes. on_fault = 'skip' ignores only faults of class RowFault.
const (
	WholeFault FaultClass = iota // the query, or a part of it, has no result at all
	IndexFault                   // a row violates an index of the view
	RowFault                     // a row or a group is missing from the result
)

// FaultKeySize is the length of a FaultKey.
const FaultKeySize = 1 + 4 + 16

// FaultKey returns the key of a fault. source is the operator or the index in which the fault occurred.
func FaultKey(class FaultClass, source uint32, identity [16]byte) []byte {
	return append(binary.BigEndian.AppendUint32([]byte{byte(class)}, source), identity[:]...)
}

// FaultSource returns the source in a FaultKey.
func FaultSource(key []byte) uint32 { return binary.BigEndian.Uint32(key[1:]) }

// Fault is one error of a view. Count is the number of rows that cause it.
type Fault struct {
	Class FaultClass
	Count int64
	// State is the SQLSTATE. Message and Row may have values of the failing row: see Disclosed.
	State, Message string
	// Row describes a row of Relation or, where that is 0, a row that the view has computed from any of its inputs.
	Row      string
	Relation delta.RelationID
	// Seen is when the expiration of old rows first found the fault, in Unix microseconds. It is 0 until then.
	Seen int64
}

// maxMessageBytes limits the stored length of a message, which may quote a value of any size.
const maxMessageBytes = 1000

// AppendDetails appends what is stored of a fault beside its key and count.
func (f *Fault) AppendDetails(dst []byte) []byte {
	details := row.Row{row.NewText(f.State), row.NewText(rows.Clip(f.Message, maxMessageBytes)), row.NewText(f.Row), row.NewInt(int64(f.Relation))}
	if f.Seen != 0 {
		details = append(details, row.NewInt(f.Seen))
	}
	return row.EncodeRow(dst, details)
}

// DecodeFault decodes a key and a value of the relation FaultsOf(view).
func DecodeFault(view delta.RelationID, key, value []byte) (Fault, error) {
	count, details, err := heap.SplitWeight(value)
	if err != nil {
		return Fault{}, err
	}
	const required = 4 // AppendDetails writes these values, and then Seen unless it is 0.
	r, n, err := row.DecodeRow(append([]byte(nil), details...), make(row.Row, required+1), nil)
	if err != nil || n < required || len(key) != FaultKeySize {
		return Fault{}, errs.New(errs.Corrupt, "a fault of view %d is damaged", view)
	}
	f := Fault{Class: FaultClass(key[0]), Count: count, State: r[0].Str(), Message: r[1].Str(), Row: r[2].Str(), Relation: delta.RelationID(r[3].Int())}
	if n > required {
		f.Seen = r[required].Int()
	}
	return f, nil
}

// Faults returns up to most faults of a view. They are ordered by FaultClass, and within a class those of the operators nearest to the
// view's inputs come first.
func Faults(from heap.Reader, view delta.RelationID, most int) (list []Fault, err error) {
	it := from.Scan(FaultsOf(view), nil, nil, false)
	defer func() { err = errors.Join(err, it.Err(), it.Close()) }()
	for len(list) < most && it.Next() {
		f, err := DecodeFault(view, it.Key(), it.Value())
		if err != nil {
			return nil, err
		}
		list = append(list, f)
	}
	return list, nil
}

// Failing is a view's row in Failures. The zero value stands for no row.
type Failing struct {
	// Origin is the view whose faults are the cause: a view that this view reads, or else the view itself.
	Origin delta.RelationID
	// Own reports that the view has faults of its own which on_fault = 'skip' does not ignore.
	Own bool
}

// FailingKey is the key of a view in Failures.
func FailingKey(view delta.RelationID) []byte {
	return binary.BigEndian.AppendUint32(nil, uint32(view))
}

// Encode returns the row: Origin in four bytes, and Own in one.
func (f Failing) Encode() []byte {
	b := append(FailingKey(f.Origin), 0)
	if f.Own {
		b[4] = 1
	}
	return b
}

// FailingOf reads a view's row in Failures.
func FailingOf(from heap.Reader, view delta.RelationID) (Failing, error) {
	b, found, err := from.Get(Failures, FailingKey(view))
	switch {
	case err != nil || !found:
		return Failing{}, err
	case len(b) != 5:
		return Failing{}, errs.New(errs.Corrupt, "the state of view %d is damaged", view)
	}
	return Failing{Origin: delta.RelationID(binary.BigEndian.Uint32(b)), Own: b[4] == 1}, nil
}
