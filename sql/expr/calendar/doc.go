// Package calendar takes days and microseconds since 1970 apart into the fields of the proleptic Gregorian calendar and of ISO 8601 weeks.
//
// The package deliberately knows no time zone, no infinity and no SQL value: its callers pass finite local times.
package calendar
