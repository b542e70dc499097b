// Package tabular reads tables from files as people save them: CSV and its relatives, JSON, JSON Lines, Parquet and Excel.
//
// Open recognises the format, the encoding and the separator, accounts for every line, and looks at every value before it decides how a
// column is read. A type that the caller gives is never overridden. What can be read in two ways (03/04/2024, 1.234, a code page, a line that
// may be a total) is refused with the value, its line and the option that settles it.
//
//	open.go           options, formats, and the table that a file holds
//	encoding.go       bytes to text
//	scan.go           text to records
//	separator.go      which separator a text has
//	header.go         where the table begins in a text or a sheet
//	lines.go          which of the lines below are rows
//	totals.go         recognises totals
//	names.go          names of columns, and their match with an existing table
//	infer.go          the types of columns
//	ways.go           chooses among the ways to read numbers and dates
//	readers.go        cells to PostgreSQL's text form
//	numbers.go        spellings of numbers
//	dates.go          spellings of dates and times
//	json.go           JSON and JSON Lines
//	excel.go          workbooks; excelcells.go: their values
//	parquet.go        Parquet's schema and rows; parquetpages.go: its pages; parquetvalues.go: its types
package tabular
