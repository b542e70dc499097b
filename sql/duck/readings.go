package duck

import (
	"fmt"
	"strings"

	"github.com/miracledb/miracledb/sql/expr"
)

// overReadings writes the aggregates rate and time_weight as the row executor computes them: a sum over each pair of neighboring readings
// in time order, divided by the time that they span. In the SQL, x is the sorted list of readings and p is one pair, so p[1][1] and p[1][2]
// are the microseconds and the value of the earlier reading, and p[2][1] and p[2][2] those of the later one.
func (t *translator) overReadings(name string, args []value, es []expr.Expr, c call) string {
	if c.distinct != "" || strings.Contains(c.suffix, " OVER (") {
		fail("%s with DISTINCT or OVER", name)
	}
	t.mayDecline = true // the time between two readings may exceed 64 bits
	reading, unit := args[0], microsPerSecond
	term := "CASE WHEN p[2][2] < p[1][2] AND NOT isnan(p[1][2]) THEN p[2][2] ELSE p[2][2] - p[1][2] END"
	if name == "time_weight" {
		method, _ := t.constant(es[0])
		linear, err := expr.LinearWeight(method)
		if err != nil {
			fail("%v", err)
		}
		reading, unit, term = args[2], 1, "p[1][2]"
		if linear {
			term = "(p[1][2] + p[2][2]) / 2"
		}
		term += " * (p[2][1] - p[1][1])"
	}
	finite := t.apply(expr.Lookup("isfinite", args[1].typ.OID), args[1:2], boolType, nil)
	list := c.over("list", fmt.Sprintf("CASE WHEN %s AND %s IS NOT NULL THEN row(epoch_us(%s), %[2]s) END", finite.sql, reading.sql, args[1].sql))
	return let("list_sort(list_filter("+list+", lambda r: r IS NOT NULL))", fmt.Sprintf(
		"list_sum(list_transform(list_zip(x, x[2:], true), lambda p: %s)) / (CAST(nullif(x[-1][1] - x[1][1], 0) AS DOUBLE) / %d)", term, unit))
}
