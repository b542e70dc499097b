package i18n

import (
	"fmt"
	"strings"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
)

// formatDate writes a date in a style. A timestamp with time zone has the day that it is in the session's zone.
func formatDate(ctx *expr.Ctx, args []row.Value) (row.Value, error) {
	l, err := localeNamed(args[1].Str())
	if err != nil {
		return row.Null, err
	}
	style := "medium"
	if len(args) > 2 {
		style = strings.ToLower(args[2].Str())
	}
	pattern, ok := l.Dates[style]
	if !ok {
		return row.Null, errs.SQL(codes.InvalidParameterValue, "invalid date style %q", args[2].Str()).WithHint("Give short, medium, long or full.")
	}
	v := args[0]
	switch v.IsInf() {
	case 1:
		return row.NewText("infinity"), nil
	case -1:
		return row.NewText("-infinity"), nil
	}
	day := v.Int()
	if v.Kind() != row.KindDate {
		const micros = 24 * int64(time.Hour/time.Microsecond)
		day = (v.Int() - (v.Int()%micros+micros)%micros) / micros
	}
	return row.NewText(l.date(pattern, day)), nil
}

// formatZoned is formatDate of a timestamp with time zone.
func formatZoned(ctx *expr.Ctx, args []row.Value) (row.Value, error) {
	if args[0].IsInf() == 0 && ctx != nil && ctx.Location != nil {
		args = append([]row.Value{row.NewTimestamp(row.UTCToLocal(args[0].Int(), ctx.Location))}, args[1:]...)
	}
	return formatDate(ctx, args)
}

// date fills the pattern for a day since 1970.
func (l *locale) date(p datePattern, day int64) string {
	y, m, d := row.CivilFromDate(day)
	number := func(n, width int) string {
		var out strings.Builder
		for _, c := range []byte(fmt.Sprintf("%0*d", width, n)) {
			l.digit(&out, c)
		}
		return out.String()
	}
	era := ""
	if y <= 0 {
		y, era = 1-y, " BC"
	}
	pairs := []string{"{d}", number(d, 1), "{dd}", number(d, 2), "{M}", number(m, 1), "{MM}", number(m, 2), "{y}", number(y, 1), "{yy}", number(y%100, 2)}
	if p.Months != nil {
		pairs = append(pairs, "{N}", p.Months[m-1])
	}
	if p.Days != nil {
		pairs = append(pairs, "{E}", p.Days[((day+4)%7+7)%7]) // 1 January 1970 was a Thursday
	}
	return strings.NewReplacer(pairs...).Replace(p.Text) + era
}
