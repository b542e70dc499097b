package mapping

import (
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/unicode15"
)

// composite converts a nested record or a map. As in a row, missing fields are NULL and unknown fields are ignored.
func (m *Mapper) composite(c *column, record datum) (row.Value, error) {
	fields, _ := c.typ.Fields()
	for range fields {
		if err := m.growth.Element(); err != nil {
			return row.Null, err
		}
	}
	values := make([]row.Value, len(fields))
	err := m.members(&record, func(written *field, name string, d datum) (err error) {
		i := slices.IndexFunc(fields, func(f row.Field) bool { return f.Name == name })
		if i < 0 {
			i = slices.IndexFunc(fields, func(f row.Field) bool {
				return f.Name == unicode15.Lower(name) || written != nil && slices.Contains(written.aliases, f.Name)
			})
			if i < 0 && m.Strict && !d.isNull() {
				return ErrUnknownField
			}
			if i < 0 || !values[i].IsNull() {
				return nil
			}
		}
		values[i], err = m.convert(&c.fields[i], &d)
		return err
	})
	return row.NewRecord(values), err
}
