// Package tabular reads tables from files as people save them: CSV and its relatives, JSON, JSON Lines, Parquet and
// Excel. It also writes Parquet.
//
// Open detects the format, the encoding and the separator, accounts for every line, and examines every value before it
// decides how to read a column. It never overrides a type that the caller has specified. Ambiguous input (03/04/2024,
// 1.234, an undeclared code page, a line that may be a total) is refused, with an error that names the value, its line
// and the option that resolves the ambiguity.
//
// A "way" is one of the competing readings of a value: a decimal point or a decimal comma for a number, and the order
// of year, month and day for a date.
//
//	open.go           options, format detection, and the table that a file holds
//	encoding.go       decodes bytes to text
//	scan.go           splits text into records
//	separator.go      detects the separator of a text
//	header.go         finds where the table begins in a text or a sheet
//	lines.go          decides which records below the header are rows
//	totals.go         recognises lines that are totals
//	names.go          names the columns, and matches them with an existing table
//	infer.go          infers the types of columns
//	ways.go           chooses among the ways to read numbers and dates
//	readers.go        converts cells to PostgreSQL's text form
//	numbers.go        parses numbers
//	dates.go          parses dates and times
//	json.go           reads JSON and JSON Lines
//	excel.go          reads workbooks; excelcells.go converts their values
//	parquet.go        reads Parquet's schema and rows; parquetpages.go its pages; parquetvalues.go its types
//	durations.go      finds the Parquet columns that Arrow has written as durations
//	export.go         writes rows as Parquet; shred.go has the schema and splits nested values
package tabular
