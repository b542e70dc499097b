package feed

import (
	"bufio"
	"bytes"
	"encoding/gob"
	"io"

	"github.com/miracledb/miracledb/sql/auth"
)

// spilled is the content of batches that have found no room in memory. Their long texts are stored apart from the rest of the frames,
// because subscribers with different ids and tokens can share them.
type spilled struct {
	files         *files
	frames, loans *storedText
	size          int
}

// spilledFrame is a frame without its long texts. In the whole frame, a long text of Lent[i] bytes follows Own[i].
type spilledFrame struct {
	ID    string
	Again bool
	Size  int
	Own   [][]byte
	Lent  []int
}

// spill signs the frames of batches and stores them. It empties the batches, because their creator may still refer to them.
func (f *files) spill(batches []*Batch, signer *auth.Signer) (_ *spilled, err error) {
	var frames bytes.Buffer
	var loans [][]byte
	s, encoder := &spilled{files: f}, gob.NewEncoder(&frames)
	for _, b := range batches {
		for signed := range b.signed(signer) {
			for p, parts := range signed.each {
				if err := encoder.Encode(newSpilledFrame(p, parts)); err != nil {
					return nil, err
				}
			}
			for _, l := range signed.loans {
				loans = append(loans, l.text)
			}
			s.size += signed.Size()
		}
		*b = Batch{}
	}
	if s.frames, err = f.store(frames.Bytes()); err != nil {
		return nil, err
	}
	if s.loans, err = f.store(loans...); err != nil {
		f.release(s.frames)
		return nil, err
	}
	return s, nil
}

func newSpilledFrame(p piece, parts [][]byte) spilledFrame {
	f := spilledFrame{ID: p.id, Again: p.again}
	for i, part := range parts {
		f.Size += len(part)
		if i%2 == 0 {
			f.Own = append(f.Own, part)
		} else {
			f.Lent = append(f.Lent, len(part))
		}
	}
	return f
}

func (s *spilled) release() {
	s.files.release(s.frames)
	s.files.release(s.loans)
}

func (s *spilled) write(w io.Writer, format *Format) error {
	frames, loans := gob.NewDecoder(s.frames.open()), s.loans.open()
	out := bufio.NewWriterSize(struct{ io.Writer }{w}, blockBytes) // The ReadFrom of w would bypass the buffer.
	for {
		var f spilledFrame
		if err := frames.Decode(&f); err == io.EOF {
			return out.Flush()
		} else if err != nil {
			return err
		}
		parts := []io.Reader{bytes.NewReader(format.Begin(nil, f.Size, f.ID, f.Again)), bytes.NewReader(f.Own[0])}
		for i, size := range f.Lent {
			parts = append(parts, io.LimitReader(loans, int64(size)), bytes.NewReader(f.Own[i+1]))
		}
		parts = append(parts, bytes.NewReader(format.End(nil, f.ID)))
		if _, err := out.ReadFrom(io.MultiReader(parts...)); err != nil {
			return err
		}
	}
}
