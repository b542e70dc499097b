// Package question turns a question in English into one SELECT, or reports the words that it cannot explain.
//
//	schema.go      tables, columns and foreign keys from pg_catalog
//	names.go       the phrases that name them
//	route.go       chains of foreign keys between two tables
//	token.go       words, numbers and quoted texts
//	lexicon.go     the English words of the grammar, by class
//	dates.go       times, as half-open ranges
//	values.go      the lookup of phrases among stored texts
//	parser.go      what may begin at each word, and the parser's primitives
//	sentence.go    the grammar of a question: what is shown and grouped
//	order.go       the grammar of an order
//	noun.go        the grammar of a set of rows: "the 3 oldest customers from Bonn"
//	predicate.go   the grammar of one condition
//	operand.go     what a column is compared with
//	query.go       what a question means
//	resolve.go     the columns, joins and groups, which need the whole question
//	check.go       the readings that SQL would answer wrongly
//	sql.go         the SQL text
//
// # Invariants
//
// The parser tries every reading. A reading counts only if the grammar consumes all words, each in a place where its meaning is known:
// no word is skipped wherever it appears. Readings have a cost, which chooses among them, and a confidence, which falls with each guess.
// If the two cheapest cost the same and differ in their SQL, the question is ambiguous and has no answer.
//
// A condition belongs to the noun that it follows. Values are parameters, and identifiers come from the catalog, quoted by quote_ident.
// Conditions on the rows that refer to a table are subqueries, so no row counts twice.
//
// The package knows neither the engine's types nor sessions: it gets a function that runs a query.
package question
