// Package row holds what a row is: PostgreSQL's types, values, schemas, and every form that a value takes on its way
// through the system: text and binary (the PostgreSQL wire), JSON (a record's value), Arrow (deltas and segments), an
// order-preserving key (the heap) and a compact row (the heap).
//
// Each type has one [Descriptor] with its names, its codecs and what executors may assume of it. Its text form and meaning are PostgreSQL's.
// A value's [Kind] says how it is held, and so how it is stored and compared.
//
// The package deliberately knows no expression, no relation and no catalog.
package row
