package schema

import (
	"regexp"
	"strconv"

	"github.com/hamba/avro/v2"
)

// Note is what a publication says about a field of its Avro record or Protobuf message, beyond what those languages can express.
type Note struct {
	// Column is the name of the field's column, or "".
	Column string
	// IsJSON says that the field's strings are JSON.
	IsJSON bool
}

// In Avro, a note consists of properties of the field.
const (
	AvroColumnProperty = "miracledb.column"
	AvroJSONProperty   = "miracledb.json"
)

// Within a column's Avro type, a record's field may name its attribute, and a string type may say that it is JSON.
const (
	AvroAttributeProperty  = "miracledb.attribute"
	AvroNestedJSONProperty = "miracledb.document"
)

// In Protobuf, comments around the field hold the note. A registry ignores comments when it compares schemas, so a JSON field also spells
// out an option's default, which makes it differ from a text field.
const (
	ProtobufJSONComment = "  // miracledb.json\n"
	ProtobufJSONOption  = " [ctype = STRING]"
)

// protobufField matches a field as a publication writes it. Its groups are ProtobufJSONComment, the name and the quoted column.
var protobufField = regexp.MustCompile(`(?m)^(` + regexp.QuoteMeta(ProtobufJSONComment) + `)?  optional \S+ (\w+) = \d+[^;\n]*;(?: // column (".*"))?$`)

// Notes returns the notes by the names of their fields.
func (s *Schema) Notes() map[string]Note {
	notes := map[string]Note{}
	if s.Type == Protobuf {
		for _, match := range protobufField.FindAllStringSubmatch(s.Text, -1) {
			column, _ := strconv.Unquote(match[3]) // Any other comment is no note.
			notes[match[2]] = Note{Column: column, IsJSON: match[1] != ""}
		}
	}
	if record, ok := s.Avro.(*avro.RecordSchema); ok {
		for _, f := range record.Fields() {
			column, _ := f.Prop(AvroColumnProperty).(string)
			notes[f.Name()] = Note{Column: column, IsJSON: f.Prop(AvroJSONProperty) == true}
		}
	}
	return notes
}
