package settings

import (
	"errors"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
)

// Parse validates a new value of the setting, and returns it in its stored form: a number in the setting's unit, and a word in its
// canonical spelling. Errors: 22023, 0A000.
func (p *Parameter) Parse(text string) (string, error) {
	value, err := text, error(nil)
	switch p.Type {
	case "bool":
		on, ok := Bool(text)
		if !ok {
			return "", errs.SQL(codes.InvalidParameterValue, "parameter %q requires a Boolean value", p.Name)
		}
		value = "off"
		if on {
			value = "on"
		}
	case "integer", "real":
		value, err = p.number(text)
	case "enum":
		value, err = p.word(text)
	}
	if err == nil && p.check != nil {
		value, err = p.check(value)
		if e, ok := errors.AsType[*errs.Error](err); ok && e.State == codes.FeatureNotSupported {
			return "", errs.SQL(e.State, "value %q of parameter %q is not supported", text, p.Name).WithDetail("%s", e.Message)
		} else if err != nil {
			return "", p.invalid(text).WithDetail("%s", err.Error())
		}
	}
	return value, err
}

func (p *Parameter) invalid(text string) *errs.Error {
	return errs.SQL(codes.InvalidParameterValue, "invalid value for parameter %q: %q", p.Name, text)
}

// Bool reads a Boolean by PostgreSQL's rules, which accept any unambiguous prefix of true, false, yes, no, on and off.
func Bool(text string) (on, ok bool) {
	s := strings.ToLower(text)
	switch {
	case s == "":
		return false, false
	case s == "1", s == "on", strings.HasPrefix("true", s), strings.HasPrefix("yes", s):
		return true, true
	case s == "0", len(s) > 1 && strings.HasPrefix("off", s), strings.HasPrefix("false", s), strings.HasPrefix("no", s):
		return false, true
	}
	return false, false
}

// word finds an enum's value. Enums that have on and off take the other words for them too.
func (p *Parameter) word(text string) (string, error) {
	s := strings.ToLower(text)
	if slices.Contains(p.Values, s) {
		return s, nil
	}
	if slices.Contains(p.Values, "on") && slices.Contains([]string{"true", "yes", "1", "false", "no", "0"}, s) {
		if on, _ := Bool(s); on {
			return "on", nil
		}
		return "off", nil
	}
	if s == "debug" && slices.Contains(p.Values, "debug2") {
		return "debug2", nil
	}
	return "", p.invalid(text).WithHint("Available values: %s.", strings.Join(p.Values, ", "))
}

// unit is a unit that a value may have, in bytes or in microseconds.
type unit struct {
	name string
	size float64
}

var (
	memoryUnits = []unit{{"TB", 1 << 40}, {"GB", 1 << 30}, {"MB", 1 << 20}, {"kB", 1 << 10}, {"B", 1}}
	timeUnits   = []unit{{"d", 86400e6}, {"h", 3600e6}, {"min", 60e6}, {"s", 1e6}, {"ms", 1e3}, {"us", 1}}
)

// units gives the units that the setting takes and the size of its own.
func (p *Parameter) units() (list []unit, own float64) {
	switch p.Unit {
	case "":
		return nil, 1
	case "8kB":
		return memoryUnits, 8 << 10
	}
	for _, list := range [][]unit{memoryUnits, timeUnits} {
		for _, u := range list {
			if u.name == p.Unit {
				return list, u.size
			}
		}
	}
	panic("settings: " + p.Name + " has the unit " + p.Unit)
}

// number reads an integer or real with or without unit.
func (p *Parameter) number(text string) (string, error) {
	s := strings.TrimSpace(text)
	end := endOfNumber(s)
	x, err := strconv.ParseFloat(s[:end], 64)
	if n, ierr := strconv.ParseInt(s[:end], 0, 64); ierr == nil {
		x, err = float64(n), nil // hexadecimal and octal too
	}
	if err != nil || math.IsNaN(x) {
		return "", p.invalid(text)
	}
	list, own := p.units()
	if name := strings.TrimSpace(s[end:]); name != "" {
		i := slices.IndexFunc(list, func(u unit) bool { return u.name == name })
		if i < 0 {
			return "", p.invalid(text).WithHint("%s", validUnits(list))
		}
		x *= list[i].size / own
	}
	if p.Type == "integer" {
		if x = math.RoundToEven(x); math.Abs(x) > math.MaxInt32 {
			return "", p.invalid(text).WithHint("Value exceeds integer range.")
		}
	}
	if x < p.Min || x > p.Max {
		unit := ""
		if p.Unit != "" {
			unit = " " + p.Unit
		}
		return "", errs.SQL(codes.InvalidParameterValue, "%s%s is outside the valid range for parameter %q (%s .. %s)",
			general(x), unit, p.Name, p.bound(p.Min), p.bound(p.Max))
	}
	if p.Type == "integer" {
		return strconv.FormatInt(int64(x), 10), nil
	}
	return general(x), nil
}

// endOfNumber returns the length of the number at the start of s. Its unit may follow.
func endOfNumber(s string) int {
	isHex := strings.HasPrefix(strings.ToLower(strings.TrimLeft(s, "+-")), "0x")
	for i := range len(s) {
		switch c := s[i]; {
		case strings.IndexByte("+-.0123456789", c) >= 0:
		case i > 0 && strings.IndexByte("eExX", c) >= 0: // an exponent, or the x of 0x
		case isHex && strings.IndexByte("abcdefABCDEF", c) >= 0:
		default:
			return i
		}
	}
	return len(s)
}

// Range gives the least and the greatest value of a number.
func (p *Parameter) Range() (low, high string, ok bool) {
	return p.bound(p.Min), p.bound(p.Max), p.Type == "integer" || p.Type == "real"
}

func (p *Parameter) bound(x float64) string {
	if p.Type == "integer" {
		return strconv.FormatInt(int64(x), 10)
	}
	return general(x)
}

// general is C's %g.
func general(x float64) string { return strconv.FormatFloat(x, 'g', 6, 64) }

func validUnits(list []unit) string {
	if len(list) == 0 {
		return "This parameter has no unit."
	}
	names := make([]string, len(list))
	for i, u := range list {
		names[len(list)-1-i] = strconv.Quote(u.name)
	}
	last := len(names) - 1
	return "Valid units for this parameter are " + strings.Join(names[:last], ", ") + ", and " + names[last] + "."
}

// Show formats a stored value as SHOW does. A number gets the largest unit in which it is whole.
func (p *Parameter) Show(value string) string {
	if p.Unit == "" || p.Type != "integer" && p.Type != "real" {
		return value
	}
	x, err := strconv.ParseFloat(value, 64)
	if err != nil || x <= 0 {
		return value
	}
	list, own := p.units()
	for _, u := range list {
		if n := x * own / u.size; n == math.Trunc(n) {
			return strconv.FormatFloat(n, 'f', -1, 64) + u.name
		}
	}
	return value + p.Unit
}
