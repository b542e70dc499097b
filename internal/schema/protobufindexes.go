package schema

import (
	"cmp"
	"encoding/base64"
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/jhump/protoreflect/v2/protoprint"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/miracledb/miracledb/internal/errs"
)

// A Protobuf record names its message type by message indexes: the position of a message in the file, then that of a message nested in it,
// and so on. The positions depend on the form in which the client sent the schema. A descriptor has a nested message, the entry type, for
// each map field, whereas source text has one only if it declares it. This file resolves the indexes, decides which schemas are the same,
// and converts between the two forms so that the indexes keep their meaning.

// counted lists the messages that an index counts.
func (s *Schema) counted(in protoreflect.MessageDescriptors) (list []protoreflect.MessageDescriptor) {
	for i := range in.Len() {
		if m := in.Get(i); !s.uncounted[m.FullName()] {
			list = append(list, m)
		}
	}
	return list
}

// Message finds the message that a frame's indexes name: the n-th message of the file, the n-th within that, and so on.
func (s *Schema) Message(indexes []int32) (protoreflect.MessageDescriptor, error) {
	if s.File == nil {
		return nil, errs.New(errs.Invalid, "the schema is of type %s, not PROTOBUF", s.Type)
	}
	in := s.counted(s.File.Messages())
	var m protoreflect.MessageDescriptor
	for _, i := range indexes {
		if i < 0 || int(i) >= len(in) {
			return nil, errs.New(errs.Invalid, "message indexes %v name no message of the schema", indexes)
		}
		m = in[i]
		in = s.counted(m.Messages())
	}
	if m == nil {
		return nil, errs.New(errs.Invalid, "no message index")
	}
	return m, nil
}

// messages yields messages and all within them.
func messages(in protoreflect.MessageDescriptors) iter.Seq[protoreflect.MessageDescriptor] {
	return func(yield func(protoreflect.MessageDescriptor) bool) {
		for left := []protoreflect.MessageDescriptors{in}; len(left) > 0; left = left[1:] {
			for i := range left[0].Len() {
				m := left[0].Get(i)
				if !yield(m) {
					return
				}
				left = append(left, m.Messages())
			}
		}
	}
}

// identifyProtobuf sets the three texts by which Same compares schemas. layout lists the messages whose index is shifted by entry types.
// identity is the descriptor without the differences between clients: the file's name, the places of entry types and oneofs, and default
// JSON names. normal also ignores the order of declarations other than messages.
func (s *Schema) identifyProtobuf() (err error) {
	var shifted []string // the messages whose index counts an entry type
	for parent := range messages(s.File.Messages()) {
		entries := 0
		for _, m := range s.counted(parent.Messages()) {
			if m.IsMapEntry() {
				entries++
			} else if entries > 0 {
				shifted = append(shifted, fmt.Sprint(m.FullName(), "+", entries))
			}
		}
	}
	s.layout = strings.Join(shifted, " ")
	d := protodesc.ToFileDescriptorProto(s.File)
	d.Name, d.SourceCodeInfo = nil, nil
	eachMessage("", d.MessageType, func(_ protoreflect.FullName, m *descriptorpb.DescriptorProto) {
		slices.SortStableFunc(m.NestedType, func(a, b *descriptorpb.DescriptorProto) int { return cmp.Compare(entryName(a), entryName(b)) })
		slices.SortStableFunc(m.Field, func(a, b *descriptorpb.FieldDescriptorProto) int { return cmp.Compare(oneofOf(a), oneofOf(b)) })
	})
	eachField(d, func(f *descriptorpb.FieldDescriptorProto) {
		if f.GetJsonName() == defaultJSONName(f) {
			f.JsonName = nil
		}
	})
	if s.identity, err = plainBytes(d); err != nil {
		return err
	}
	sortDeclarations(d)
	s.normal, err = plainBytes(d)
	return err
}

// oneofOf is the index of a field's oneof, and -1 without one. Confluent's libraries write oneofs after the other fields, wherever they were declared.
func oneofOf(f *descriptorpb.FieldDescriptorProto) int32 {
	if f.OneofIndex == nil || f.GetProto3Optional() {
		return -1
	}
	return f.GetOneofIndex()
}

// entryName is the name of a map's entry type, and "" for any other message.
func entryName(m *descriptorpb.DescriptorProto) string {
	if m.GetOptions().GetMapEntry() {
		return m.GetName()
	}
	return ""
}

// sortDeclarations sorts enums, imports, fields, reservations and oneofs. Messages keep their order, because message indexes refer to it.
func sortDeclarations(d *descriptorpb.FileDescriptorProto) {
	sortEnums := func(enums []*descriptorpb.EnumDescriptorProto) {
		slices.SortFunc(enums, func(a, b *descriptorpb.EnumDescriptorProto) int { return cmp.Compare(a.GetName(), b.GetName()) })
		for _, e := range enums {
			slices.SortStableFunc(e.Value, func(a, b *descriptorpb.EnumValueDescriptorProto) int {
				return cmp.Compare(a.GetNumber(), b.GetNumber())
			})
		}
	}
	sortEnums(d.EnumType)
	if len(d.PublicDependency)+len(d.WeakDependency) == 0 {
		slices.Sort(d.Dependency)
	}
	eachMessage("", d.MessageType, func(_ protoreflect.FullName, m *descriptorpb.DescriptorProto) {
		sortEnums(m.EnumType)
		slices.SortFunc(m.Field, func(a, b *descriptorpb.FieldDescriptorProto) int { return cmp.Compare(a.GetNumber(), b.GetNumber()) })
		slices.SortFunc(m.ReservedRange, func(a, b *descriptorpb.DescriptorProto_ReservedRange) int {
			return cmp.Compare(a.GetStart(), b.GetStart())
		})
		slices.Sort(m.ReservedName)
		oneofs := m.OneofDecl
		m.OneofDecl = slices.SortedFunc(slices.Values(oneofs), func(a, b *descriptorpb.OneofDescriptorProto) int { return cmp.Compare(a.GetName(), b.GetName()) })
		places := make(map[*descriptorpb.OneofDescriptorProto]int32, len(oneofs))
		for i, o := range m.OneofDecl {
			places[o] = int32(i)
		}
		for _, f := range m.Field {
			if f.OneofIndex != nil {
				f.OneofIndex = new(places[oneofs[f.GetOneofIndex()]])
			}
		}
	})
}

// plainBytes encodes a descriptor so that the bytes do not depend on whether its custom options were resolved. Decoding it with an empty
// resolver turns them all into unknown fields.
func plainBytes(d *descriptorpb.FileDescriptorProto) (string, error) {
	plain, encode := &descriptorpb.FileDescriptorProto{}, proto.MarshalOptions{Deterministic: true}
	b, err := encode.Marshal(d)
	if err == nil {
		err = proto.UnmarshalOptions{Resolver: &protoregistry.Types{}}.Unmarshal(b, plain)
	}
	if err == nil {
		b, err = encode.Marshal(plain)
	}
	return string(b), err
}

// Serialized is a Protobuf schema as the base64 of its FileDescriptorProto. One that was sent so is returned as it was sent.
func (s *Schema) Serialized() (string, error) {
	if s.File == nil {
		return "", errs.New(errs.Invalid, "format serialized is for Protobuf schemas")
	}
	if _, ok := descriptor(s.Text); ok {
		return s.Text, nil
	}
	d := protodesc.ToFileDescriptorProto(s.File)
	d.Name, d.SourceCodeInfo = new("default"), nil
	// An index counts every message of a descriptor, so the entry types that this schema's indexes skip are moved behind the others.
	eachMessage(s.File.Package(), d.MessageType, func(parent protoreflect.FullName, m *descriptorpb.DescriptorProto) {
		uncounted := func(n *descriptorpb.DescriptorProto) string {
			if s.uncounted[parent.Append(protoreflect.Name(n.GetName()))] {
				return "last"
			}
			return ""
		}
		slices.SortStableFunc(m.NestedType, func(a, b *descriptorpb.DescriptorProto) int { return cmp.Compare(uncounted(a), uncounted(b)) })
	})
	b, err := proto.MarshalOptions{Deterministic: true}.Marshal(d)
	return base64.StdEncoding.EncodeToString(b), err
}

// entryMark is a reserved name that marks an entry type while it is printed.
const entryMark = "__MapEntry__"

// Source is the schema's text, and for a descriptor the Protobuf source that says the same.
func (s *Schema) Source() (string, error) {
	if _, ok := descriptor(s.Text); !ok || s.File == nil {
		return s.Text, nil
	}
	if s.layout == "" {
		return printed(s.File)
	}
	// The entry types must be spelled out. protoprint does that only for plain messages, so they are printed as such, with a mark in the option's place.
	d := protodesc.ToFileDescriptorProto(s.File)
	eachMessage("", d.MessageType, func(_ protoreflect.FullName, m *descriptorpb.DescriptorProto) {
		if entryName(m) != "" {
			m.Options.MapEntry = nil
			m.ReservedName = append(m.ReservedName, entryMark)
		}
	})
	var files protoregistry.Files
	if err := registerImports(&files, s.File); err != nil {
		return "", err
	}
	file, err := protodesc.NewFile(d, &files)
	if err != nil {
		return "", err
	}
	text, err := printed(file)
	return strings.NewReplacer(`reserved "`+entryMark+`";`, "option map_entry = true;", "reserved "+entryMark+";", "option map_entry = true;").Replace(text), err
}

func printed(file protoreflect.FileDescriptor) (string, error) {
	text, err := (&protoprint.Printer{}).PrintProtoToString(file)
	return strings.TrimSpace(text), err
}
