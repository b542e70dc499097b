package session

import (
	"context"
	"io"
	"strconv"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql"
)

// batches is an iterator over batches of rows. Next returns io.EOF after the last batch. A batch is valid until the next call.
type batches interface {
	Next(ctx context.Context) ([]row.Row, error)
	Close() error
}

// result is the outcome of a statement, and implements sql.Result. A statement that returns rows has columns and rows, and keeps running until
// the rows are read or closed. A COPY also has copy. Any other statement has only its command tag.
type result struct {
	columns []sql.Column
	rows    batches
	count   int64
	word    string // the command name, such as SELECT; if tag is empty, the tag is this word and count
	tag     string
	copy    *sql.Copy
	// answered implements Answered. It is nil unless the statement is a SELECT.
	answered func() (engine string, at log.Position)
	// finish is called once with the statement's error, when the rows end or at Close.
	finish func(err error)
}

var _ sql.Result = (*result)(nil)

func (r *result) Columns() []sql.Column { return r.columns }

// Next returns the next rows.
func (r *result) Next(ctx context.Context) ([]row.Row, error) {
	if r.rows == nil {
		r.end(nil)
		return nil, io.EOF
	}
	batch, err := r.rows.Next(ctx)
	switch {
	case err == io.EOF:
		if cerr := r.rows.Close(); cerr != nil {
			r.rows = nil
			r.end(cerr)
			return nil, cerr
		}
		r.rows = nil
		r.end(nil)
		return nil, io.EOF
	case err != nil:
		_ = r.rows.Close()
		r.rows = nil
		r.end(err)
		return nil, err
	}
	r.count += int64(len(batch))
	return batch, nil
}

func (r *result) end(err error) {
	if f := r.finish; f != nil {
		r.finish = nil
		f(err)
	}
}

// Tag returns the command tag, such as "SELECT 3". A query's count is final only after its last row has been read.
func (r *result) Tag() string {
	if r.tag != "" {
		return r.tag
	}
	return r.word + " " + strconv.FormatInt(r.count, 10)
}

// Answered returns the name of the executor that runs a query, as EXPLAIN shows it, and the Position of the snapshot that the query reads. The
// Position is zero if the query reads the newest rows of tables.
func (r *result) Answered() (engine string, at log.Position) {
	if r.answered != nil {
		engine, at = r.answered()
	}
	return engine, at
}

// Copy returns the format and the callbacks of a COPY statement, and nil for any other statement.
func (r *result) Copy() *sql.Copy { return r.copy }

// Close ends the statement early.
func (r *result) Close() error {
	var err error
	if r.rows != nil {
		err = r.rows.Close()
		r.rows = nil
	}
	r.end(err)
	return err
}

// memoryRows implements batches for rows that are already in memory. It returns them as one batch.
type memoryRows struct{ batch []row.Row }

func (l *memoryRows) Next(context.Context) ([]row.Row, error) {
	if len(l.batch) == 0 {
		return nil, io.EOF
	}
	b := l.batch
	l.batch = nil
	return b, nil
}

func (l *memoryRows) Close() error { return nil }

// command is the result of a statement that returns no rows.
func command(tag string) *result { return &result{tag: tag} }

// textResult returns a result whose columns all have the type text. Each element of lines is one row.
func textResult(tag string, columns []string, lines [][]string) *result {
	r := &result{tag: tag}
	for _, c := range columns {
		r.columns = append(r.columns, sql.Column{Name: c, Type: row.T(row.Text)})
	}
	batch := make([]row.Row, len(lines))
	for i, line := range lines {
		for _, v := range line {
			batch[i] = append(batch[i], row.NewText(v))
		}
	}
	r.rows = &memoryRows{batch}
	return r
}
