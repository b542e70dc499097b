package view

import (
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/spill"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/sql/exec"
	"github.com/miracledb/miracledb/views/version"
)

// This file decides when a view's step spills to temporary files, how large they may grow, and what happens on a full disk.

const (
	// When the row executor runs a query for a view, it spills to disk once it holds 1/executorShare of the views' memory.
	executorShare = 16
	// The limit on the temporary data of one computation grows by inputFactor times the size of the view's inputs. That size includes an
	// extra inputRowBytes for each row, because the column store reports compressed sizes.
	inputFactor, inputRowBytes = 16, 256
)

func (v *view) temporarySpace() *spill.Space {
	return v.o.Spill.With(spill.Terms{Retry: v.retryUntilDropped})
}

// retryUntilDropped calls write, and retries it for as long as the disk is full. It gives up if the view is being dropped, because the
// view's own files may be what fills the disk.
func (v *view) retryUntilDropped(write func() error) error {
	return v.o.RetryOnShortage(func() error {
		err := write()
		if vfs.Scarce(err) && v.o.Watch.IsDropped(v.rel) {
			return version.ErrSuperseded
		}
		return err
	})
}

// spillTerms returns the spill settings for one query that the row executor runs for the view. They limit its temporary files, so that a
// runaway query, such as an accidental cross join, cannot fill the disk.
func (v *view) spillTerms() exec.Spill {
	terms := exec.Spill{Space: v.o.Spill, Retry: v.retryUntilDropped}
	if pool := v.o.Memory; pool != nil {
		terms.From = pool.Size / executorShare
		terms.Limit = pool.Size + v.plausibleChangeSize() + inputFactor*v.measureInputs()
	}
	return terms
}

// measureInputs estimates the size of the view's inputs.
func (v *view) measureInputs() (size limit.Bytes) {
	columns, err := v.o.Columnar.DerivedSnapshot()
	if err != nil { // This fails only when the server is stopping.
		return 0
	}
	defer func() { _ = columns.Close() }()
	for _, id := range v.inputs {
		table, view, stream := v.o.Tables.Stats(id), v.o.Views.Stats(id), columns.SizeOf(id)
		size += limit.Bytes(max(table.Bytes, view.Bytes, stream.Bytes) + inputRowBytes*max(table.Rows, view.Rows, stream.Rows))
	}
	return size
}
