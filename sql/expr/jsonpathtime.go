package expr

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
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

// typeOfTemplate returns the type that has the fields of a template, or 0 if no type has.
func typeOfTemplate(template string) (row.OID, error) {
	const dated, timed, zoned = 1, 2, 4
	parts, err := splitTemplate(template, dateWords, true)
	fields := 0
	for _, p := range parts {
		switch strings.TrimRight(p.word, "0123456789") {
		case "":
			if !p.quoted && !strings.Contains("-./,':; ", p.text) {
				return 0, badFormat("invalid datetime format separator: \"%s\"", p.text)
			}
		case "FX":
		case "TZ", "TZH", "TZM", "OF":
			fields |= zoned
		case "HH", "MI", "SS", "SSSS", "SSSSS", "MS", "US", "FF", "AM", "PM", "A.M.", "P.M.":
			fields |= timed
		default:
			fields |= dated
		}
	}
	return [...]row.OID{dated: row.Date, timed: row.Time, timed | zoned: row.TimeTZ, dated | timed: row.Timestamp, dated | timed | zoned: row.TimestampTZ}[fields], err
}

func readPathTime(text, template string) (t *pathTime, err error) {
	t = &pathTime{}
	if t.oid, err = typeOfTemplate(template); err != nil {
		return nil, err
	}
	r := timeReader{exact: true, standard: true}
	t.day, t.micros, err = r.parse(text, template)
	switch {
	case err != nil:
	case t.oid == 0:
		err = badFormat("datetime format has neither a date alone nor a time")
	case t.oid == row.Date:
		_, err = date(t.day)
	case t.day < firstDate || t.day >= row.EndTimestamp/microsPerDay:
		err = errTimestampRange
	}
	if err != nil {
		return nil, pathError{err}
	}
	if r.precision > 0 {
		unit := tenTo(int32(6 - r.precision)).Int64()
		t.micros = (t.micros + unit/2) / unit * unit
	}
	t.east = int64(r.zoneSign * (r.zoneHour*3600 + r.zoneMinute*60))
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
