package row

// calendarFields are the numbers in the text of a date or time.
type calendarFields struct {
	hasDate, hasTime, hasZone bool
	y, m, d                   int
	micros                    int64 // since midnight
	east                      int   // seconds
}

// fast reads YYYY-MM-DD[(T| )HH:MM:SS[.ffffff]][Z|±HH[:MM]], the form that programs send; false: not of this form.
func (p *calendarFields) fast(s string) bool {
	if len(s) < 10 || s[4] != '-' || s[7] != '-' {
		return false
	}
	y, ok1 := digits2(s)
	y2, ok2 := digits2(s[2:])
	m, ok3 := digits2(s[5:])
	d, ok4 := digits2(s[8:])
	if !ok1 || !ok2 || !ok3 || !ok4 {
		return false
	}
	p.hasDate, p.y, p.m, p.d = true, y*100+y2, m, d
	if p.y == 0 {
		return false
	}
	if len(s) == 10 {
		return true
	}
	if len(s) < 19 || s[10] != ' ' && s[10] != 'T' || s[13] != ':' || s[16] != ':' {
		return false
	}
	h, ok1 := digits2(s[11:])
	mi, ok2 := digits2(s[14:])
	sec, ok3 := digits2(s[17:])
	if !ok1 || !ok2 || !ok3 || h > 23 || mi > 59 || sec > 59 {
		return false
	}
	p.hasTime, p.micros = true, int64(h*3600+mi*60+sec)*microsPerSecond
	i := 19
	if i < len(s) && s[i] == '.' {
		unit := int64(100000)
		for i++; i < len(s) && isDigit(s[i]); i++ {
			if unit == 0 {
				return false // The general parser rounds further digits.
			}
			p.micros += int64(s[i]-'0') * unit
			unit /= 10
		}
	}
	if i == len(s) {
		return true
	}
	p.hasZone = true
	if s[i] == 'Z' && i+1 == len(s) {
		return true
	}
	if s[i] != '+' && s[i] != '-' || len(s) < i+3 {
		return false
	}
	zh, ok := digits2(s[i+1:])
	if !ok || zh > 15 {
		return false
	}
	zm := 0
	switch {
	case len(s) == i+3:
	case len(s) == i+6 && s[i+3] == ':':
		if zm, ok = digits2(s[i+4:]); !ok || zm > 59 {
			return false
		}
	default:
		return false
	}
	p.east = zh*3600 + zm*60
	if s[i] == '-' {
		p.east = -p.east
	}
	return true
}

func digits2(s string) (int, bool) {
	a, b := s[0]-'0', s[1]-'0'
	return int(a)*10 + int(b), a <= 9 && b <= 9
}

var dateTimeNames = map[OID]string{Date: "date", Time: "time", TimeTZ: "time with time zone", Timestamp: "timestamp",
	TimestampTZ: "timestamp with time zone"}
