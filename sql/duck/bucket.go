package duck

import (
	"fmt"
	"time"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
)

// Buckets are written from the row executor's expr.Buckets, as the worker's mdb_bucket or as arithmetic on microseconds.
// DuckDB's own time_bucket is slower, and with a zone it has other rules and its own copy of the tz database.

const (
	microsPerSecond = 1_000_000
	microsPerDay    = 86400 * microsPerSecond
)

func addBuckets() {
	for _, f := range expr.Functions() {
		fromDate := len(f.Args) == 3 && f.Args[2] == row.Date // DuckDB's answers for this form have not been compared
		if (f.Name == "time_bucket" || f.Name == "date_bin") && !fromDate {
			addFunc(func(t *translator, args []value, es []expr.Expr) value { return t.bucket(f, args, es) }, signature(f))
		}
	}
}

func (t *translator) bucket(f *expr.Func, args []value, es []expr.Expr) value {
	typ := args[1].typ.OID
	if _, fixed := t.constant(es[len(es)-1]); !fixed && len(es) == 3 && args[2].typ.OID == typ && row.KindOf(typ) == row.KindTimestamp {
		return t.bucketFromColumn(args, es)
	}
	b := t.buckets(typ, es[0], es[2:]...)
	if f.Name == "date_bin" && (b.Months != 0 || !usualConstant(row.NewTimestamp(b.Origin), args[1].typ)) {
		fail("date_bin of months, or from a far origin")
	}
	if row.KindOf(typ) == row.KindInt {
		stored, _ := storedType(args[1].typ)
		return value{sql: fmt.Sprintf("CAST(%[1]s - ((CAST(%[1]s AS HUGEINT) - (%[2]d)) %% %[3]d + %[3]d) %% %[3]d AS %[4]s)",
			args[1].sql, b.Origin, b.Width, stored), raises: true}
	}
	if name := map[row.OID]string{row.Timestamp: "mdb_bucket", row.TimestampTZ: "mdb_bucket_tz"}[typ]; name != "" && b.Even() {
		start := fmt.Sprintf("%s(%s, %d, %d)", name, args[1].sql, b.Width, (b.Origin%b.Width+b.Width)%b.Width)
		if f.Name == "date_bin" && b.Origin < 0 { // it fails when the time since the origin exceeds 64 bits
			return t.guarded(start, args[1:2], es[1:2])
		}
		return value{sql: start, raises: true}
	}
	point := plus("epoch_us("+args[1].sql+")", -b.Elapsed)
	start := floorOnClock(b, point)
	if b.Zone != nil {
		start = floorInZone(b, point)
	}
	return t.guarded(timeAt(typ, plus(start, b.Elapsed)), args[1:2], es[1:2])
}

// buckets reads the width and the options. What is wrong with them is left to the row executor to report.
func (t *translator) buckets(typ row.OID, width expr.Expr, options ...expr.Expr) expr.Buckets {
	var values []row.Value
	for i, e := range append([]expr.Expr{width}, options...) {
		v, ok := t.constant(e)
		optional := i > 1 && values[1].Kind() == row.KindText // after a zone, NULL stands for the default
		isMissing := v.IsNull() && !optional
		if !ok || isMissing || v.Kind() == row.KindInterval && !usualConstant(v, e.Type()) {
			fail("buckets of a computed width, zone, origin or offset")
		}
		values = append(values, v)
	}
	b, err := expr.NewBuckets(typ, values[0], values[1:]...)
	if err != nil {
		fail("%v", err)
	}
	if b.Zone != nil && !within(int64(row.ZoneOffset(0, b.Zone))*microsPerSecond, microsPerDay) {
		fail("buckets in a zone that is a day or more from UTC") // floorInZone would miss changes of its clock
	}
	return b
}

// bucketFromColumn writes buckets whose origin differs from row to row.
func (t *translator) bucketFromColumn(args []value, es []expr.Expr) value {
	b := t.buckets(args[1].typ.OID, es[0])
	if !b.Even() {
		fail("buckets of months from a computed origin")
	}
	start := fill(fmt.Sprintf("epoch_us($2) - ((epoch_us($2) - epoch_us($3)) %% %[1]d + %[1]d) %% %[1]d", b.Width), args)
	return t.guarded(timeAt(args[1].typ.OID, start), args[1:], es[1:])
}

func timeAt(typ row.OID, micros string) string {
	switch typ {
	case row.TimestampTZ:
		return "make_timestamptz(" + micros + ")"
	case row.Date:
		return "CAST(make_timestamp(" + micros + ") AS DATE)"
	}
	return "make_timestamp(" + micros + ")"
}

func plus(sql string, n int64) string {
	if n == 0 {
		return sql
	}
	return fmt.Sprintf("(%s + %d)", sql, n)
}

// floorTo rounds down to origin plus a multiple of width. The origin moves below -depth first, because division truncates.
func floorTo(sql string, origin, width, depth int64) string {
	origin = origin%width - (depth/width+2)*width
	return plus(fmt.Sprintf("%s // %d * %d", plus(sql, -origin), width, width), origin)
}

// floorOnClock is the start of a bucket on a clock that never changes.
func floorOnClock(b expr.Buckets, micros string) string {
	const years = 5000 // further before 1970 than a usual time with a usual offset
	if b.Months == 0 {
		return floorTo(micros, b.Origin, b.Width, years*365*microsPerDay)
	}
	month := "date_diff('month', TIMESTAMP '1970-01-01', make_timestamp(" + plus(micros, -b.Days*microsPerDay) + "))"
	month = floorTo(month, b.Origin-1970*12, b.Months, years*12)
	return plus("epoch_us(TIMESTAMP '1970-01-01' + to_months(CAST("+month+" AS INTEGER)))", b.Days*microsPerDay)
}

// step is one piece of a step function: its value is sql from the time from on, in microseconds.
type step struct {
	from int64
	sql  string
}

// floorInZone goes to the zone's clock, rounds down there, and comes back. The zone's offsets until 2100 are written into the text.
func floorInZone(b expr.Buckets, micros string) string {
	const undecided = "error('mdb:range:a time in a zone')"
	onClock := b
	onClock.Zone, onClock.Elapsed = nil, 0
	at := time.Date(1, 1, 2, 0, 0, 0, 0, b.Zone)
	offset := func() int64 { return int64(row.ZoneOffset(at.UnixMicro(), b.Zone)) * microsPerSecond }
	// there has the zone's offset for each instant, and back has it for each local time.
	there := []step{{sql: fmt.Sprint(offset())}}
	back := []step{there[0]}
	for {
		before := offset()
		// The search begins two days on: in a leap year, the last period that Go derives from a rule ends a day early.
		if _, at = at.Add(48 * time.Hour).ZoneBounds(); at.IsZero() {
			break
		}
		change, after := at.UnixMicro(), offset()
		if at.Year() >= 2100 {
			there = append(there, step{change, undecided})
			break
		}
		if before == after {
			continue
		}
		low, high := change+min(before, after), change+max(before, after)
		back = append(back, step{high, fmt.Sprint(after)})
		if start, _ := onClock.Floor(high - 1); start > low {
			// A bucket starts within the skipped or repeated time. Until start is reached on the earlier clock, or passed on both,
			// the earlier clock decides.
			change = max(start-before, start-after)
		}
		there = append(there, step{change, fmt.Sprint(after)})
	}
	local := let(micros, "x + "+search(there))
	return let(floorOnClock(b, local), "x - "+search(back))
}

// let computes body with x standing for the value of sql.
func let(sql, body string) string { return "list_transform([" + sql + "], lambda x: " + body + ")[1]" }

// search writes a binary search for the step of x.
func search(steps []step) string {
	if len(steps) == 1 {
		return "(" + steps[0].sql + ")"
	}
	half := len(steps) / 2
	return fmt.Sprintf("CASE WHEN x >= %d THEN %s ELSE %s END", steps[half].from, search(steps[half:]), search(steps[:half]))
}
