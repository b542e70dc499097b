package schema

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"strconv"
	"strings"

	"github.com/hamba/avro/v2"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
)

// Type is the language of a schema.
type Type string

// The types, by the names of Confluent's API.
const (
	Avro     Type = "AVRO"
	JSON     Type = "JSON"
	Protobuf Type = "PROTOBUF"
)

// Known reports whether t is one of the types.
func (t Type) Known() bool { return t == Avro || t == JSON || t == Protobuf }

// Import is a schema that another one refers to, by the name that it uses: a type's full name in Avro, a path in Protobuf, a
// URL in JSON Schema.
type Import struct {
	Name   string
	Schema *Schema
}

// Schema is a schema that was read. It is immutable.
type Schema struct {
	Type Type
	// Text is the schema as it was sent, without white space at its ends or between JSON's tokens. A FileDescriptorProto stays in base64.
	Text    string
	Imports []Import

	// Avro is set for an Avro schema, and File for a Protobuf schema.
	Avro avro.Schema
	File protoreflect.FileDescriptor
	json any // of an Avro or JSON schema, as encoding/json gives it with UseNumber
	// bundled is a JSON schema with its imports copied into it, for comparisons.
	bundled any
	// readable is the text of an Avro schema that was given to hamba/avro: Text, or a copy without what the library refuses.
	readable string
	// uncounted are the messages that the Protobuf compiler has generated for map fields. A record's message indexes skip them.
	uncounted map[protoreflect.FullName]bool
	// identity is equal for schemas that Confluent's registry treats as the same, and normal for those that it does with the option
	// normalize. layout is equal for Protobuf schemas in which the same message indexes select the same messages.
	identity, normal, layout string
	// normalText is the text that is registered with the option normalize. If it is empty, that is Text.
	normalText string
	// released selects the rules of earlier releases. ParseReleased sets it.
	released bool
}

// Parse reads a schema. Errors: Invalid, with the library's reason; Limit.
func Parse(t Type, text string, imports []Import) (*Schema, error) {
	return read(&Schema{Type: t, Imports: imports}, text)
}

// ParseReleased reads a schema as releases up to 0.20261225 did, so that the ids which they gave keep their meaning. They refused some valid schemas,
// replaced a descriptor with its printed source, and counted the entry types of all map fields in message indexes.
func ParseReleased(t Type, text string, imports []Import) (*Schema, error) {
	return read(&Schema{Type: t, Imports: imports, released: true}, text)
}

func read(into *Schema, text string) (s *Schema, err error) {
	t := into.Type
	if err := check(text); err != nil {
		return nil, err
	}
	// A library may panic on a text. That must become an error, because the text may be in the log, where every start would meet it again.
	defer func() {
		if p := recover(); p != nil {
			s, err = nil, errs.New(errs.Invalid, "the %s schema cannot be read: %v", t, p)
		}
	}()
	s, into.Text = into, strings.TrimSpace(text)
	switch t {
	case Avro:
		err = s.parseAvro()
	case JSON:
		err = s.parseJSON()
	case Protobuf:
		err = s.parseProtobuf()
	default:
		err = errs.New(errs.Invalid, "unknown schema type %q: use AVRO, JSON or PROTOBUF", string(t))
	}
	if err != nil {
		return nil, err
	}
	return s, nil
}

// check bounds bytes and nesting: the parsers recurse on brackets.
func check(text string) error {
	if err := limit.Check("a schema's length in bytes", int64(len(text)), int64(limit.SchemaText)); err != nil {
		return err
	}
	depth, quote := 0, byte(0)
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case quote != 0 && c == '\\':
			i++
		case quote != 0:
			if c == quote || c == '\n' {
				quote = 0
			}
		case c == '"' || c == '\'':
			quote = c
		case strings.HasPrefix(text[i:], "//"):
			i += commentLength(text[i+1:], "\n")
		case strings.HasPrefix(text[i:], "/*"):
			i += 1 + commentLength(text[i+2:], "*/")
		case c == '{' || c == '[' || c == '<' || c == '(':
			depth++
			if depth > limit.SchemaDepth {
				return errs.New(errs.Limit, "the schema is nested more than %d deep", limit.SchemaDepth)
			}
		case c == '}' || c == ']' || c == '>' || c == ')':
			depth--
		}
	}
	return nil
}

// commentLength returns the length of the rest of a Protobuf comment, with its end.
func commentLength(rest, end string) int {
	body, _, isClosed := strings.Cut(rest, end)
	if !isClosed {
		return len(rest)
	}
	return len(body) + len(end)
}

// Same reports whether a registry treats two schemas as the same. With normalize it also ignores the order of JSON's keys and of most
// Protobuf declarations.
func (s *Schema) Same(o *Schema, normalize bool) bool {
	if s.Type != o.Type || s.layout != o.layout {
		return false
	}
	if normalize {
		return s.normal == o.normal
	}
	return s.identity == o.identity
}

// Fingerprint is equal for schemas that are the Same without normalize.
func (s *Schema) Fingerprint() string {
	sum := sha256.Sum256([]byte(strconv.Quote(s.layout) + s.identity))
	return hex.EncodeToString(sum[:16])
}

// Normal returns the schema as it is registered with normalize.
func (s *Schema) Normal() (*Schema, error) {
	if s.normalText == "" {
		return s, nil
	}
	return Parse(s.Type, s.normalText, s.Imports)
}

// generic decodes JSON into maps and slices, with numbers as json.Number. It also returns the text without white space.
func generic(text string) (value any, compact string, err error) {
	d := json.NewDecoder(strings.NewReader(text))
	d.UseNumber()
	if err := d.Decode(&value); err != nil {
		return nil, "", errs.New(errs.Invalid, "the schema is not JSON: %w", err)
	}
	var b bytes.Buffer
	if err := json.Compact(&b, []byte(text)); err != nil {
		return nil, "", errs.New(errs.Invalid, "the schema is not JSON: %w", err)
	}
	return value, b.String(), nil
}

// sorted encodes a result of generic as JSON, with the keys of each object in order.
func sorted(value any) (string, error) {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	err := e.Encode(value)
	return strings.TrimSuffix(b.String(), "\n"), err
}
