// Package i18n formats and parses numbers, amounts of money and dates for a locale, and has PostgreSQL's ICU collations.
//
//	locale.go      the locales of Unicode CLDR, from locales.json.gz
//	tag.go         names of locales, and the options of a collation
//	number.go      numbers and amounts; a numeric keeps every digit
//	date.go        dates
//	collation.go   the SQL functions of collations
//	table.go       ICU's collation elements, from collations.zip
//	sortkey.go     the Unicode Collation Algorithm over them
//	unaccent.go    unaccent, from unaccent.rules
//	released.go    the results of earlier releases, for replays
//	generate/      the programs that write the three data files
//
// # Versions
//
// The data is embedded, and no library of the machine is used, so that an order cannot change under a stored index or view. New data changes
// results: the release that brings it must rebuild what is stored (expr.Corrected) and keep the old results for replays.
//
// The package deliberately has one calendar, the Gregorian one, and translates no text.
package i18n
