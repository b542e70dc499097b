// Package textedit replaces names, literals and other parts of a SQL text, and keeps its comments and layout. Locations are the byte offsets
// that the parser reports.
//
// The package deliberately does not know what a name refers to: sql/bind decides the edits, as when a rename changes the stored query of a view.
package textedit
