package expr

import (
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
)

// An encrypted integer is a bytea that begins with EncryptedPrefix and has at least MinEncrypted bytes.
const (
	EncryptedPrefix = "MHE\x01"
	MinEncrypted    = 14_000
)

// encrypts is set once a feature has registered a function over encrypted integers.
var encrypts bool

// HasEncryption reports whether the program has functions over encrypted integers.
func HasEncryption() bool { return encrypts }

// ErrEncrypted is the error of an operation that would treat an encrypted integer as plain bytes.
func ErrEncrypted(operation string) error {
	return errs.SQL(codes.DatatypeMismatch, "cannot %s an encrypted value", operation).
		WithDetail("Its bytes are random, so the result would say nothing about the number.").
		WithHint("Compare with he_lt or he_eq, and decrypt the result on the client. To compare the bytes themselves, use encode(value, 'hex').")
}

// IsEncrypted reports whether a bytea is an encrypted integer.
func IsEncrypted(v row.Value) bool {
	s := v.Str()
	return len(s) >= MinEncrypted && strings.HasPrefix(s, EncryptedPrefix)
}

// NotEncrypted returns its argument, and fails if that is an encrypted integer. The binder puts it around stored bytes that are compared.
var NotEncrypted = internal("not_encrypted(bytea) bytea", 0, func(v row.Value) (row.Value, error) {
	if IsEncrypted(v) {
		return row.Null, ErrEncrypted("compare, sort or group by")
	}
	return v, nil
})

// Unguarded returns an expression without its calls of NotEncrypted. It has the same value wherever the expression does not fail.
func Unguarded(e Expr) Expr {
	return Rewrite(e, func(e Expr) Expr {
		if call, ok := e.(*Call); ok && call.Func == NotEncrypted {
			return call.Args[0]
		}
		return e
	})
}
