package plan

import (
	"math"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/views/catalog"
)

// maxYears bounds windows, watermarks and retentions, so that they fit a time.Duration.
const maxYears = 250

// Duration is the length of an interval as EXTRACT(epoch) counts it: a year has 365.25 days, a month 30, a day 24 hours. ok is
// false beyond maxYears.
func Duration(interval row.Value) (d time.Duration, ok bool) {
	months, days, micros := interval.Interval()
	hours := int64(months/12)*8766 + (int64(months%12)*30+int64(days))*24
	if math.Abs(float64(hours))+math.Abs(float64(micros))/3.6e9 > maxYears*8766 {
		return 0, false
	}
	return time.Duration(hours)*time.Hour + time.Duration(micros)*time.Microsecond, true
}

func durationOption(text string) (time.Duration, bool) {
	v, err := row.ParseText(row.T(row.Interval), text)
	if err != nil {
		return 0, false
	}
	return Duration(v)
}

// Watermark is how far a stream's watermark stays behind its newest event time; ok is false when it has none.
func Watermark(r *catalog.Relation) (delay time.Duration, ok bool) {
	delay, ok = durationOption(r.Options["watermark"])
	return delay, ok && delay >= 0 && r.EventTime() >= 0
}

// putInForce checks the options about time that a statement gives, and notes them in the relation's Timing. An empty value is
// an option that is reset.
func putInForce(r *catalog.Relation, given map[string]string) error {
	invalid := func(name, least string) error {
		return errs.SQL(codes.InvalidParameterValue, "invalid value for parameter %q: %q", name, given[name]).
			WithHint("Give an interval from %s to %d years.", least, maxYears)
	}
	if text := given["watermark"]; text != "" {
		if d, ok := durationOption(text); !ok || d < 0 {
			return invalid("watermark", "0")
		}
	}
	if text, ok := given["retention"]; ok {
		if r.Retention, _ = durationOption(text); text != "" && r.Retention < time.Millisecond {
			return invalid("retention", "1 millisecond")
		}
	}
	if text, ok := given["emit"]; ok {
		r.Final = text == "on_window_close"
	}
	return nil
}
