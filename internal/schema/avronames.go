package schema

import (
	"regexp"
	"slices"

	"github.com/hamba/avro/v2"

	"github.com/miracledb/miracledb/internal/errs"
)

// hamba/avro allows ASCII names only. Java's Avro and Confluent's registry accept more, so names are checked here.
func init() { avro.SkipNameValidation = true }

// nameRules are the patterns of a name, and of a namespace or alias.
type nameRules struct{ name, dotted *regexp.Regexp }

var (
	releasedNames = nameRules{regexp.MustCompile(`^[A-Za-z_]\w*$`), avroName}
	// Debezium derives namespaces from topic names, which may have hyphens.
	currentNames = nameRules{regexp.MustCompile(`^[\pL_][\pL\p{Nd}_]*$`), regexp.MustCompile(`^[^\x00]*$`)}
)

// check validates the names that a type defines.
func (r nameRules) check(t avro.Schema) error {
	var names, dotted []string
	if named, ok := t.(avro.NamedSchema); ok {
		names, dotted = []string{named.Name()}, slices.Clone(named.Aliases())
		if named.Namespace() != "" {
			dotted = append(dotted, named.Namespace())
		}
	}
	switch t := t.(type) {
	case *avro.EnumSchema:
		names = append(names, t.Symbols()...)
	case *avro.RecordSchema:
		for _, f := range t.Fields() {
			names = append(names, f.Name())
			if r == releasedNames {
				names = append(names, f.Aliases()...)
			}
		}
	}
	invalid := append(slices.DeleteFunc(names, r.name.MatchString), slices.DeleteFunc(dotted, r.dotted.MatchString)...)
	if len(invalid) > 0 {
		return errs.New(errs.Invalid, "invalid Avro schema: invalid name %.200q", invalid[0])
	}
	for _, one := range avroChildren(t) {
		if err := r.check(one); err != nil {
			return err
		}
	}
	return nil
}

// avroChildren returns the types that stand directly within a type. A reference has none.
func avroChildren(t avro.Schema) (within []avro.Schema) {
	switch t := t.(type) {
	case *avro.ArraySchema:
		within = append(within, t.Items())
	case *avro.MapSchema:
		within = append(within, t.Values())
	case *avro.UnionSchema:
		within = t.Types()
	case *avro.RecordSchema:
		for _, f := range t.Fields() {
			within = append(within, f.Type())
		}
	}
	return within
}
