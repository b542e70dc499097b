package row

import (
	"encoding/binary"
	"fmt"
	"path"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
)

// Zone is a time zone as the text of a timestamp or AT TIME ZONE names it. The zero Zone is UTC.
type Zone struct {
	loc  *time.Location
	east int // without loc
	// abbreviation restricts loc to the offsets that had this name: MSK is never Moscow's summer time.
	abbreviation string
}

// FixedZone is the zone that is always so many seconds east of Greenwich.
func FixedZone(east int) Zone { return Zone{east: east} }

// ZoneOf is the zone of a location; nil is UTC.
func ZoneOf(loc *time.Location) Zone { return Zone{loc: loc} }

// FindZone finds an abbreviation, or else what LoadZone does. Error: 22023.
func FindZone(name string) (Zone, error) {
	if a, ok := zoneAbbreviations[strings.ToLower(name)]; ok {
		return a.zone(), nil
	}
	if loc, ok := LoadZone(name); ok {
		return Zone{loc: loc}, nil
	}
	return Zone{}, errs.SQL(codes.InvalidParameterValue, "time zone \"%s\" not recognized", name)
}

// OffsetAt is the offset in seconds east at an instant.
func (z Zone) OffsetAt(micros int64) int {
	if z.loc == nil {
		return z.east
	}
	if east, ok := z.meaning(micros); ok {
		return east
	}
	return ZoneOffset(micros, z.loc)
}

// meaning is the abbreviation's offset at an instant, if the tz database uses the abbreviation at all.
func (z Zone) meaning(micros int64) (east int, ok bool) {
	if z.abbreviation == "" {
		return 0, false
	}
	// The last meaning up to then holds, or else the first one. The tz database lists changes up to 2037 and then repeats a rule.
	const lastListed = 1<<31 - 1
	seconds, _ := floorDiv(micros, microsPerSecond)
	at := time.Unix(min(seconds, lastListed), 0).In(z.loc)
	// The first pass walks back through the zone's periods, and the second forward.
	for _, later := range [2]bool{false, true} {
		for t := at; t.Unix() <= lastListed; {
			if name, east := t.Zone(); equalFold(name, z.abbreviation) {
				return east, true
			}
			start, end := t.ZoneBounds()
			if later && end.IsZero() || !later && start.IsZero() {
				break
			}
			t = end
			if !later {
				t = start.Add(-time.Second)
			}
		}
	}
	return 0, false
}

// Whole is the zone with all of its offsets, where an abbreviation named only some.
func (z Zone) Whole() Zone { return Zone{loc: z.loc, east: z.east} }

// OffsetOfLocal is the offset in seconds east with which a local time is read.
func (z Zone) OffsetOfLocal(local int64) int {
	if z.loc == nil {
		return z.east
	}
	instant := LocalToUTC(local, z.loc)
	if east, ok := z.meaning(instant); ok {
		return east
	}
	return int((local - instant) / microsPerSecond)
}

// constant reports whether the zone has had one offset only.
func (z Zone) constant() bool {
	if z.loc == nil {
		return true
	}
	start, end := time.Unix(0, 0).In(z.loc).ZoneBounds()
	return start.IsZero() && end.IsZero()
}

// loadedZones holds the zones of the tz database by their names in lower case: functions ask for one in each row.
var loadedZones sync.Map

// LoadZone finds a zone of the tz database, in any case, or reads a POSIX specification, whose offsets count west of Greenwich.
func LoadZone(name string) (*time.Location, bool) {
	lower := strings.ToLower(name)
	if loc, ok := loadedZones.Load(lower); ok {
		return loc.(*time.Location), true
	}
	if name == "" || len(name) > 255 || strings.HasPrefix(lower, "local") {
		return nil, false
	}
	if path.Clean(lower) == lower && isLetter(name[0]) {
		for _, spelling := range zoneSpellings(name) {
			if loc, err := time.LoadLocation(spelling); err == nil {
				loadedZones.Store(strings.Clone(lower), loc)
				return loc, true
			}
		}
	}
	return posixZone(strings.Clone(name))
}

// irregularZones corrects the names of the tz database that are neither in title case nor in upper case.
var irregularZones = strings.NewReplacer("_Of_", "_of_", "_Es_", "_es_", "-Au-", "-au-", "Mcm", "McM", "Dumontdur", "DumontDUr", "Us/", "US/",
	"Denor", "DeNor", "Easteri", "EasterI", "Bajan", "BajaN", "Bajas", "BajaS", "Comodr", "ComodR", "Gb-", "GB-", "Knox_In", "Knox_IN")

func zoneSpellings(name string) []string {
	b := []byte(strings.ToLower(name))
	for i, c := range b {
		if isLetter(c) && (i == 0 || !isLetter(b[i-1])) {
			b[i] = c &^ 0x20
		}
	}
	title := irregularZones.Replace(string(b))
	folder, file := path.Split(title)
	return []string{strings.Clone(name), title, folder + strings.ToUpper(file)}
}

// posixPart reads a zone's name from a POSIX specification, and the offset hours[:minutes[:seconds]] after it, if there is one.
func posixPart(s string) (name string, west int, hasOffset bool, rest string) {
	end := strings.IndexAny(s+",", "0123456789,+-")
	name, rest = s[:end], s[end:]
	if strings.HasPrefix(s, "<") {
		name, rest, _ = strings.Cut(s[1:], ">")
	}
	digits := rest
	if rest != "" && (rest[0] == '+' || rest[0] == '-') {
		digits = rest[1:]
	}
	for i, most := range [3]int{167, 59, 60} {
		after := strings.TrimLeft(digits, "0123456789")
		n, err := strconv.Atoi(digits[:len(digits)-len(after)])
		if err != nil || n > most {
			return name, 0, false, rest
		}
		west += n * [3]int{3600, 60, 1}[i]
		digits = after
		if i == 2 || !strings.HasPrefix(after, ":") {
			break
		}
		digits = after[1:]
	}
	if rest[0] == '-' {
		west = -west
	}
	return name, west, true, digits
}

// posixZone reads a zone such as UTC+3, <+0530>-05:30 or CET-1CEST,M3.5.0,M10.5.0/3.
func posixZone(spec string) (*time.Location, bool) {
	name, west, ok, rest := posixPart(strings.ToUpper(spec))
	if !ok {
		return nil, false
	}
	offset := func(west int) string {
		sign := "+"
		if west < 0 {
			sign, west = "-", -west
		}
		return fmt.Sprintf("%s%d:%02d:%02d", sign, west/3600, west/60%60, west%60)
	}
	rule := ""
	if rest != "" {
		summer, summerWest, ok, dates := posixPart(rest)
		if !ok {
			summerWest = west - 3600
		}
		if summer == "" || dates != "" && dates[0] != ',' {
			return nil, false
		}
		rule = "<" + name + ">" + offset(west) + "<" + summer + ">" + offset(summerWest) + dates
	}
	// Go takes a rule only as the last line of a zone file (RFC 8536). This one has no transitions and one type.
	data := append([]byte("TZif"), make([]byte, 32)...)
	for _, n := range []int{1, len(name) + 1, -west} {
		data = binary.BigEndian.AppendUint32(data, uint32(n))
	}
	loc, err := time.LoadLocationFromTZData(spec, append(data, "\x00\x00"+name+"\x00\n"+rule+"\n"...))
	if err != nil || rule != "" && (Zone{loc: loc}).constant() { // Go ignores a rule that it cannot read
		return nil, false
	}
	return loc, true
}
