package expr

import (
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
)

// sampleDays stand in for today where there is no clock. They are in both seasons, and two of them lie after every announced change of a
// zone's rules. Their hours differ too, so that the text 'now' is refused.
var sampleDays = [...]time.Time{
	time.Date(2026, time.January, 15, 0, 0, 0, 0, time.UTC),
	time.Date(2026, time.March, 1, 0, 0, 0, 0, time.UTC), // Morocco changes its offset for Ramadan.
	time.Date(2026, time.July, 15, 12, 0, 0, 0, time.UTC),
	time.Date(2100, time.January, 15, 0, 0, 0, 0, time.UTC),
	time.Date(2100, time.July, 15, 12, 0, 0, 0, time.UTC),
}

// withPresentOffset wraps a conversion to timetz, which gives a time of day the offset that a zone has today. A view has no clock, and
// neither has a function in a publication. There the conversion fails unless its result is the same on any day.
func withPresentOffset[Input any](convert func(*Ctx, Input) (row.Value, error)) func(*Ctx, Input) (row.Value, error) {
	return func(ctx *Ctx, input Input) (result row.Value, err error) {
		if ctx == nil || !ctx.Now.IsZero() || !ctx.checksOffsets {
			return convert(ctx, input)
		}
		for i, day := range sampleDays {
			v, err := convert(ctx.Settings().At(day), input)
			if err != nil {
				return row.Null, err
			}
			if i > 0 && row.Compare(v, result) != 0 {
				return row.Null, errs.SQL(codes.FeatureNotSupported, "this time with time zone depends on today's date, which a view does not know").
					WithHint("Convert a timestamp instead, or give a fixed offset, as in AT TIME ZONE interval '9 hours'.")
			}
			result = v
		}
		return result, nil
	}
}
