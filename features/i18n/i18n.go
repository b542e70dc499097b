package i18n

import "github.com/miracledb/miracledb/sql/expr"

func init() {
	expr.Register(expr.Feature{Name: "i18n", FirstOID: 15100, Collations: collationNames, Locale: canonicalLocale, MapCase: mapCase, Functions: []expr.Definition{
		{Signature: "format_number(numeric,text) text", Scalar: formatNumber},
		{Signature: "format_percent(numeric,text) text", Scalar: formatPercent},
		{Signature: "format_currency(numeric,text,text) text", Scalar: formatCurrency},
		{Signature: "parse_number(text,text) numeric", Scalar: parseNumber},
		{Signature: "format_date(date,text) text", Scalar: formatDate},
		{Signature: "format_date(date,text,text) text", Scalar: formatDate},
		{Signature: "format_date(timestamp,text) text", Scalar: formatDate},
		{Signature: "format_date(timestamp,text,text) text", Scalar: formatDate},
		{Signature: "format_date(timestamptz,text) text", Volatility: expr.Stable, Scalar: formatZoned},
		{Signature: "format_date(timestamptz,text,text) text", Volatility: expr.Stable, Scalar: formatZoned},
		{Signature: "unaccent(text) text", Scalar: unaccent},
		{Signature: "collation_key(text,text) bytea", Scalar: collationKey},
		{Signature: "collated_min(text,text) text", Aggregate: func() expr.Accumulator { return &extreme{sign: -1} }},
		{Signature: "collated_max(text,text) text", Aggregate: func() expr.Accumulator { return &extreme{sign: 1} }},
		{Signature: "unaccent(text,text) text", Scalar: unaccent},
		{Signature: "format_number(float8,text) text", ExactFirst: true, Scalar: ofFloat(64, formatNumber)},
		{Signature: "format_number(float4,text) text", ExactFirst: true, Scalar: ofFloat(32, formatNumber)},
		{Signature: "format_percent(float8,text) text", ExactFirst: true, Scalar: ofFloat(64, formatPercent)},
		{Signature: "format_percent(float4,text) text", ExactFirst: true, Scalar: ofFloat(32, formatPercent)},
		{Signature: "format_currency(float8,text,text) text", ExactFirst: true, Scalar: ofFloat(64, formatCurrency)},
		{Signature: "format_currency(float4,text,text) text", ExactFirst: true, Scalar: ofFloat(32, formatCurrency)},
	}})
}
