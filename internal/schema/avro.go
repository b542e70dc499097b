package schema

import (
	"github.com/hamba/avro/v2"

	"github.com/miracledb/miracledb/internal/errs"
)

// parseAvro reads s.Text as an Avro schema. A text that hamba/avro refuses gets a second attempt without the valid constructs that the
// library does not support, except under the rules of earlier releases.
func (s *Schema) parseAvro() error {
	value, compact, err := generic(s.Text)
	if err != nil {
		return err
	}
	s.Text, s.readable, s.json = compact, compact, value
	if err = s.readAvro(); err != nil && !s.released {
		err = s.readAvroLeniently()
	}
	if err != nil {
		return err
	}
	if s.identity, err = avroIdentity(s); err != nil {
		return err
	}
	s.normal = s.identity
	s.normalText, err = sorted(plainTypes(value))
	return err
}

func (s *Schema) readAvro() (err error) {
	cache := &avro.SchemaCache{}
	if err := importAvro(cache, s.Imports, map[*Schema]bool{}); err != nil {
		return err
	}
	if s.Avro, err = avro.ParseWithCache(s.readable, "", cache); err != nil {
		return errs.New(errs.Invalid, "invalid Avro schema: %w", err)
	}
	if s.released {
		return releasedNames.check(s.Avro)
	}
	return currentNames.check(s.Avro)
}

// importAvro adds the named types of the imports to cache. An import's own imports come first, because it refers to their types.
func importAvro(cache *avro.SchemaCache, imports []Import, done map[*Schema]bool) error {
	for _, im := range imports {
		if im.Schema.Type != Avro {
			return errs.New(errs.Invalid, "reference %q is not an Avro schema", im.Name)
		}
		if done[im.Schema] {
			continue
		}
		done[im.Schema] = true
		if err := importAvro(cache, im.Schema.Imports, done); err != nil {
			return err
		}
		if _, err := avro.ParseWithCache(im.Schema.readable, "", cache); err != nil {
			return errs.New(errs.Invalid, "reference %q: %w", im.Name, err)
		}
	}
	return nil
}

// plainTypes returns a copy of a schema's JSON in which each type of the form {"type": "int"} is shortened to "int".
func plainTypes(v any) any {
	switch x := v.(type) {
	case map[string]any:
		if name, ok := x["type"].(string); ok && len(x) == 1 {
			return name
		}
		out := make(map[string]any, len(x))
		for k, e := range x {
			switch k {
			case "type", "items", "values", "fields":
				e = plainTypes(e)
			}
			out[k] = e
		}
		return out
	case []any:
		out := make([]any, len(x))
		for i, e := range x {
			out[i] = plainTypes(e)
		}
		return out
	}
	return v
}
