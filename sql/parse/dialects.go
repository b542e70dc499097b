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

// withDialectHint adds a hint to the syntax error of such a statement.
func withDialectHint(sql string, err error) error {
	e, ok := errors.AsType[*errs.Error](err)
	if !ok || e.Position == 0 {
		return err
	}
	z := scanner{s: sql}
	var before token
	for t, chars, counted := z.next(), 0, 0; t.kind != end && chars < e.Position; before, t = t, z.next() {
		chars += utf8.RuneCountInString(sql[counted:t.start])
		counted = t.start
		if chars+1 != e.Position || !wordIs(sql, before, "create") && !wordIs(sql, before, "replace") {
			continue
		}
		if hint := dialectHints[strings.ToLower(sql[t.start:t.end])]; hint != "" {
			return e.WithHint("%s", hint)
		}
	}
	return err
}
