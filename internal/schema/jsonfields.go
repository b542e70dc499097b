package schema

import (
	"regexp"

	"github.com/hamba/avro/v2"
)

// Neither Avro nor Protobuf has a type for JSON, so a publication writes it as a string and marks the field.
const (
	// AvroJSONProperty is a property of such a field, whose value is true.
	AvroJSONProperty = "miracledb.json"
	// ProtobufJSONComment is the line before such a field.
	ProtobufJSONComment = "  // miracledb.json\n"
)

var protobufJSONField = regexp.MustCompile(regexp.QuoteMeta(ProtobufJSONComment) + `  optional string (\w+) =`)

// JSONFields returns the names of the fields that a publication has marked as JSON.
func (s *Schema) JSONFields() (names []string) {
	if s.Type == Protobuf {
		for _, match := range protobufJSONField.FindAllStringSubmatch(s.Text, -1) {
			names = append(names, match[1])
		}
	}
	if record, ok := s.Avro.(*avro.RecordSchema); ok {
		for _, f := range record.Fields() {
			if f.Prop(AvroJSONProperty) == true {
				names = append(names, f.Name())
			}
		}
	}
	return names
}
