package schema

import (
	"maps"
	"regexp"
	"slices"

	"github.com/hamba/avro/v2"

	"github.com/miracledb/miracledb/internal/errs"
)

// Avro 1.12 allows a default of any branch of a union, "NaN" and "Infinity" as defaults of floats, and any text as an alias. hamba/avro refuses them.
// This file therefore gives the library a lenient copy of such a schema. The copy lacks the aliases that the library refuses, and has each
// field's default in a custom property, which the library ignores and defaultCheck validates.

// defaultProperty is that custom property. It wraps the default in a list, so that a default of null differs from a missing property.
const defaultProperty = "miracledb.default"

// maxDefaultSteps bounds defaultCheck, which tries each branch of a union and so can take exponential time in nested unions.
const maxDefaultSteps = 1_000_000

var avroName = regexp.MustCompile(`^[A-Za-z_]\w*(\.[A-Za-z_]\w*)*$`)

func (s *Schema) readAvroLeniently() (err error) {
	if s.readable, err = sorted(lenient(s.json, false)); err != nil {
		return err
	}
	if err := s.readAvro(); err != nil {
		return err
	}
	return new(defaultCheck).all(s.Avro)
}

// lenient returns the lenient copy of the JSON of a type. If field is set, v is a record's field or its list of fields instead.
func lenient(v any, field bool) any {
	switch x := v.(type) {
	case []any:
		out := make([]any, len(x))
		for i, e := range x {
			out[i] = lenient(e, field)
		}
		return out
	case map[string]any:
		out := maps.Clone(x)
		for _, k := range []string{"type", "items", "values", "fields"} {
			if e, has := x[k]; has {
				out[k] = lenient(e, k == "fields")
			}
		}
		if aliases, ok := x["aliases"].([]any); ok {
			out["aliases"] = slices.DeleteFunc(slices.Clone(aliases), func(a any) bool {
				name, isText := a.(string)
				if !isText {
					return false
				}
				isQualifiedField := field && slices.Contains([]byte(name), '.') // Only the name of a type has a namespace.
				return isQualifiedField || !avroName.MatchString(name)
			})
		}
		if value, has := x["default"]; has && field {
			out[defaultProperty] = []any{value}
			delete(out, "default")
		}
		return out
	}
	return v
}

type defaultCheck struct{ steps int }

// all checks the defaults of the records that a type defines.
func (c *defaultCheck) all(t avro.Schema) error {
	if t, ok := t.(*avro.RecordSchema); ok {
		for _, f := range t.Fields() {
			if value, _ := f.Prop(defaultProperty).([]any); len(value) == 1 && !c.fits(f.Type(), value[0]) {
				return errs.New(errs.Invalid, "invalid Avro schema: invalid default for field %s of %s", f.Name(), t.FullName())
			}
		}
	}
	for _, one := range avroChildren(t) {
		if err := c.all(one); err != nil {
			return err
		}
	}
	return nil
}

// fits reports whether JSON is a value of a type.
func (c *defaultCheck) fits(t avro.Schema, v any) bool {
	c.steps++
	if c.steps > maxDefaultSteps {
		return false
	}
	object, isObject := v.(map[string]any)
	switch t := t.(type) {
	case *avro.RefSchema:
		return c.fits(t.Schema(), v)
	case *avro.UnionSchema:
		return slices.ContainsFunc(t.Types(), func(branch avro.Schema) bool { return c.fits(branch, v) })
	case *avro.ArraySchema:
		items, ok := v.([]any)
		return ok && !slices.ContainsFunc(items, func(item any) bool { return !c.fits(t.Items(), item) })
	case *avro.MapSchema:
		return isObject && !slices.ContainsFunc(slices.Collect(maps.Values(object)), func(value any) bool { return !c.fits(t.Values(), value) })
	case *avro.RecordSchema:
		return isObject && !slices.ContainsFunc(t.Fields(), func(f *avro.Field) bool {
			value, given := object[f.Name()]
			hasDefault := f.HasDefault() || f.Prop(defaultProperty) != nil
			return (given || !hasDefault) && !c.fits(f.Type(), value)
		})
	}
	if t.Type() == avro.Float || t.Type() == avro.Double {
		if v == "NaN" || v == "Infinity" || v == "-Infinity" {
			return true
		}
	}
	// hamba/avro validates a default when it creates a field, so a throwaway field checks the remaining types.
	_, err := avro.NewField("f", t, avro.WithDefault(v))
	return err == nil
}
