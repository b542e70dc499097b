package schema

import (
	"fmt"

	"google.golang.org/protobuf/reflect/protoreflect"
)

// protobufReads returns the reasons why reader cannot read data that was written with writer. Like Confluent's registry, it matches
// messages by name and fields by number. Fields may be added and removed. The faults are another package, a removed message, a field of an
// incompatible type, a field that was removed from a oneof, several fields that were moved into one, and a new required field.
func protobufReads(w *work, reader, writer protoreflect.FileDescriptor) (faults []fault) {
	if reader.Package() != writer.Package() {
		return []fault{here(fmt.Sprintf("the packages are %q and %q", reader.Package(), writer.Package()))}
	}
	return messagesRead(newComparison(w), reader.Messages(), writer.Messages())
}

func messagesRead(work *comparison, reader, writer protoreflect.MessageDescriptors) (faults []fault) {
	if !work.spend(reader.Len() + writer.Len()) {
		return nil
	}
	// protocompile's ByName and ByNumber are linear searches, so maps replace them here and in fieldsRead.
	byName := make(map[protoreflect.Name]protoreflect.MessageDescriptor, reader.Len())
	for i := range reader.Len() {
		byName[reader.Get(i).Name()] = reader.Get(i)
	}
	for i := range writer.Len() {
		w := writer.Get(i)
		if w.IsMapEntry() {
			continue // compared with its field
		}
		r := byName[w.Name()]
		if r == nil {
			faults = add(faults, here(fmt.Sprintf("message %s was removed", w.FullName())))
			continue
		}
		faults = add(faults, fieldsRead(work, r, w)...)
		faults = add(faults, messagesRead(work, r.Messages(), w.Messages())...)
	}
	return faults
}

type fieldsByNumber map[protoreflect.FieldNumber]protoreflect.FieldDescriptor

func byNumber(m protoreflect.MessageDescriptor) fieldsByNumber {
	fields := make(fieldsByNumber, m.Fields().Len())
	for i := range m.Fields().Len() {
		fields[m.Fields().Get(i).Number()] = m.Fields().Get(i)
	}
	return fields
}

func fieldsRead(work *comparison, reader, writer protoreflect.MessageDescriptor) (faults []fault) {
	if !work.spend(2 * (reader.Fields().Len() + writer.Fields().Len())) {
		return nil
	}
	read, written := byNumber(reader), byNumber(writer)
	// moved counts the fields that have moved into each oneof of the reader, plus one if it has members from a oneof of the writer. At 2, a
	// writer may have set two fields of which the reader keeps only one.
	moved := map[protoreflect.OneofDescriptor]int{}
	for i := range reader.Oneofs().Len() {
		if o := reader.Oneofs().Get(i); oldMember(o, written) {
			moved[o] = 1
		}
	}
	for i := range writer.Fields().Len() {
		w := writer.Fields().Get(i)
		r := read[w.Number()]
		if r == nil {
			if realOneof(w) != nil {
				faults = add(faults, here(fmt.Sprintf("field %s was removed from a oneof", w.FullName())))
			}
			continue
		}
		if class(r) != class(w) {
			faults = add(faults, here(fmt.Sprintf("field %s (%d) changed from %s to %s", w.FullName(), w.Number(), class(w), class(r))))
		} else {
			faults = add(faults, importedRead(work, r, w)...)
		}
		if o := realOneof(r); o != nil && realOneof(w) == nil {
			moved[o]++
			if moved[o] == 2 {
				faults = add(faults, here(fmt.Sprintf("several fields were moved into oneof %s", o.FullName())))
			}
		}
	}
	for i := range reader.Fields().Len() {
		r := reader.Fields().Get(i)
		if r.Cardinality() != protoreflect.Required {
			continue
		}
		if w := written[r.Number()]; w == nil || w.Cardinality() != protoreflect.Required {
			faults = add(faults, here(fmt.Sprintf("field %s is required, and was not", r.FullName())))
		}
	}
	return faults
}

// importedRead compares the message types of two matching fields if either type is imported, since a reference may have moved to another
// version. messagesRead compares the types of the main file.
func importedRead(c *comparison, reader, writer protoreflect.FieldDescriptor) []fault {
	if reader.IsMap() {
		reader, writer = reader.MapValue(), writer.MapValue()
	}
	r, w := reader.Message(), writer.Message()
	if r == nil || r == w {
		return nil
	}
	isImported := r.ParentFile().Path() != mainFile || w.ParentFile().Path() != mainFile
	if !isImported {
		return nil
	}
	return c.once(pair{r, w}, func() []fault { return fieldsRead(c, r, w) })
}

// realOneof returns the oneof of a field, or nil. It ignores the synthetic oneof of a proto3 optional field. It avoids protocompile's
// IsSynthetic, which visits all fields.
func realOneof(f protoreflect.FieldDescriptor) protoreflect.OneofDescriptor {
	if o := f.ContainingOneof(); o != nil && !f.HasOptionalKeyword() {
		return o
	}
	return nil
}

// oldMember reports whether a oneof of the reader has a member that was in a oneof of the writer already.
func oldMember(o protoreflect.OneofDescriptor, written fieldsByNumber) bool {
	for i := range o.Fields().Len() {
		if w := written[o.Fields().Get(i).Number()]; w != nil && realOneof(w) != nil {
			return true
		}
	}
	return false
}

// class describes a field's type so that two fields have the same description if each can be read as the other (protobuf.dev, "Updating A
// Message Type").
func class(f protoreflect.FieldDescriptor) string {
	kind := ""
	switch f.Kind() {
	case protoreflect.Int32Kind, protoreflect.Int64Kind, protoreflect.Uint32Kind, protoreflect.Uint64Kind, protoreflect.BoolKind, protoreflect.EnumKind:
		kind = "varint"
	case protoreflect.Sint32Kind, protoreflect.Sint64Kind:
		kind = "zigzag varint"
	case protoreflect.Fixed32Kind, protoreflect.Sfixed32Kind:
		kind = "fixed32"
	case protoreflect.Fixed64Kind, protoreflect.Sfixed64Kind:
		kind = "fixed64"
	case protoreflect.StringKind, protoreflect.BytesKind:
		return "string" // It may be repeated or not: a reader of a single value takes the last.
	case protoreflect.MessageKind, protoreflect.GroupKind:
		if f.IsMap() {
			return "map of " + class(f.MapKey()) + " to " + class(f.MapValue())
		}
		return "message " + string(f.Message().FullName())
	default:
		kind = f.Kind().String()
	}
	if f.IsList() {
		return "repeated " + kind
	}
	return kind
}
