package worker

import _ "github.com/duckdb/duckdb-go-bindings/lib/linux-arm64" // links DuckDB's static libraries
