package expr

import (
	"math"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr/calendar"
	"github.com/miracledb/miracledb/views/catalog"
)

const (
	microsPerSecond = calendar.MicrosPerSecond
	microsPerHour   = calendar.MicrosPerHour
	microsPerDay    = calendar.MicrosPerDay
)

var (
	minusInfinity = row.NewTimestamp(math.MinInt64)
	plusInfinity  = row.NewTimestamp(math.MaxInt64)
)

// dateAsTimestamp is a date's midnight; other values are themselves.
func dateAsTimestamp(v row.Value) row.Value {
	if v.Kind() != row.KindDate {
		return v
	}
	switch v.IsInf() {
	case 1:
		return plusInfinity
	case -1:
		return minusInfinity
	}
	if day := v.Int(); day > math.MaxInt64/microsPerDay-1 { // Such a date is later than any timestamp, which is all that a comparison needs.
		return row.NewTimestamp(row.EndTimestamp)
	}
	return row.NewTimestamp(v.Int() * microsPerDay)
}

// IsUTC reports whether a zone is UTC under one of its usual names. A nil zone is UTC.
func IsUTC(zone *time.Location) bool {
	return slices.Contains([]string{"UTC", "Etc/UTC", "GMT", "Etc/GMT"}, zone.String())
}

func (c *Ctx) location() *time.Location {
	if c == nil || c.Location == nil {
		return time.UTC
	}
	return c.Location
}

// localToZoned reads a timestamp as local time in the session's zone.
func localToZoned(ctx *Ctx, v row.Value) (row.Value, error) {
	return instantOf(v, row.ZoneOf(ctx.location()))
}

// instantOf reads a timestamp without zone as local time in a zone.
func instantOf(local row.Value, zone row.Zone) (row.Value, error) {
	return shifted(local, -int64(zone.OffsetOfLocal(local.Int())), microsPerSecond)
}

// localOf is the local time in a zone at an instant.
func localOf(instant row.Value, zone row.Zone) (row.Value, error) {
	return shifted(instant, int64(zone.OffsetAt(instant.Int())), microsPerSecond)
}

// zonedToLocal is localOf for a step of a computation: the result may be a little out of range.
func zonedToLocal(v row.Value, loc *time.Location) row.Value {
	return row.NewTimestamp(row.UTCToLocal(v.Int(), loc))
}

// format returns the session's settings for reading and writing values as text.
func (c *Ctx) format() row.Format {
	if c == nil {
		return row.Format{}
	}
	f := row.Format{Location: c.Location, Dates: c.Dates, Style: c.Style, Released: c.released()}
	if !c.Now.IsZero() {
		f.Now = c.Now.UnixMicro()
	}
	return f
}

// released reports whether c evaluates a definition from before catalog.TextSemantics, which keeps the results of its release.
func (c *Ctx) released() bool { return c.Predates(catalog.TextSemantics) }
