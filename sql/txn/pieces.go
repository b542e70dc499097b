package txn

import (
	"cmp"
	"context"
	"io"
	"runtime"
	"sync"
	"time"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

const (
	// pieceBytes is about how much of a transaction's file one piece covers at most. A piece also ends at pieceChanges.
	pieceBytes = 512 << 10
	// pieceRead is how much a piece reads at once.
	pieceRead = 32 << 10
	// maxPieces bounds how many pieces one commit encodes at a time.
	maxPieces = 8
)

// piece is a part of a large transaction that a goroutine of its own turns into record batches, and into a block of its ColumnFile.
type piece struct {
	encoder  *ingest.Encoder
	changes  []stored
	encoding sync.WaitGroup
	rounds   [][]log.PartitionBatch
	block    blockBuilder
	buffer   []byte // of the file; changes refer to it
	err      error
}

// pipeline turns a transaction's file into rounds of record batches, several pieces at a time and in the order of the changes.
type pipeline struct {
	scanner scanner
	pieces  []piece
	turn    int // the oldest piece
	round   int // about how many bytes a round may have
}

func newPipeline(d *spilled, now time.Time, round int, copies rewritten, partitions func(log.TopicID) int32) *pipeline {
	l := &pipeline{scanner: d.scanner(place{}, 0), pieces: make([]piece, min(2*runtime.GOMAXPROCS(0), maxPieces)), round: round}
	for i := range l.pieces {
		l.pieces[i].encoder = ingest.NewEncoder(now, partitions, 0)
		l.pieces[i].encoder.Codec, l.pieces[i].encoder.Rewritten = record.Snappy, copies
	}
	return l
}

// advance starts pieces until at most rest bytes of the file are left, and emits the rounds of the pieces that make way for them.
func (l *pipeline) advance(relations []*catalog.Relation, rest int64, emit func([]log.PartitionBatch) error) error {
	s := &l.scanner
	for s.End = s.d.file.Flushed(); s.End-s.At > rest; l.turn = (l.turn + 1) % len(l.pieces) {
		p := &l.pieces[l.turn]
		if err := p.send(s.d, emit); err != nil {
			return err
		}
		if err := p.read(s); err != nil {
			return err
		}
		if p.block.rel = nil; s.d.columns != nil {
			p.block.rel = s.d.columns.rel
		}
		p.encoding.Go(func() { p.err = p.encode(relations, l.round) })
	}
	return nil
}

// drain emits the rounds of all started pieces.
func (l *pipeline) drain(emit func([]log.PartitionBatch) error) (err error) {
	for i := 0; i < len(l.pieces) && err == nil; i++ {
		err = l.pieces[(l.turn+i)%len(l.pieces)].send(l.scanner.d, emit)
	}
	return err
}

func (l *pipeline) wait() {
	for i := range l.pieces {
		l.pieces[i].encoding.Wait()
	}
}

// write appends the last change of each row, in the order of the changes. All of them are on disk.
func (tx *Tx) write(ctx context.Context, k log.Bulk, now time.Time) (err error) {
	l := newPipeline(tx.disk, now, k.Piece(), tx.rewritten, tx.partitions())
	defer l.wait()
	rest, err := tx.writeAhead(ctx, k, now)
	if err != nil {
		return err
	}
	l.scanner = tx.disk.scanner(rest, rest.offset)
	if f := tx.disk.columns; f != nil && f.rows > 0 && rest == (place{}) { // its blocks were encoded ahead, and are as outdated as the records
		tx.disk.dropColumns()
	}
	emit := func(round []log.PartitionBatch) error { return writeRound(ctx, k, round) }
	if err := l.advance(tx.disk.relations, 0, emit); err != nil {
		return err
	}
	if err := l.drain(emit); err != nil {
		return err
	}
	return k.Flush(ctx)
}

func writeRound(ctx context.Context, k log.Bulk, round []log.PartitionBatch) error {
	return cmp.Or(k.Write(ctx, round), context.Cause(ctx))
}

// read takes the next changes that are the last ones of their rows.
func (p *piece) read(s *scanner) error {
	p.changes = p.changes[:0]
	if p.buffer == nil {
		p.buffer = make([]byte, pieceBytes+2*pieceRead)
	}
	*s = s.d.scanner(s.place(), s.End) // What it has read ahead is in the buffer of another piece.
	s.Ahead, s.Memory = pieceRead, p.buffer
	for end := s.At + pieceBytes; s.At < end && len(p.changes) < pieceChanges; {
		r, err := s.nextStored()
		if err == io.EOF {
			break
		}
		if err != nil {
			return err
		}
		if r.flags&isClaim != 0 || s.d.dropped[r.id] {
			continue
		}
		if s.d.wrote[r.id] {
			e, _, err := s.d.get(Resource{r.id, string(r.key)})
			if err != nil {
				return err
			}
			if e.last != r.place {
				continue
			}
		}
		p.changes = append(p.changes, r)
	}
	return nil
}

// encode makes rounds of about size bytes at most.
func (p *piece) encode(relations []*catalog.Relation, size int) (err error) {
	var r row.Row
	for i := range p.changes {
		c := &p.changes[i]
		if c.relation >= len(relations) {
			return errSpilled
		}
		rel := relations[c.relation]
		if c.new == nil {
			if r, err = rows.DecodeBorrowed(rel, c.old, r); err == nil {
				_, err = p.encoder.Record(rel, r, nil)
			}
		} else if r, err = rows.DecodeBorrowed(rel, c.new, r); err == nil {
			if _, err = p.encoder.Record(rel, nil, r); rel == p.block.rel {
				p.block.add(c.key, r)
			}
		}
		if err != nil {
			return err
		}
		if p.encoder.Size() >= size || i == len(p.changes)-1 {
			rounds, err := p.encoder.Take()
			if err != nil {
				return err
			}
			p.rounds = append(p.rounds, rounds...)
		}
	}
	p.block.finish()
	return nil
}

// send waits for the piece, emits its batches and saves its block.
func (p *piece) send(d *spilled, emit func([]log.PartitionBatch) error) error {
	if p.encoding.Wait(); p.err != nil {
		return p.err
	}
	for _, round := range p.rounds {
		if err := emit(round); err != nil {
			return err
		}
	}
	p.rounds = nil
	d.saveColumns(&p.block)
	return nil
}
