// Package settings holds the run-time settings of a session: their definitions, valid values and current values.
//
//	parameter.go  Parameter: PostgreSQL 15's pg_settings (postgres.txt) and our own
//	describe.go   what each of PostgreSQL's settings does here
//	value.go      texts to values, with units and ranges, and back
//	check.go      the settings whose values need more than a type
//	session.go    Session: one session's values through transactions, savepoints and RESET
//
// Most settings of PostgreSQL change nothing here, such as those of its planner. They are still validated, stored and shown, because
// programs set them when they connect, and read them back. Those that PostgreSQL reads at its start only keep their defaults. A value
// that would change results, and is not obeyed, is refused.
//
// The package does not know what a setting does: its users look it up.
package settings
