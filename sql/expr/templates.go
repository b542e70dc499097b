package expr

import (
	"fmt"
	"math"
	"strings"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr/formatting"
)

// templates holds the functions that format and read by a template (PostgreSQL 9.8).
var templates = []def{
	{"to_char(timestamp,text) text", stable, toCharTimestamp},
	{"to_char(timestamptz,text) text", stable, toCharZoned},
	{"to_char(interval,text) text", stable, toCharTimestamp},
	{"to_char(numeric,text) text", stable, formatting.ToCharNumber(numericDigits)},
	{"to_char(int4,text) text", stable, formatting.ToCharNumber(integerDigits(32))},
	{"to_char(int8,text) text", stable, formatting.ToCharNumber(integerDigits(64))},
	{"to_char(float4,text) text", stable, formatting.ToCharNumber(formatting.FloatDigits(6))},
	{"to_char(float8,text) text", stable, formatting.ToCharNumber(formatting.FloatDigits(15))},
	{"to_date(text,text) date", stable, toDate},
	{"to_timestamp(text,text) timestamptz", stable, toTimestamp},
	{"to_number(text,text) numeric", stable, formatting.ToNumber(unshift)},
}

func toCharTimestamp(_ *Ctx, args []row.Value) (row.Value, error) {
	return formatting.FormatTime(args[1].Str(), args[0], nil)
}

func toCharZoned(ctx *Ctx, args []row.Value) (row.Value, error) {
	return formatting.FormatTime(args[1].Str(), args[0], ctx.location())
}

func toDate(a, b row.Value) (row.Value, error) {
	t, err := formatting.ParseTime(a.Str(), b.Str())
	if err != nil {
		return row.Null, err
	}
	return date(t.Day)
}

func toTimestamp(ctx *Ctx, args []row.Value) (row.Value, error) {
	t, err := formatting.ParseTime(args[0].Str(), args[1].Str())
	if err != nil {
		return row.Null, err
	}
	if t.Day < firstDate-1 || t.Day >= row.EndTimestamp/microsPerDay {
		return row.Null, errTimestampRange
	}
	zone := row.ZoneOf(ctx.location())
	if t.Zoned {
		zone = row.FixedZone(t.East)
	}
	v, err := instantOf(row.NewTimestamp(t.Day*microsPerDay+t.Micros), zone)
	if err != nil || t.Precision == 0 {
		return v, err
	}
	return row.ApplyTypmod(row.Type{OID: row.TimestampTZ, Mod: int32(t.Precision) + 1}, v, true)
}

func numericDigits(t *formatting.NumberTemplate, v row.Value) (_ string, err error) {
	switch {
	case t.Roman:
		n, err := numericToInt(v, 32)
		return formatting.Roman(float64(n.Int())), err
	case t.Exponent && !finite(v):
		return t.NoExponent(), nil
	case t.Exponent:
		n, scale := bigOf(v)
		digits, exponent := len(strings.TrimPrefix(n.String(), "-")), 0
		if n.Sign() != 0 {
			exponent = digits - 1 - int(scale)
		}
		mantissa, err := fromBig(bigDivide(n, tenTo(int32(digits-1)), int32(t.After)), int32(t.After))
		return fmt.Sprintf("%se%+03d", mantissa.AppendNumeric(nil), exponent), err
	case t.Shifts:
		factor, _ := fromBig(tenTo(int32(t.Shift)), 0)
		if v, err = numericMul(v, factor); err != nil {
			return "", err
		}
	}
	return string(row.RoundNumeric(v, int32(min(t.After, maxResultScale))).AppendNumeric(nil)), nil
}

func integerDigits(width int) formatting.DigitsFunc {
	return func(t *formatting.NumberTemplate, v row.Value) (string, error) {
		if t.Exponent && width == 32 {
			return formatting.FloatDigits(15)(t, row.NewFloat(float64(v.Int())))
		}
		if t.Shifts && !t.Roman { // The product is computed only to fail if it overflows the integer type.
			factor, err := floatToInt(math.Pow10(t.Shift), width)
			if err == nil {
				_, err = intMul(width)(v, factor)
			}
			if err != nil {
				return "", err
			}
		}
		return numericDigits(t, row.NumericFromInt(v.Int()))
	}
}

func unshift(v row.Value, digits int) (row.Value, error) {
	factor, err := numericPowerInt(row.NewNumeric(10, 0), -int64(digits))
	if err != nil {
		return row.Null, err
	}
	return numericMul(v, factor)
}
