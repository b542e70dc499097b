package worker

import _ "github.com/duckdb/duckdb-go-bindings/lib/linux-amd64" // links DuckDB's static libraries
