package he

import (
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
)

func init() {
	expr.Register(expr.Feature{Name: "he", FirstOID: 15300, Functions: []expr.Definition{
		{Signature: "he_add(bytea,bytea) bytea", Encrypted: true, Scalar: add},
		{Signature: "he_sum(bytea) bytea", Encrypted: true, Aggregate: func() expr.Accumulator { return &sum{} }},
		{Signature: "he_lt(bytea,bytea) bytea", Encrypted: true, Scalar: compare(lessKind, "he_lt")},
		{Signature: "he_eq(bytea,bytea) bytea", Encrypted: true, Scalar: compare(equalKind, "he_eq")},
		{Signature: "he_key(bytea) text", Encrypted: true, Scalar: func(_ *expr.Ctx, args []row.Value) (row.Value, error) {
			c, err := parse(args[0].Str())
			return row.NewText(c.key.String()), err
		}},
	}})
}
