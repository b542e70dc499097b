// Package tidy holds the repository's rules as tests: the layers of ARCHITECTURE.md, package comments, forbidden
// imports and names, and the size of files and functions. It has no code of its own.
package tidy
