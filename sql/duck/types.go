package duck

import (
	"fmt"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/row"
)

// storedType is the DuckDB type of a stored column (row.ArrowType): what a scan gives. ok is false for what has no values.
func storedType(t row.Type) (sql string, ok bool) {
	switch dt := row.ArrowType(t).(type) {
	case *arrow.Decimal128Type:
		return decimalType(int(dt.Precision), int(dt.Scale)), true
	case *arrow.TimestampType:
		if dt.TimeZone != "" {
			return "TIMESTAMPTZ", true
		}
		return "TIMESTAMP", true
	default:
		sql, ok = arrowTypes[dt.ID()]
		return sql, ok && row.KindOf(t.OID) != row.KindNull
	}
}

// arrowTypes are DuckDB's names of the Arrow types without parameters.
var arrowTypes = map[arrow.Type]string{
	arrow.BOOL: "BOOLEAN", arrow.INT16: "SMALLINT", arrow.INT32: "INTEGER", arrow.INT64: "BIGINT", arrow.FLOAT32: "FLOAT", arrow.FLOAT64: "DOUBLE",
	arrow.STRING: "VARCHAR", arrow.BINARY: "BLOB", arrow.FIXED_SIZE_BINARY: "UUID",
	arrow.DATE32: "DATE", arrow.TIME64: "TIME", arrow.INTERVAL_MONTH_DAY_NANO: "INTERVAL",
}

// maxDigits is the precision of DuckDB's widest DECIMAL.
const maxDigits = 38

// narrowDigits is the precision of a DECIMAL in 64 bits. DuckDB keeps the sums and products of such values in 64 bits too.
const narrowDigits = 18

// decimalOf is the precision and scale of a numeric that is stored as a DECIMAL.
func decimalOf(t row.Type) (precision, scale int, ok bool) {
	p, s, ok := t.PrecisionScale()
	return int(p), int(s), ok && p <= maxDigits && s >= 0 && s <= p
}

func decimalType(precision, scale int) string { return fmt.Sprintf("DECIMAL(%d,%d)", precision, scale) }
