package route

import (
	"errors"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/dist"
	"github.com/miracledb/miracledb/sql/exec"
)

// restartingRows wraps the result of a query across shards. If a node that runs a part of the query is lost before the first row is
// returned, the query starts again, at most retriesLeft times.
type restartingRows struct {
	exec.Rows
	run         func() (exec.Rows, error)
	retriesLeft int
}

func startRestartable(run func() (exec.Rows, error)) (exec.Rows, error) {
	r := &restartingRows{run: run, retriesLeft: dist.Retries}
	if err := r.start(); err != nil {
		return nil, err
	}
	return r, nil
}

func (r *restartingRows) start() error {
	for {
		rows, err := r.run()
		if err == nil {
			r.Rows = rows
		}
		if !r.takeRetry(err) {
			return err
		}
	}
}

func (r *restartingRows) takeRetry(err error) bool {
	if r.retriesLeft == 0 || !errors.Is(err, dist.ErrLost) {
		return false
	}
	r.retriesLeft--
	return true
}

func (r *restartingRows) Next() ([]row.Row, error) {
	for {
		rows, err := r.Rows.Next() // An error closes r.Rows, so a restart need not close it.
		if !r.takeRetry(err) {
			r.retriesLeft = 0
			return rows, err
		}
		if err := r.start(); err != nil {
			return nil, err
		}
	}
}
