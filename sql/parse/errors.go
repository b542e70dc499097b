package parse

import (
	"errors"
	"strings"

	"github.com/miracledb/miracledb/internal/errs"
)

// FirstWords names a statement by its first words: CREATE FUNCTION, LISTEN.
func (s *Statement) FirstWords() string {
	var out []string
	for _, w := range strings.Fields(s.Text()) {
		w = strings.ToUpper(strings.TrimRight(w, ";"))
		switch w {
		case "OR", "REPLACE", "TEMP", "TEMPORARY", "UNLOGGED", "GLOBAL", "LOCAL":
			continue
		}
		if strings.Trim(w, "ABCDEFGHIJKLMNOPQRSTUVWXYZ") != "" {
			break
		}
		out = append(out, w)
		if len(out) == 2 || !twoWords[out[0]] {
			break
		}
	}
	return strings.Join(out, " ")
}

// twoWords are the words that name a statement only with the next one.
var twoWords = map[string]bool{"CREATE": true, "ALTER": true, "DROP": true, "SET": true, "IMPORT": true, "SECURITY": true, "REASSIGN": true}

// At returns err with the position of a tree's location, unless it has a position already.
func (s *Statement) At(location int32, err error) error {
	var e *errs.Error
	if !errors.As(err, &e) || e.Position != 0 {
		return err
	}
	placed := *e // the error may be shared
	return placed.At(s.Position(location))
}
