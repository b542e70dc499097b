package view

import (
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/spill"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/server/runner/watchdog"
	"github.com/miracledb/miracledb/sql/exec"
)

// This file has the terms on which the steps of a view write temporary files.

const (
	// The row executor spills a view's rows from 1/executorShare of the views' memory on.
	executorShare = 16
	// One computation may have inputFactor times the size of the view's inputs, in which each row counts inputRowBytes more, because the
	// column store compresses them.
	inputFactor, inputRowBytes = 16, 256
)

func (v *view) temporarySpace() *spill.Space {
	return v.o.Spill.With(spill.Terms{Retry: v.retryUntilDropped})
}

// retryUntilDropped repeats a write while the disk is full. The view's own files may be what fills it, so a DROP ends the wait.
func (v *view) retryUntilDropped(write func() error) error {
	return v.o.RetryScarce(func() error {
		err := write()
		if vfs.Scarce(err) && v.o.Watch.IsDropped(v.rel) {
			return watchdog.ErrSuperseded
		}
		return err
	})
}

// spillTerms returns the terms for one run of the row executor. Their limit keeps an accidental product from filling the disk.
func (v *view) spillTerms() exec.Spill {
	terms := exec.Spill{Space: v.o.Spill, Retry: v.retryUntilDropped}
	if pool := v.o.Memory; pool != nil {
		terms.From = pool.Size / executorShare
		terms.Limit = pool.Size + v.ordinaryChange() + inputFactor*v.measureInputs()
	}
	return terms
}

// measureInputs estimates the size of the view's inputs.
func (v *view) measureInputs() (size limit.Bytes) {
	columns, err := v.o.Columnar.DerivedSnapshot()
	if err != nil { // The server is stopping.
		return 0
	}
	defer func() { _ = columns.Close() }()
	for _, id := range v.inputs {
		table, view, stream := v.o.Tables.Stats(id), v.o.Views.Stats(id), columns.SizeOf(id)
		size += limit.Bytes(max(table.Bytes, view.Bytes, stream.Bytes) + inputRowBytes*max(table.Rows, view.Rows, stream.Rows))
	}
	return size
}
