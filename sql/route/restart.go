package route

import (
	"errors"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/dist"
	"github.com/miracledb/miracledb/sql/exec"
)

// restarting wraps the rows of a query across shards. If the query loses a node that works for it before it has returned a row, it starts
// again, at most left times.
type restarting struct {
	exec.Rows
	run  func() (exec.Rows, error)
	left int
}

func restartable(run func() (exec.Rows, error)) (exec.Rows, error) {
	r := &restarting{run: run, left: dist.Retries}
	if err := r.start(); err != nil {
		return nil, err
	}
	return r, nil
}

func (r *restarting) start() error {
	for {
		rows, err := r.run()
		if err == nil {
			r.Rows = rows
		}
		if !r.again(err) {
			return err
		}
	}
}

func (r *restarting) again(err error) bool {
	if r.left == 0 || !errors.Is(err, dist.ErrLost) {
		return false
	}
	r.left--
	return true
}

func (r *restarting) Next() ([]row.Row, error) {
	for {
		rows, err := r.Rows.Next() // an error closes them
		if !r.again(err) {
			r.left = 0
			return rows, err
		}
		if err := r.start(); err != nil {
			return nil, err
		}
	}
}
