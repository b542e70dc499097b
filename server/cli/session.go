package cli

import (
	"context"
	"errors"
	"io"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql"
)

// eachRow runs statements in one transaction of a session in this process, and yields their rows as text. NULL is nil.
func eachRow(ctx context.Context, s sql.Session, text string, yield func([][]byte) error) error {
	list, err := s.Parse(text)
	if err != nil {
		return err
	}
	for _, st := range list {
		p, err := s.Prepare(ctx, st, nil)
		if err != nil {
			return err
		}
		r, err := s.ExecuteOnce(ctx, p, nil)
		if err != nil {
			return err
		}
		for err == nil {
			var batch []row.Row
			batch, err = r.Next(ctx)
			for i := 0; i < len(batch) && err == nil; i++ {
				line := make([][]byte, len(batch[i]))
				for c, v := range batch[i] {
					if !v.IsNull() {
						line[c] = s.Format().AppendText([]byte{}, r.Columns()[c].Type, v)
					}
				}
				err = yield(line)
			}
		}
		if err != io.EOF {
			return errors.Join(err, r.Close())
		}
	}
	return s.Sync(ctx)
}

// runText is eachRow that returns all rows. NULL is empty.
func runText(ctx context.Context, s sql.Session, text string) (rows [][]string, _ error) {
	err := eachRow(ctx, s, text, func(values [][]byte) error {
		line := make([]string, len(values))
		for i, v := range values {
			line[i] = string(v)
		}
		rows = append(rows, line)
		return nil
	})
	return rows, err
}
