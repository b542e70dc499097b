// Package substrait replaces github.com/substrait-io/substrait with one that defines no functions. iceberg-go parses all definitions when a
// process starts, and needs them only to filter the rows of a scan, which MiracleDB does not do.
package substrait

import "embed"

//go:embed extensions/*
var extensions embed.FS

// GetSubstraitExtensionsFS returns the definitions.
func GetSubstraitExtensionsFS() embed.FS { return extensions }
