package feed

import (
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/row/jsonrow"
	"github.com/miracledb/miracledb/sql"
)

// Encoding writes the rows of a result as JSON. It is safe for concurrent use.
type Encoding struct {
	// Columns has the names and types, for Frame.Columns.
	Columns []byte
	key     []int
	// keySchema has only the columns in key.
	keySchema  *row.Schema
	rows, keys *jsonrow.Encoder
}

// NewEncoding returns the encoding of a result. key lists the columns that identify a row, and may be empty.
func NewEncoding(columns []sql.Column, key []int) *Encoding {
	schema, keys := &row.Schema{}, &row.Schema{}
	b := []byte{'['}
	for i, name := range jsonrow.DistinctNames(columns, func(c sql.Column) string { return c.Name }) {
		schema.Columns = append(schema.Columns, row.Column{Name: name, Type: columns[i].Type})
		if i > 0 {
			b = append(b, ',')
		}
		b = row.AppendJSONString(append(b, `{"name":`...), name)
		b = append(row.AppendJSONString(append(b, `,"type":`...), columns[i].Type.String()), '}')
	}
	for n, i := range key {
		keys.Columns = append(keys.Columns, schema.Columns[i])
		keys.Key = append(keys.Key, n)
	}
	return &Encoding{Columns: append(b, ']'), key: key, keySchema: keys, rows: jsonrow.NewEncoder(schema), keys: jsonrow.NewEncoder(keys)}
}

// Object returns a row as a JSON object.
func (e *Encoding) Object(r row.Row) []byte { return e.rows.AppendJSONStrings(nil, r) }

// Key returns the key's columns of a row as a JSON object, which differs for different keys; nil if the result has no key.
func (e *Encoding) Key(r row.Row) []byte {
	if len(e.key) == 0 {
		return nil
	}
	values := make(row.Row, 0, 4)
	for _, i := range e.key {
		values = append(values, r[i])
	}
	return jsonrow.DistinguishClientKey(e.keys.AppendJSONStrings(make([]byte, 0, 32), values), e.keySchema, values)
}
