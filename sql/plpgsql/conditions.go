package plpgsql

import (
	_ "embed"
	"slices"
	"strings"
	"sync"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
)

// conditionList has the names of PostgreSQL's error codes (appendix A). A few names have two codes.
//
//go:embed conditions.txt
var conditionList string

var conditions = sync.OnceValue(func() map[string][]codes.Code {
	all := map[string][]codes.Code{}
	for line := range strings.Lines(conditionList) {
		name, state, _ := strings.Cut(strings.TrimSpace(line), " ")
		all[name] = append(all[name], codes.Code(state))
	}
	return all
})

func isState(s string) bool {
	return len(s) == 5 && strings.Trim(s, "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZ") == ""
}

// States returns the codes that a condition's name or a SQLSTATE stands for.
func States(condition string) ([]codes.Code, error) {
	if isState(condition) {
		return []codes.Code{codes.Code(condition)}, nil
	}
	if states := conditions()[condition]; states != nil {
		return states, nil
	}
	return nil, errs.SQL(codes.UndefinedObject, "unrecognized exception condition %q", condition)
}

// AssertFailure is the SQLSTATE of ASSERT.
const AssertFailure codes.Code = "P0004"

// Catches reports whether the handler takes an error. A code that ends in 000 stands for its class.
func (h *Handler) Catches(state codes.Code) bool {
	return slices.ContainsFunc(h.States, func(c codes.Code) bool {
		if c == state {
			return true
		}
		if isClass := c[2:] == "000"; isClass && c[:2] == state[:2] {
			return true
		}
		// As in PostgreSQL, a cancellation and a failed assertion must be named to be caught.
		return c == Others && state != codes.QueryCanceled && state != AssertFailure
	})
}
