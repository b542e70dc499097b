package viewstore

import (
	"bytes"
	"context"
	"encoding/binary"

	"github.com/RoaringBitmap/roaring/v2/roaring64"
	"github.com/zeebo/xxh3"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/spill"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/views/catalog"
)

const (
	chunkPrefixBytes = 8  // the row number that precedes each chunk in Sequence.chunks
	rowLengthBytes   = 4  // the length that precedes each row in a chunk
	hashBytes        = 16 // the length of a result of hashRow
)

// Sequence collects, in order, the result of an append-only view that is computed within one tick. Add collects the rows, Match optionally
// compares them with the stored rows, and EmitPieces yields those that still need to be written. The data is in two values of spill.Tally,
// a type that sorts byte strings, sums the weights of equal ones, and spills to disk when it is large.
type Sequence struct {
	o      *tick.Options
	rel    *catalog.Relation
	schema *row.Schema
	space  *spill.Space
	// chunks has the encoded rows, in chunks of about chunkBytes. Each chunk is prefixed with the number of the first row after it, so the
	// chunks sort in order. openChunk is the chunk that is being filled, and rows counts all rows so far.
	chunks    *spill.Tally
	openChunk []byte
	rows      uint64
	// hashes is nil unless the result is compared with stored rows. For each computed row it has the row's hash followed by the row's number.
	// For each stored row it has the hash alone, which therefore sorts just before the equal computed rows.
	hashes *spill.Tally
	// stored has the numbers of those computed rows that Match has found among the view's stored rows.
	stored roaring64.Bitmap
}

// NewSequence returns an empty Sequence of a view.
func NewSequence(o *tick.Options, rel *catalog.Relation, space *spill.Space) *Sequence {
	return &Sequence{o: o, rel: rel, schema: rel.RowSchema(), space: space, chunks: space.NewTally(), openChunk: make([]byte, chunkPrefixBytes)}
}

// PrepareMatch makes the sequence record a hash of each row, which Match needs. It must be called before the first row is added.
func (s *Sequence) PrepareMatch() { s.hashes = s.space.NewTally() }

// IsStored reports whether Match has found all computed rows among the stored rows.
func (s *Sequence) IsStored() bool { return s.rows == s.stored.GetCardinality() }

// IsInterleaved reports whether a computed row that is not stored yet precedes one that Match has found among the stored rows. Appending
// the new rows would then not give the computed order.
func (s *Sequence) IsInterleaved() bool {
	// The row numbers start at 0, so the n matched rows are the first n rows exactly if their greatest number is below n.
	return !s.stored.IsEmpty() && s.stored.Maximum() >= s.stored.GetCardinality()
}

// Unmatch forgets the result of Match, so that EmitPieces emits all computed rows.
func (s *Sequence) Unmatch() { s.stored.Clear() }

// Close frees the sequence. Any files that it fails to remove are removed at the next start.
func (s *Sequence) Close() {
	s.chunks.Close()
	if s.hashes != nil {
		s.hashes.Close()
	}
}

func hashRow(encoded []byte) []byte {
	hash := xxh3.Hash128(encoded).Bytes()
	return hash[:]
}

// Add takes rows that the view's circuit has computed.
func (s *Sequence) Add(d delta.Delta) error {
	return EachUnweighted(s.o, d, func(piece delta.Delta, _ bool) error {
		defer piece.Release()
		return s.addUnweighted(piece)
	})
}

func (s *Sequence) addUnweighted(d delta.Delta) (err error) {
	r := make(row.Row, len(s.schema.Columns))
	for i := 0; i < d.Len() && err == nil; i++ {
		start := len(s.openChunk)
		s.openChunk = appendRow(s.openChunk, Peek(d.Rows, i, s.schema, r))
		if s.hashes != nil {
			err = s.hashes.Add(binary.BigEndian.AppendUint64(hashRow(s.openChunk[start+rowLengthBytes:]), s.rows), 1)
		}
		s.rows++
		if err == nil && len(s.openChunk) >= chunkBytes {
			err = s.endChunk()
		}
	}
	return err
}

func (s *Sequence) endChunk() error {
	if len(s.openChunk) == chunkPrefixBytes {
		return nil
	}
	binary.BigEndian.PutUint64(s.openChunk, s.rows)
	err := s.chunks.Add(s.openChunk, 1)
	s.openChunk = s.openChunk[:chunkPrefixBytes]
	return err
}

// Match marks those computed rows that the view has already stored, so that EmitPieces leaves them out. The parameter skip is the number
// of oldest stored rows that it ignores. hasExtraRows is true if the view also has stored rows that were not computed.
func (s *Sequence) Match(ctx context.Context, from *Reading, skip int64) (hasExtraRows bool, err error) {
	var encoded, current []byte
	err = from.EachStored(ctx, s.rel, func(r row.Row, weight int64) error {
		skip--
		if skip >= 0 {
			return nil
		}
		encoded = row.EncodeRow(encoded[:0], r)
		return s.hashes.Add(hashRow(encoded), weight)
	})
	if err != nil {
		return false, err
	}
	// unmatched counts the stored rows with the current hash that no computed row has been paired with yet.
	unmatched := int64(0)
	err = s.hashes.Each(func(entry []byte, weight int64) error {
		if !bytes.Equal(entry[:hashBytes], current) {
			hasExtraRows = hasExtraRows || unmatched > 0
			unmatched = 0
			current = append(current[:0], entry[:hashBytes]...)
		}
		// An entry without a row number counts the stored rows with this hash. It sorts before the computed rows with the same hash.
		if len(entry) == hashBytes {
			unmatched = weight
		} else if unmatched > 0 {
			unmatched--
			s.stored.Add(binary.BigEndian.Uint64(entry[hashBytes:]))
		}
		return nil
	})
	return hasExtraRows || unmatched > 0, err
}

// EmitPieces passes the computed rows to fn, apart from those that Match has found among the stored rows. It passes them as a series of
// deltas, which fn must release.
func (s *Sequence) EmitPieces(fn func(piece delta.Delta, last bool) error) error {
	if err := s.endChunk(); err != nil {
		return err
	}
	b := row.NewBuilder(nil, s.schema)
	defer b.Release()
	number, size := uint64(0), 0
	err := s.chunks.Each(func(entry []byte, _ int64) error {
		if b.Len() >= s.o.PieceRows() || b.Len() > 0 && size >= s.o.PieceBytes() {
			if err := fn(delta.Delta{Rows: b.NewRecord()}, false); err != nil {
				return err
			}
			size = 0
		}
		size += len(entry)
		return eachInChunk(s.rel, entry[chunkPrefixBytes:], func(r row.Row) error {
			number++
			if !s.stored.Contains(number - 1) {
				b.AppendRow(r)
			}
			return nil
		})
	})
	if err != nil {
		return err
	}
	return fn(delta.Delta{Rows: b.NewRecord()}, true)
}
