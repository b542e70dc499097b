// Package rowpattern compiles the PATTERN of MATCH_RECOGNIZE into the steps of a backtracking matcher (plan.PatternStep).
//
// The package deliberately knows no column and no condition: sql/bind binds DEFINE and MEASURES, and the executors run the steps.
package rowpattern
