package exec

import (
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
)

// A run with Options.Finite has no client that could cancel it, so recursive queries and generate_series are bounded. The bounds count rows
// and not time, so the same data has the same outcome.
const (
	// freeRounds is the number of iterations of a recursion that do not count towards maxRecursionWork. Real hierarchies are shallower than
	// that, so their size is not limited.
	freeRounds = 100
	// maxRecursionWork bounds the rows that the later rounds of all recursions read and produce. A round counts as roundWork rows.
	maxRecursionWork = 20_000_000
	roundWork        = 20
	// maxSeries bounds the rows of one generate_series.
	maxSeries = 50_000_000
)

func errEndless(name string, rounds int) error {
	return errs.SQL(codes.StatementTooComplex, "recursive query %q has not ended after %d iterations", name, rounds).
		WithHint("The data may have a cycle. Use UNION instead of UNION ALL, or bound the depth.")
}

func errLongSeries() error {
	return errs.SQL(codes.ProgramLimitExceeded, "a series of more than %d rows is not possible", maxSeries)
}
