package columnar

import (
	"bytes"
	"sync"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/ipc"
	"github.com/apache/arrow/go/v17/arrow/memory"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
)

// tailFile is the file through which DuckDB, which runs in another process, reads a relation's unflushed rows (its tail). It has the tail's
// finished batches as an Arrow IPC stream without an end marker: the schema, then whole messages. It is never synced, and is removed at a
// restart. Queries write it on demand, so rows that no query reads before their flush are never written to it.
type tailFile struct {
	path string
	file vfs.File

	mu struct {
		sync.Mutex
		ipc *ipc.Writer
		// buf has the bytes that the IPC writer has encoded, and that are not in the file yet.
		buf     bytes.Buffer
		written int64
		ends    []int64 // the end offset of each encoded batch
		failed  error
	}
}

// write makes sure that the file contains the given batches, which must be the first batches of its tail, and returns the offset at which
// they end. It encodes only the batches that no earlier call has encoded. It first writes any bytes that a failed call has left in buf.
func (f *tailFile) write(schema *arrow.Schema, batches []arrow.Record) (end int64, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	m := &f.mu
	if m.ipc == nil {
		m.ipc = ipc.NewWriter(&m.buf, ipc.WithSchema(schema), ipc.WithAllocator(memory.DefaultAllocator))
	}
	// Each pass writes one batch, until the last of the given batches is both encoded and completely in the file.
	for m.failed == nil {
		if last := len(batches) - 1; last < len(m.ends) && m.ends[last] <= m.written {
			return m.ends[last], nil
		}
		if m.buf.Len() == 0 {
			if err := m.ipc.Write(batches[len(m.ends)]); err != nil {
				m.failed = errs.New(errs.Internal, "columnar: tail batch: %w", err)
				break
			}
			m.ends = append(m.ends, m.written+int64(m.buf.Len()))
		}
		n, err := f.file.Write(m.buf.Bytes())
		m.written += int64(n)
		m.buf.Next(n)
		if err != nil {
			return 0, fileError("write", f.path, err)
		}
	}
	return 0, m.failed
}
