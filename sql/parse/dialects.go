package parse

import (
	"errors"
	"strings"
	"unicode/utf8"

	"github.com/miracledb/miracledb/internal/errs"
)

const streamHint = "A stream is a table that only grows: CREATE TABLE name (...) WITH (append_only). It reads the topic of its name, or that of the option topic."

// dialectHints has the hints for the words that other streaming databases take after CREATE.
var dialectHints = map[string]string{
	"stream": streamHint,
	"source": streamHint + " CREATE SUBSCRIPTION follows a PostgreSQL database.",
	"sink":   "A publication writes changes to a topic: CREATE PUBLICATION name FOR TABLE ... WITH (topic = '...').",
}

const emitHint = "To follow a query, subscribe to it at /v1/subscribe?snapshot=true&query=..., or create a materialized view of it and run COPY (SELECT * FROM changes('name')) TO STDOUT. " +
	"A view WITH (emit = 'on_window_close') has only final results."

// withDialectHint adds a hint to a syntax error that the syntax of another streaming database has caused, such as CREATE STREAM or EMIT.
func withDialectHint(sql string, err error) error {
	e, ok := errors.AsType[*errs.Error](err)
	if !ok || e.Position == 0 {
		return err
	}
	z := scanner{s: sql}
	var before token
	chars, counted := 0, 0 // The first counted bytes of sql are chars characters, the unit of e.Position.
	for t := z.next(); t.kind != end && chars < e.Position; before, t = t, z.next() {
		chars += utf8.RuneCountInString(sql[counted:t.start])
		counted = t.start
		if chars+1 != e.Position {
			continue
		}
		// After a relation, the grammar takes EMIT for an alias and fails at the next word.
		if wordIs(sql, t, "emit") || wordIs(sql, before, "emit") && t.kind == word {
			return e.WithHint("%s", emitHint)
		}
		if !wordIs(sql, before, "create") && !wordIs(sql, before, "replace") {
			continue
		}
		if hint := dialectHints[strings.ToLower(sql[t.start:t.end])]; hint != "" {
			return e.WithHint("%s", hint)
		}
	}
	return err
}
