package walsender

import (
	"encoding/binary"
	"time"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql"
)

// This file writes the messages of pgoutput (PostgreSQL 55.9).

var postgresEpoch = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)

// encoder writes transactions to a subscriber. One begins with its first change, so none is empty.
type encoder struct {
	to       sql.WALStream
	format   row.Format
	isBinary bool
	// begin is called before the first message of a transaction, and returns its commit time.
	begin func(at log.Position) (time.Time, error)

	// at is the Position of the present transaction, and changes counts its changes.
	at        log.Position
	changes   uint64
	committed uint64
	message   []byte
	// sentThrough is the Position of the last transaction that is complete.
	sentThrough log.Position
}

// commitLSN is the LSN of the commit of the transaction at a Position. Its changes lie before it, and its end follows.
func commitLSN(at log.Position) sql.LSN { return sql.LSNOf(at) - 1 }

// changeLSN numbers the changes. In a large transaction the numbers repeat, so a client that resumes by them gets some changes again.
func (e *encoder) changeLSN() sql.LSN {
	const numbers = sql.LSNsPerAppend - 2
	return commitLSN(e.at) - numbers + sql.LSN(e.changes%numbers)
}

// start begins the message of a change, after those of the transaction and the relations if they are due.
func (e *encoder) start(tag byte, outputs ...*output) error {
	if e.changes == 0 {
		committed, err := e.begin(e.at)
		if err != nil {
			return err
		}
		e.committed = uint64(committed.Sub(postgresEpoch).Microseconds())
		m := binary.BigEndian.AppendUint64(append(e.message[:0], 'B'), uint64(commitLSN(e.at)))
		e.message = binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(m, e.committed), uint32(e.at.Sequence))
		if err := e.to.Send(e.changeLSN(), e.message); err != nil {
			return err
		}
	}
	for _, out := range outputs {
		if out.isAnnounced {
			continue
		}
		out.isAnnounced = true
		if err := e.to.Send(0, appendRelation(e.message[:0], out)); err != nil {
			return err
		}
	}
	e.message = append(e.message[:0], tag)
	return nil
}

func (e *encoder) finish() error {
	at := e.changeLSN()
	e.changes++
	return e.to.Send(at, e.message)
}

func appendOID(m []byte, out *output) []byte {
	return binary.BigEndian.AppendUint32(m, uint32(out.rel.OID()))
}

func appendString(m []byte, s string) []byte { return append(append(m, s...), 0) }

func appendRelation(m []byte, out *output) []byte {
	m = appendString(appendString(appendOID(append(m, 'R'), out), out.rel.Schema), out.rel.Name)
	identity := byte('d')
	if out.isFull {
		identity = 'f'
	}
	m = binary.BigEndian.AppendUint16(append(m, identity), uint16(len(out.columns)))
	for _, c := range out.columns {
		var flags byte
		if out.isFull || c.isKey {
			flags = 1 // It is part of the replica identity.
		}
		m = binary.BigEndian.AppendUint32(appendString(append(m, flags), c.Name), uint32(c.Type.CatalogOID()))
		m = binary.BigEndian.AppendUint32(m, uint32(c.Type.TypMod()))
	}
	return m
}

// appendValue appends one column of a TupleData.
func (e *encoder) appendValue(m []byte, t row.Type, v row.Value) []byte {
	if v.IsNull() {
		return append(m, 'n')
	}
	at := len(m) + 5
	if e.isBinary {
		m = row.AppendBinary(append(m, 'b', 0, 0, 0, 0), t, v)
	} else {
		m = e.format.AppendText(append(m, 't', 0, 0, 0, 0), t, v)
	}
	binary.BigEndian.PutUint32(m[at-4:], uint32(len(m)-at))
	return m
}

// appendTuple appends a TupleData. With onlyKey, the other columns are NULL.
func (e *encoder) appendTuple(m []byte, out *output, r row.Row, onlyKey bool) []byte {
	m = binary.BigEndian.AppendUint16(m, uint16(len(out.columns)))
	for i := range out.columns {
		if c := &out.columns[i]; onlyKey && !c.isKey {
			m = append(m, 'n')
		} else {
			m = e.appendValue(m, c.Type, r[c.place])
		}
	}
	return m
}

// operation returns the tag of a change that has an old row, a new row or both, and whether it is published.
func (o *output) operation(hasOld, hasNew bool) (tag byte, isPublished bool) {
	switch {
	case !hasOld:
		return 'I', o.inserts
	case !hasNew:
		return 'D', o.deletes
	}
	return 'U', o.updates
}

// change sends the change of a row. A table's key is the same before and after an update.
func (e *encoder) change(out *output, before, after row.Row) error {
	tag, isPublished := out.operation(before != nil, after != nil)
	if !isPublished {
		return nil
	}
	if err := e.start(tag, out); err != nil {
		return err
	}
	e.message = appendOID(e.message, out)
	if before != nil && out.isFull {
		e.message = e.appendTuple(append(e.message, 'O'), out, before, false)
	} else if after == nil {
		e.message = e.appendTuple(append(e.message, 'K'), out, before, true)
	}
	if after != nil {
		e.message = e.appendTuple(append(e.message, 'N'), out, after, false)
	}
	return e.finish()
}

// changeByKey is change for tuples that are encoded already, of a table that is identified by its key.
func (e *encoder) changeByKey(out *output, before, after []byte) error {
	tag, isPublished := out.operation(len(before) > 0, len(after) > 0)
	if !isPublished {
		return nil
	}
	if err := e.start(tag, out); err != nil {
		return err
	}
	e.message = appendOID(e.message, out)
	if tag == 'D' {
		e.message = append(append(e.message, 'K'), before...)
	} else {
		e.message = append(append(e.message, 'N'), after...)
	}
	return e.finish()
}

func (e *encoder) truncate(outputs []*output) error {
	if len(outputs) == 0 {
		return nil
	}
	if err := e.start('T', outputs...); err != nil {
		return err
	}
	e.message = append(binary.BigEndian.AppendUint32(e.message, uint32(len(outputs))), 0) // no options
	for _, out := range outputs {
		e.message = appendOID(e.message, out)
	}
	return e.finish()
}

// commit ends the transaction, which must have a change.
func (e *encoder) commit() error {
	m := binary.BigEndian.AppendUint64(append(e.message[:0], 'C', 0), uint64(commitLSN(e.at)))
	e.message = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(m, uint64(sql.LSNOf(e.at))), e.committed)
	e.changes, e.sentThrough = 0, e.at
	return e.to.Send(sql.LSNOf(e.at), e.message)
}
