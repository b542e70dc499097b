package row

import (
	"encoding/binary"
	"fmt"
	"math"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
)

func init() {
	precision := &modifier{precisionModifier, precisionName, applyPrecision}
	dateTime := func(write func(f Format, dst []byte, v Value) []byte) textCodec {
		return textCodec{
			func(f Format, t Type, s string) (Value, error) { return f.parseDateTime(t.OID, s) },
			func(f Format, dst []byte, _ Type, v Value) []byte { return write(f, dst, v) },
		}
	}

	register(Descriptor{OID: Date, Kind: KindDate, JSON: JSONString, Traits: native,
		text:   dateTime(func(_ Format, dst []byte, v Value) []byte { return appendDate(dst, v.n) }),
		binary: binaryCodec{receiveDate, sendDate}, arrow: arrowAs(arrow.FixedWidthTypes.Date32),
		Samples: []string{"-infinity", "4713-01-01 BC", "1969-12-31", "2000-02-29", "5874897-12-31", "infinity"}})

	register(Descriptor{OID: Time, Kind: KindTime, sqlName: "time without time zone", JSON: JSONString, Traits: native, modifier: precision,
		text:   dateTime(func(_ Format, dst []byte, v Value) []byte { return appendClock(dst, v.n) }),
		binary: binaryCodec{receiveTime, sendTime}, arrow: arrowAs(arrow.FixedWidthTypes.Time64us),
		Samples: []string{"00:00:00", "12:34:56.000789", "24:00:00"}})

	register(Descriptor{OID: TimeTZ, Kind: KindTimeTZ, sqlName: "time with time zone", JSON: JSONString, Traits: Portable, modifier: precision,
		text:   dateTime(func(_ Format, dst []byte, v Value) []byte { return appendZone(appendClock(dst, v.n), -int(v.a)) }),
		binary: binaryCodec{receiveTimeTZ, sendTimeTZ}, arrow: arrowText,
		Samples: []string{"00:00:00+15:59", "12:00:00+02", "10:00:00+00", "24:00:00-15:59"}})

	register(Descriptor{OID: Timestamp, Kind: KindTimestamp, sqlName: "timestamp without time zone", JSON: JSONTimestamp, Traits: native, modifier: precision,
		text:   dateTime(func(_ Format, dst []byte, v Value) []byte { return appendTimestamp(dst, v.n, false, nil) }),
		binary: binaryCodec{receiveTimestamp, sendTimestamp}, arrow: arrowAs(&arrow.TimestampType{Unit: arrow.Microsecond}),
		Samples: []string{"-infinity", "4713-01-01 00:00:00 BC", "1969-12-31 23:59:59.999999", "294246-12-31 00:00:00", "infinity"}})

	register(Descriptor{OID: TimestampTZ, Kind: KindTimestamp, sqlName: "timestamp with time zone", JSON: JSONTimestamp, Traits: native, modifier: precision,
		text:   dateTime(func(f Format, dst []byte, v Value) []byte { return appendTimestamp(dst, v.n, true, f.Location) }),
		binary: binaryCodec{receiveTimestamp, sendTimestamp}, arrow: arrowAs(&arrow.TimestampType{Unit: arrow.Microsecond, TimeZone: "UTC"}),
		Samples: []string{"-infinity", "0001-01-01 00:00:00+00 BC", "2000-01-01 00:00:00.5+00", "infinity"}})

	register(Descriptor{OID: Interval, Kind: KindInterval, JSON: JSONString, Traits: Analytical | Portable,
		text: textCodec{
			Format.parseInterval,
			func(f Format, dst []byte, _ Type, v Value) []byte { return f.Style.Interval.append(dst, v) }},
		binary: rawBinary(KindInterval), arrow: arrowAs(arrow.FixedWidthTypes.MonthDayNanoInterval),
		modifier: &modifier{intervalModifier, intervalTypeString, func(t Type, v Value, _ bool) (Value, error) { return applyInterval(t, v), nil }},
		Samples:  []string{"-178000000 years", "-00:00:00.000001", "00:00:00", "1 mon", "31 days", "1 year 2 mons -3 days +04:05:06.7"}})
}

// precisionName writes the precision behind the first word of the type's name.
func precisionName(t Type) string {
	name := Describe(t.OID).sqlName
	word := len("time")
	if KindOf(t.OID) == KindTimestamp {
		word = len("timestamp")
	}
	return fmt.Sprintf("%s(%d)%s", name[:word], t.TypMod(), name[word:])
}

func receiveDate(_ Type, b []byte) (Value, error) {
	n := int32(binary.BigEndian.Uint32(b))
	if n == math.MaxInt32 || n == math.MinInt32 {
		return NewDate(int64(n)), nil
	}
	days := int64(n) + postgresEpoch
	if days < minDate || days > maxDate {
		return Null, errs.SQL(codes.DatetimeFieldOverflow, "date out of range")
	}
	return NewDate(days), nil
}

func sendDate(dst []byte, _ Type, v Value) []byte {
	if v.IsInf() == 0 {
		v.n -= postgresEpoch
	}
	return binary.BigEndian.AppendUint32(dst, uint32(v.n))
}

func receiveTime(_ Type, b []byte) (Value, error) {
	n := int64(binary.BigEndian.Uint64(b))
	if n < 0 || n > microsPerDay {
		return Null, errs.SQL(codes.DatetimeFieldOverflow, "time out of range")
	}
	return NewTime(n), nil
}

func sendTime(dst []byte, _ Type, v Value) []byte {
	return binary.BigEndian.AppendUint64(dst, uint64(v.n))
}

func receiveTimeTZ(t Type, b []byte) (Value, error) {
	v, err := receiveTime(t, b)
	if err != nil {
		return Null, err
	}
	west := int32(binary.BigEndian.Uint32(b[8:]))
	if west <= -16*3600 || west >= 16*3600 {
		return Null, errs.SQL(codes.InvalidTimeZoneDisplacementValue, "time zone displacement out of range")
	}
	return NewTimeTZ(v.n, west), nil
}

func sendTimeTZ(dst []byte, t Type, v Value) []byte {
	return binary.BigEndian.AppendUint32(sendTime(dst, t, v), uint32(v.a))
}

// wireEpoch is 2000-01-01, from which the binary format counts.
const wireEpoch = postgresEpoch * microsPerDay

func receiveTimestamp(_ Type, b []byte) (Value, error) {
	n := int64(binary.BigEndian.Uint64(b))
	if n == math.MaxInt64 || n == math.MinInt64 {
		return NewTimestamp(n), nil
	}
	if n > maxTimestamp-wireEpoch || n < minTimestamp-wireEpoch {
		return Null, errs.SQL(codes.DatetimeFieldOverflow, "timestamp out of range")
	}
	return NewTimestamp(n + wireEpoch), nil
}

func sendTimestamp(dst []byte, _ Type, v Value) []byte {
	if v.IsInf() == 0 {
		v.n -= wireEpoch
	}
	return binary.BigEndian.AppendUint64(dst, uint64(v.n))
}
