package write

import (
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/catalog"
)

// encryptedChecks returns the check that keeps encrypted values out of the columns that a relation's definition compares, if it has any.
func encryptedChecks(rel *catalog.Relation) []ingest.Check {
	if expr.ForDefinition(rel).Predates(catalog.ExactSemantics) {
		return nil
	}
	columns := bind.ComparedBytes(rel)
	if len(columns) == 0 {
		return nil
	}
	return []ingest.Check{{Holds: func(r row.Row) (bool, error) { return true, RefuseEncrypted(rel, columns, r) }}}
}

// RefuseEncrypted fails if a row has an encrypted value in one of some columns, which are from bind.ComparedBytes. Errors: 42804.
func RefuseEncrypted(rel *catalog.Relation, columns []int, r row.Row) error {
	for _, i := range columns {
		if i < len(r) && !r[i].IsNull() && expr.IsEncrypted(r[i]) {
			return errs.SQL(codes.DatatypeMismatch, "column %q of relation %q cannot hold an encrypted value", rel.Columns[i].Name, rel.Name).
				WithDetail("A key, a constraint, a policy or an index compares the column, and the bytes of an encrypted value are random.").
				WithHint("To compare the bytes themselves, use encode(value, 'hex') or md5(value) there.")
		}
	}
	return nil
}
