package expr

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr/formatting"
)

// pathTime is a result of the jsonpath method datetime(): a date, a time or a timestamp, with or without a time zone.
type pathTime struct {
	oid row.OID
	// day and micros are the local date and time of day. east is the zone's offset in seconds.
	day, micros, east int64
}

func (t *pathTime) dated() bool { return t.oid != row.Time && t.oid != row.TimeTZ }
func (t *pathTime) zoned() bool { return t.oid == row.TimeTZ || t.oid == row.TimestampTZ }

// isoTemplates are tried in turn by datetime() without a template.
var isoTemplates = func() []string {
	templates := []string{"YYYY-MM-DD"}
	for _, day := range []string{`YYYY-MM-DD"T"`, "YYYY-MM-DD ", ""} {
		for _, end := range []string{"", "TZH:TZM", "TZH", ".US", ".USTZH:TZM", ".USTZH"} {
			templates = append(templates, day+"HH24:MI:SS"+end)
		}
	}
	return templates
}()

// emitDatetime is the method datetime(). args holds its template, if it has one.
func emitDatetime(item pathItem, args []string, emit pathSink) error {
	if item.kind() != "string" {
		return pathErrorf(invalidDatetimeItem, "jsonpath item method .datetime() can only be applied to a string")
	}
	text, templates := jsonUnquote(item.json), args
	if len(args) == 0 {
		templates = isoTemplates
	}
	for _, template := range templates {
		if t, err := readPathTime(text, template); err == nil {
			return emit(pathItem{json: jsonQuote(t.String()), time: t})
		} else if len(args) > 0 {
			return err
		}
	}
	return pathErrorf(invalidDatetimeItem, "datetime format is not recognized: \"%s\"", text)
}

func readPathTime(text, template string) (t *pathTime, err error) {
	t = &pathTime{}
	if t.oid, err = formatting.TypeOf(template); err != nil {
		return nil, err
	}
	r, err := formatting.ParseStandardTime(text, template)
	t.day, t.micros = r.Day, r.Micros
	switch {
	case err != nil:
	case t.oid == 0:
		err = errs.SQL(codes.InvalidDatetimeFormat, "datetime format has neither a date alone nor a time")
	case t.oid == row.Date:
		_, err = date(t.day)
	case t.day < firstDate || t.day >= row.EndTimestamp/microsPerDay:
		err = errTimestampRange
	}
	if err != nil {
		return nil, pathError{err}
	}
	if r.Precision > 0 {
		unit := tenTo(int32(6 - r.Precision)).Int64()
		t.micros = (t.micros + unit/2) / unit * unit
	}
	t.east = int64(r.East)
	return t, nil
}

// String is the value as JSON writes it, in the time zone that it was given in.
func (t *pathTime) String() string {
	text := row.NewTime(t.micros).Text(row.T(row.Time))
	if t.oid == row.Date {
		return row.NewDate(t.day).Text(row.T(row.Date))
	} else if t.dated() {
		text = isoTime(row.NewTimestamp(t.day*microsPerDay+t.micros).Text(row.T(row.Timestamp)), false)
	}
	if !t.zoned() {
		return text
	}
	sign, minutes, clock := '+', t.east/60, strings.TrimSuffix(text, " BC")
	if minutes < 0 {
		sign, minutes = '-', -minutes
	}
	return fmt.Sprintf("%s%c%02d:%02d%s", clock, sign, minutes/60, minutes%60, text[len(clock):])
}

// compareTimes orders two values that both have a date, or that both lack a date.
func (r *pathRun) compareTimes(a, b *pathTime) (int, error) {
	if a.zoned() && !b.zoned() {
		order, err := r.compareTimes(b, a)
		return -order, err
	}
	east, days := a.east, a.day-b.day
	if a.zoned() != b.zoned() && !r.zoned {
		return 0, errs.SQL(codes.FeatureNotSupported, "cannot convert value from %s to %s without time zone usage", row.T(a.oid), row.T(b.oid)).
			WithHint("Use *_tz() function for time zone support.")
	}
	if days < -2 || days > 2 { // no offset changes the order, and the microseconds of a date can overflow
		return cmp.Compare(days, 0), nil
	}
	if a.zoned() != b.zoned() {
		local := a.day*microsPerDay + a.micros
		if !a.dated() {
			local = r.releasedToday(r.ctx.today().Int()) + a.micros
		}
		instant, err := localToZoned(r.ctx, row.NewTimestamp(local))
		if err != nil {
			return 0, err
		}
		east = (local - instant.Int()) / microsPerSecond
	}
	order := cmp.Compare(days*microsPerDay+a.micros-east*microsPerSecond, b.micros-b.east*microsPerSecond)
	if order == 0 && !a.dated() {
		order = cmp.Compare(b.east, east)
	}
	return order, nil
}
