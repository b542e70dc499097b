package mapping

import (
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/row/jsonrow"
)

// maxJSON bounds the JSON that is made of one record: names are in the schema, not in the record, and multiply.
const maxJSON = 16 * limit.MiB

// toJSON returns a datum as a value of a json or jsonb column.
func (m *Mapper) toJSON(c *column, d *datum) (row.Value, error) {
	isDeclaredJSON := d.meaning() == jsonText && (d.shape.standard || m.conventions || d.isJSON())
	holdsJSON := isDeclaredJSON || m.conventional(d)
	if c.jsonStrings == "parse" || c.jsonStrings == "" && holdsJSON {
		if s := text(d); s != "" {
			if v, err := m.parseJSON(c, s); err == nil || err == ErrRounded || errs.Is(err, errs.Limit) {
				return v, err
			}
		}
	}
	if d.format == formatJSON && d.shape == nil {
		return m.parseJSON(c, view(d.raw))
	}
	from := len(m.arena)
	if err := m.appendJSON(c, d); err != nil {
		return row.Null, err
	}
	return m.parseJSON(c, view(m.arena[from:]))
}

func (m *Mapper) parseJSON(c *column, s string) (row.Value, error) {
	v, err := m.format().ParseText(c.typ, s)
	if err == nil && m.Strict && c.typ.OID == row.JSONB && repeatsKey(s) {
		return row.Null, ErrRounded
	}
	return v, err
}

// appendJSON appends a datum to the arena.
func (m *Mapper) appendJSON(c *column, in *datum) (err error) {
	d := *in
	if d.branch && c.namedUnions && !d.isNull() {
		d.branch = false
		m.arena = append(row.AppendJSONString(append(m.arena, '{'), d.shape.name), ':')
		err = m.appendJSON(c, &d)
		m.arena = append(m.arena, '}')
		return err
	}
	if d.kind == kindString && d.shape != nil {
		if d, err = unquoted(&d); err != nil {
			return err
		}
	}
	if d.meaning() == anyMessage {
		return m.appendAny(c, d)
	}
	meaning := d.meaning()
	isConvertible := meaning != plain && meaning != jsonText && meaning != money
	if isConvertible && !d.isNull() && (d.shape.standard || c.logical) {
		if d, err = m.typed(&d); err != nil {
			return err
		}
	}
	switch {
	case d.isNull():
		m.arena = append(m.arena, "null"...)
	case d.kind == kindScalar:
		if d.oid == row.Text {
			err = checkText(d.value.Str())
		}
		m.arena = jsonrow.AppendValue(m.arena, row.T(d.oid), d.value)
	case d.isStructure():
		err = m.appendStructure(c, d)
	default:
		m.arena = append(m.arena, d.raw...)
	}
	if err == nil && len(m.arena) > int(maxJSON) {
		return errs.SQL(codes.ProgramLimitExceeded, "the record becomes more than %v of JSON", maxJSON)
	}
	return err
}

func (m *Mapper) appendStructure(c *column, d datum) error {
	defer func() { m.depth-- }()
	if err := m.enter(); err != nil {
		return err
	}
	brackets, first := "{}", true
	if d.kind == kindList {
		brackets = "[]"
	}
	m.arena = append(m.arena, brackets[0])
	err := m.members(&d, func(f *field, name string, v datum) error {
		if !first {
			m.arena = append(m.arena, ',')
		}
		first = false
		if d.kind != kindList {
			if err := checkText(name); err != nil {
				return err
			}
			m.arena = append(row.AppendJSONString(m.arena, name), ':')
		}
		return m.appendJSON(c, &v)
	})
	m.arena = append(m.arena, brackets[1])
	return err
}
