package schema

import (
	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/miracledb/miracledb/internal/errs"
)

// jsonURL is the base of the schema's own identifiers when it has no $id.
const jsonURL = "schema:///"

func (s *Schema) parseJSON() (err error) {
	var compact string
	if s.json, compact, err = generic(s.Text); err != nil {
		return err
	}
	s.Text, s.identity = compact, compact
	c := jsonschema.NewCompiler()
	c.DefaultDraft(jsonschema.Draft7)
	c.UseRegexpEngine(anyPattern)
	imports := &jsonImports{released: s.released, byName: map[string]*jsonImport{}}
	base := baseOf(s.json, jsonURL)
	if err := imports.add(s.Imports, base); err != nil {
		return err
	}
	c.UseLoader(imports)
	err = c.AddResource(jsonURL, s.json)
	if err == nil {
		_, err = c.Compile(jsonURL)
	}
	if err != nil {
		return errs.New(errs.Invalid, "invalid JSON schema: %w", err)
	}
	// The rules of earlier releases apply only to the validation above. The bundle for comparisons resolves references by the current
	// rules.
	imports.released = false
	s.bundled = imports.bundle(s.json, base)
	s.normal, err = sorted(s.json)
	s.normalText = s.normal
	return err
}

// pattern stands in for a regular expression of a schema. Those are in ECMAScript's syntax, which Go's regexp may refuse. No data is
// validated here, so a pattern is never compiled.
type pattern string

func (p pattern) String() string          { return string(p) }
func (p pattern) MatchString(string) bool { return true }

func anyPattern(text string) (jsonschema.Regexp, error) { return pattern(text), nil }
