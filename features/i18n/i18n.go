package i18n

import "github.com/miracledb/miracledb/sql/expr"

func init() {
	expr.Register(expr.Feature{Name: "i18n", FirstOID: 15100, Collations: collationNames, MapCase: mapCase, Functions: []expr.Definition{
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
	}})
}
