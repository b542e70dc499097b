package schema

import (
	"maps"
	"regexp"
	"slices"

	"github.com/hamba/avro/v2"

	"github.com/miracledb/miracledb/internal/errs"
)

// Avro 1.12 allows a default of any branch of a union, "NaN" and "Infinity" as defaults of floats, and any text as an alias. hamba/avro refuses them.
// It is given such a schema without those aliases, which no writer's name can match, and with each default in a property, which is checked here.

// defaultProperty has a field's default in a list of one, so that null is not taken for none.
const defaultProperty = "miracledb.default"

// maxDefaultSteps bounds the check: unions of records multiply.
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

// lenient copies a type, or a field.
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
			return (given || !f.HasDefault() && f.Prop(defaultProperty) == nil) && !c.fits(f.Type(), value)
		})
	}
	if t.Type() == avro.Float || t.Type() == avro.Double {
		if v == "NaN" || v == "Infinity" || v == "-Infinity" {
			return true
		}
	}
	_, err := avro.NewField("f", t, avro.WithDefault(v))
	return err == nil
}
