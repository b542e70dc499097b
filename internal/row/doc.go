// Package row holds what a row is: PostgreSQL's types, values, schemas, and every form that a value takes on its way
// through the system: text and binary (the PostgreSQL wire), JSON (a record's value), Arrow (deltas and segments), an
// order-preserving key (the heap) and a compact row (the heap).
//
// Each type has one [Descriptor] with its names, its codecs and what executors may assume of it. Its text form and meaning are PostgreSQL's.
// A value's [Kind] says how it is held, and so how it is stored and compared.
//
// The package deliberately knows no expression, no relation and no catalog.
//
// # A type has one descriptor
//
// row.Descriptor holds its names, codecs and samples, and the traits that executors and connectors ask for instead of listing types. A
// value's Kind decides how it is stored and compared. The row format has no kind left, so a new type is KindExtended: bytes that sort as
// its values do. It needs a descriptor's file, a family of functions in sql/expr and that family's line in families.go; inet is the model.
// -rewrite regenerates its rows of pg_proc and pg_operator.
//
// # A record's type has its fields
//
// Names, types and collations are interned in row.Type (shape.go), so every codec, comparison and JSON function finds them, and a circuit
// reads a record back from its text. Only where records of different types share a column does each value name its own. A whole row of an
// outer join's nullable side is NULL when a witness column is (sql/bind/wholerow.go).
package row
