// Package charset has the names and numbers of PostgreSQL's character sets, and converts text between UTF-8 and some of them.
//
// The package deliberately knows no session and no client encoding: text inside the server is always UTF-8.
package charset
