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
	to, from := c.schema.Columns[index].Type, row.T(row.TimestampTZ)
	isUnroundedTimestamp := (to.OID == row.Timestamp || to.OID == row.TimestampTZ) && to.TypMod() < 0
	isExact := to.OID == row.Date || isUnroundedTimestamp
	if c.Relation.Mapping < catalog.WatermarkSemantics { // Earlier releases stored a timestamp in a column of any type.
		c.nowDefaults = append(c.nowDefaults, nowDefault{index, func(ms int64) row.Value { return recordTimeAs(to, ms) }})
		return nil
	}
	if c.Relation.Columns[index].Default == "LOCALTIMESTAMP" {
		from = row.T(row.Timestamp)
	}
	cast, err := expr.Compile(&expr.Cast{Arg: &expr.Column{Typ: from}, To: to, Context: expr.Assignment})
	if err != nil {
		return err
	}
	utc := expr.InZone(time.UTC)
	c.volatileDefaults = append(c.volatileDefaults, index) // A record is rejected if it needs a default that the column cannot hold.
	c.nowDefaults = append(c.nowDefaults, nowDefault{index, func(ms int64) row.Value {
		if ms > maxTimestamp || ms < -maxTimestamp {
			return missingValue
		}
		if isExact {
			return recordTimeAs(to, ms)
		}
		v, err := cast(utc, row.Row{recordTimeAs(from, ms)})
		if err != nil {
			return missingValue
		}
		return v
	}})
	return nil
}

// recordTimeAs returns a record's timestamp as a date for that type, and otherwise as a timestamp.
func recordTimeAs(t row.Type, ms int64) row.Value {
	if t.OID == row.Date {
		day := ms / 86_400_000
		if ms%86_400_000 < 0 {
			day--
		}
		return row.NewDate(day)
	}
	return row.NewTimestamp(ms * 1000)
}
