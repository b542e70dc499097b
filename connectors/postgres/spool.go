package postgres

import (
	"bufio"
	"encoding/binary"
	"errors"
	"io"
	"os"
	"slices"

	"github.com/jackc/pglogrepl"
)

// spool holds the messages of a transaction that the source streams before its commit. Its file has no name and ends with the process;
// the source sends an unfinished transaction again from its beginning.
type spool struct {
	file *os.File
	out  *bufio.Writer
	// aborted are the subtransactions that were rolled back.
	aborted map[uint32]bool
}

func newSpool(dir string) (*spool, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	f, err := os.CreateTemp(dir, "spool-")
	if err != nil {
		return nil, err
	}
	if err := os.Remove(f.Name()); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return &spool{f, bufio.NewWriterSize(f, batchBytes), map[uint32]bool{}}, nil
}

// streamedHeader is the size of a streamed message's kind and subtransaction id.
const streamedHeader = 5

func (s *spool) add(data string) error {
	if len(data) < streamedHeader {
		return malformed(pglogrepl.MessageType(data[0]))
	}
	_, _ = s.out.Write(binary.AppendUvarint(s.out.AvailableBuffer(), uint64(len(data)))) // the next write has the error too
	_, err := s.out.WriteString(data)
	return err
}

// replay calls fn with each message that was not rolled back, in the form that it has outside a streamed transaction.
func (s *spool) replay(fn func(data string) error) error {
	if err := s.out.Flush(); err != nil {
		return err
	}
	if _, err := s.file.Seek(0, io.SeekStart); err != nil {
		return err
	}
	var data []byte
	for in := bufio.NewReaderSize(s.file, batchBytes); ; {
		n, err := binary.ReadUvarint(in)
		if err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		data = slices.Grow(data[:0], int(n))[:n]
		if _, err := io.ReadFull(in, data); err != nil {
			return err
		}
		if s.aborted[binary.BigEndian.Uint32(data[1:])] {
			continue
		}
		data[streamedHeader-1] = data[0]
		if err := fn(string(data[streamedHeader-1:])); err != nil {
			return err
		}
	}
}

func (s *spool) close() { _ = s.file.Close() } // nothing of it is needed any more
