package tabular

import (
	"encoding/json"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
)

// Arguments reads the JSON values of parameters as PostgreSQL texts.
func Arguments(format row.Format, types []row.Type, params []json.RawMessage) ([]row.Value, error) {
	if len(types) != len(params) {
		return nil, errs.SQL(codes.ProtocolViolation, "the statement has %d parameters, but the request has %d", len(types), len(params))
	}
	values, size := make([]row.Value, len(types)), 0
	for _, raw := range params {
		size += len(raw)
	}
	format.Growth = new(row.StatementGrowth(size))
	for i, raw := range params {
		text := string(raw)
		if text == "null" {
			continue
		}
		var s string
		if json.Unmarshal(raw, &s) == nil {
			text = s
		} else if row.IsArray(types[i].OID) {
			text = NestedText(text, types[i])
		} else if whole, fraction, _ := strings.Cut(text, "."); row.KindOf(types[i].OID) == row.KindInt && strings.Trim(fraction, "0") == "" {
			text = whole // JSON does not tell 2.0 from 2
		}
		v, err := format.ParseText(types[i], text)
		if err != nil {
			return nil, err
		}
		values[i] = v
	}
	return values, nil
}
