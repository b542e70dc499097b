package row

import (
	_ "embed"
	"slices"
	"strconv"
	"strings"
)

// abbreviationText is PostgreSQL 15's view pg_timezone_abbrevs: a name, its seconds east of Greenwich, t for a summer time, and the
// zone whose history it follows, if its meaning has changed.
//
//go:embed zoneabbreviations.txt
var abbreviationText string

// ZoneAbbreviation is one of PostgreSQL's Default abbreviations of time zones.
type ZoneAbbreviation struct {
	Name    string // in lower case
	East    int    // seconds east of Greenwich, today
	Summer  bool
	history string
}

// ZoneAbbreviations are all abbreviations by name.
var ZoneAbbreviations = func() []ZoneAbbreviation {
	var out []ZoneAbbreviation
	for line := range strings.Lines(abbreviationText) {
		f := strings.Fields(line)
		east, err := strconv.Atoi(f[1])
		if err != nil {
			panic("row: zoneabbreviations.txt: " + line)
		}
		a := ZoneAbbreviation{Name: f[0], East: east, Summer: slices.Contains(f[2:], "t")}
		if last := f[len(f)-1]; strings.Contains(last, "/") {
			a.history = last
		}
		out = append(out, a)
	}
	return out
}()

var zoneAbbreviations = func() map[string]ZoneAbbreviation {
	m := make(map[string]ZoneAbbreviation, len(ZoneAbbreviations))
	for _, a := range ZoneAbbreviations {
		m[a.Name] = a
	}
	return m
}()

// AbbreviatedZone returns today's seconds east of Greenwich of a time zone's abbreviation in lower case.
func AbbreviatedZone(lower string) (east int, ok bool) {
	a, ok := zoneAbbreviations[lower]
	return a.East, ok
}

// zone is what the abbreviation means at all times.
func (a ZoneAbbreviation) zone() Zone {
	if a.history != "" {
		if loc, ok := LoadZone(a.history); ok {
			return Zone{loc: loc, abbreviation: a.Name}
		}
	}
	return FixedZone(a.East)
}
