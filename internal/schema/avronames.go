package schema

import (
	"regexp"
	"slices"

	"github.com/hamba/avro/v2"

	"github.com/miracledb/miracledb/internal/errs"
)

// hamba/avro allows ASCII names only. Java's Avro and Confluent's registry accept more, so the library's check is turned off, and
// nameRules.check replaces it after parsing.
func init() { avro.SkipNameValidation = true }

// nameRules say which names an Avro schema may define.
type nameRules struct {
	// name is the pattern for the name of a type, a field or an enum's symbol. dotted is the pattern for a namespace or a type's alias.
	name, dotted *regexp.Regexp
	// checksFieldAliases makes the aliases of fields match name too. Otherwise they may be any text.
	checksFieldAliases bool
}

var (
	// releasedNames are the ASCII rules of earlier releases. ParseReleased applies them, because it must refuse what those releases
	// refused.
	releasedNames = nameRules{name: regexp.MustCompile(`^[A-Za-z_]\w*$`), dotted: avroName, checksFieldAliases: true}
	// currentNames are the rules of Parse. A name may have letters and digits of any script. A namespace may be any text without NUL,
	// because Debezium derives namespaces from topic names, which may have hyphens.
	currentNames = nameRules{name: regexp.MustCompile(`^[\pL_][\pL\p{Nd}_]*$`), dotted: regexp.MustCompile(`^[^\x00]*$`)}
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
			if r.checksFieldAliases {
				names = append(names, f.Aliases()...)
			}
		}
	}
	invalid := slices.DeleteFunc(names, r.name.MatchString)
	invalid = append(invalid, slices.DeleteFunc(dotted, r.dotted.MatchString)...)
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

// avroChildren returns the types that are directly nested in a type. A reference to a named type has none, so a walk over a recursive
// schema ends.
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
