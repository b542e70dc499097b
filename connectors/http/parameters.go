package http

import (
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/parse"
)

// shareParameters lets several statements share a request's parameters. For each statement it returns the types to declare: text for a
// parameter that the statement skips, whose type it could not infer. It fails before any has run unless the highest number is that given.
func shareParameters(list []sql.Statement, given int) ([][]row.Type, error) {
	declared := make([][]row.Type, len(list))
	if len(list) < 2 || given == 0 {
		return declared, nil
	}
	highest := 0
	for i, st := range list {
		parsed, ok := st.(*parse.Statement)
		if !ok {
			continue
		}
		used, last := bind.Parameters(parsed)
		highest = max(highest, last)
		if last > given || last == len(used) {
			continue
		}
		declared[i] = make([]row.Type, last)
		for n := range declared[i] {
			if !used[n+1] {
				declared[i][n] = row.T(row.Text)
			}
		}
	}
	if highest != given {
		return nil, errs.SQL(codes.ProtocolViolation, "the statements have %d parameters, but the request has %d", highest, given)
	}
	return declared, nil
}
