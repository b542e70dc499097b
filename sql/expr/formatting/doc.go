// Package formatting writes and reads dates, times and numbers by the templates of to_char, to_timestamp, to_date and to_number (PostgreSQL 9.8).
//
// template.go divides a template into its patterns. FormatTime and ParseTime handle dates and times, and ToCharNumber and ToNumber handle numbers.
//
// The package deliberately knows no session and no arithmetic. sql/expr passes the session's time zone, checks the range of a date that was
// read, and computes the digits of a numeric or an integer (DigitsFunc).
package formatting
