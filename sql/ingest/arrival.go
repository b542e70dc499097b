package ingest

import (
	"time"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/views/catalog"
)

// A produced record may lack a column whose default is now(). Replaying the log must give the same row again, so the clock cannot supply
// the value. Such a column gets the record's own timestamp instead, in UTC.

func isNow(def string) bool {
	switch def {
	case "now()", "CURRENT_TIMESTAMP", "current_timestamp", "transaction_timestamp()", "LOCALTIMESTAMP", "statement_timestamp()":
		return true
	}
	return false
}

// nowDefault is a column whose default is now().
type nowDefault struct {
	index int
	// at returns the default for a timestamp in Unix milliseconds.
	at func(ms int64) row.Value
}

// addNowDefault compiles the default of a column, for which isNow is true.
func (c *Codec) addNowDefault(index int) error {
	to := c.schema.Columns[index].Type
	if c.Relation.Mapping < catalog.WatermarkSemantics { // Earlier releases stored a timestamp in a column of any type.
		c.nowDefaults = append(c.nowDefaults, nowDefault{index, func(ms int64) row.Value { return recordTimeAs(to, ms) }})
		return nil
	}
	convert, err := compileRecordTime(c.Relation.Columns[index].Default, to, c.session.Location)
	if err != nil {
		return err
	}
	c.volatileDefaults = append(c.volatileDefaults, index) // A record is rejected if it needs a default that the column cannot hold.
	c.nowDefaults = append(c.nowDefaults, nowDefault{index, func(ms int64) row.Value {
		if ms < minTimestamp || ms > maxTimestamp {
			return missingValue
		}
		return convert(ms)
	}})
	return nil
}

// compileRecordTime returns a function that converts a record's timestamp as an assignment converts the given default to a type. The
// function returns missingValue if the type cannot hold the result.
func compileRecordTime(defaultSQL string, to row.Type, zone *time.Location) (func(ms int64) row.Value, error) {
	if !expr.IsUTC(zone) {
		return compileLocalRecordTime(defaultSQL, to, zone)
	}
	isUnroundedTimestamp := (to.OID == row.Timestamp || to.OID == row.TimestampTZ) && to.TypMod() < 0
	if to.OID == row.Date || isUnroundedTimestamp {
		return func(ms int64) row.Value { return recordTimeAs(to, ms) }, nil
	}
	from := row.T(row.TimestampTZ)
	if defaultSQL == "LOCALTIMESTAMP" {
		from = row.T(row.Timestamp)
	}
	cast, err := expr.Compile(&expr.Cast{Arg: &expr.Column{Typ: from}, To: to, Context: expr.Assignment})
	if err != nil {
		return nil, err
	}
	utc := expr.InZone(time.UTC)
	return func(ms int64) row.Value {
		v, err := cast(utc, row.Row{recordTimeAs(from, ms)})
		if err != nil {
			return missingValue
		}
		return v
	}, nil
}

// compileLocalRecordTime is compileRecordTime for a session in another zone than UTC.
func compileLocalRecordTime(defaultSQL string, to row.Type, zone *time.Location) (func(ms int64) row.Value, error) {
	var now expr.Expr = &expr.Column{Typ: row.T(row.TimestampTZ)}
	if defaultSQL == "LOCALTIMESTAMP" {
		now = &expr.Cast{Arg: now, To: row.T(row.Timestamp), Context: expr.Assignment}
	}
	cast, err := expr.Compile(&expr.Cast{Arg: now, To: to, Context: expr.Assignment})
	local := expr.InZone(zone)
	return func(ms int64) row.Value {
		v, err := cast(local, row.Row{row.NewTimestamp(ms * 1000)})
		if err != nil {
			return missingValue
		}
		return v
	}, err
}

// recordTimeAs returns a record's timestamp as a date for that type, and otherwise as a timestamp.
func recordTimeAs(t row.Type, ms int64) row.Value {
	const msPerDay = 86_400_000
	if t.OID == row.Date {
		day := ms / msPerDay
		if ms%msPerDay < 0 {
			day--
		}
		return row.NewDate(day)
	}
	return row.NewTimestamp(ms * 1000)
}
