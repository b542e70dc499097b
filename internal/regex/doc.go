// Package regex matches regular expressions by PostgreSQL's rules (section 9.7.3 of its manual), with the character classes of
// LC_CTYPE C.UTF-8.
//
// Go's regexp cannot express those rules. Its word boundaries know only ASCII, it assigns groups by the order of alternatives, and a
// match cannot be cancelled. Here a match is found in two steps, as the manual describes it. First the whole match is the leftmost
// one, and the longest or shortest there. Then it is divided among the parts of the pattern from left to right, each by its own preference.
//
//	parse.go, escape.go, bracket.go  the three syntaxes, as a tree that carries the preferences
//	class.go                         sets of characters
//	program.go                       a tree as a nondeterministic automaton, forwards or backwards
//	automaton.go                     its deterministic states, built when a text reaches them, in bounded memory
//	match.go                         the two steps
//	released.go                      the rules of earlier releases, for replays
//
// Whether a text matches is decided in time linear in its length. Back references and look-around are refused with 0A000.
//
// The package deliberately knows no SQL function and no collation.
package regex
