package plan

import (
	"math"
	"time"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/views/catalog"
)

// MaxYears bounds windows, watermarks and retentions, so that they fit a time.Duration.
const MaxYears = 250

// Duration is the length of an interval as EXTRACT(epoch) counts it: a year has 365.25 days, a month 30, a day 24 hours. ok is
// false beyond MaxYears.
func Duration(interval row.Value) (d time.Duration, ok bool) {
	months, days, micros := interval.Interval()
	hours := int64(months/12)*8766 + (int64(months%12)*30+int64(days))*24
	if math.Abs(float64(hours))+math.Abs(float64(micros))/3.6e9 > MaxYears*8766 {
		return 0, false
	}
	return time.Duration(hours)*time.Hour + time.Duration(micros)*time.Microsecond, true
}

// ParseDuration is Duration of an interval in text form.
func ParseDuration(text string) (time.Duration, bool) {
	v, err := row.ParseText(row.T(row.Interval), text)
	if err != nil {
		return 0, false
	}
	return Duration(v)
}

// TimeOption is the value of a relation's option that is an interval, or preset when it is not set.
func TimeOption(r *catalog.Relation, name string, preset time.Duration) time.Duration {
	if d, ok := ParseDuration(r.Options[name]); ok {
		return d
	}
	return preset
}

// Watermark is how far a stream's watermark stays behind its newest event time; ok is false when it has none.
func Watermark(r *catalog.Relation) (delay time.Duration, ok bool) {
	delay, ok = ParseDuration(r.Options["watermark"])
	return delay, ok && delay >= 0 && r.EventTime() >= 0
}
