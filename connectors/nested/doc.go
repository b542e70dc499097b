// Package nested maps SQL types to the types that Avro, Parquet and Iceberg share: primitives, decimals, lists and structs.
//
// Of is the one mapping. A format names each Kind in its own language, and uses Type.WithTexts for what it lacks. A Text has PostgreSQL's text
// form, which holds every value.
//
// Some values of a SQL type do not fit its Type, such as NaN in a decimal. Type.Lacks finds them, so that no format rounds or drops a value
// in silence. Each format decides what becomes of them.
//
// The package deliberately knows no encoding, no field ids and no earlier versions of a schema.
package nested
