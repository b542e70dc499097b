package mapping

import (
	"cmp"
	"math"
	"slices"
	"strconv"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/miracledb/miracledb/internal/row"
)

// Protobuf compiles a reader of one message. versions are the other versions of its subject: a field with the same number and type there is
// the same field.
func (m *Mapper) Protobuf(writer protoreflect.MessageDescriptor, versions []protoreflect.FileDescriptor) *Writer {
	c := &protobufCompiler{file: writer.ParentFile(), versions: versions, messages: map[protoreflect.FullName]*shape{}}
	return &Writer{m: m, format: formatProtobuf, top: c.message(writer)}
}

type protobufCompiler struct {
	file     protoreflect.FileDescriptor
	versions []protoreflect.FileDescriptor
	messages map[protoreflect.FullName]*shape
}

// findMessage looks for a message in a file and its imports; nil when there is none.
func findMessage(file protoreflect.FileDescriptor, name protoreflect.FullName, seen map[string]bool) protoreflect.MessageDescriptor {
	var within func(protoreflect.MessageDescriptors) protoreflect.MessageDescriptor
	within = func(list protoreflect.MessageDescriptors) protoreflect.MessageDescriptor {
		for i := range list.Len() {
			if list.Get(i).FullName() == name {
				return list.Get(i)
			}
			if found := within(list.Get(i).Messages()); found != nil {
				return found
			}
		}
		return nil
	}
	found := within(file.Messages())
	for i := 0; found == nil && i < file.Imports().Len(); i++ {
		if imported := file.Imports().Get(i); !seen[imported.Path()] {
			seen[imported.Path()] = true
			found = findMessage(imported, name, seen)
		}
	}
	return found
}

func (c *protobufCompiler) message(md protoreflect.MessageDescriptor) *shape {
	if s := c.messages[md.FullName()]; s != nil {
		return s
	}
	s := &shape{kind: kindRecord, name: string(md.FullName()), logical: wellKnownTypes[md.FullName()], numbers: map[protowire.Number]int{}}
	c.messages[md.FullName()] = s
	if s.meaning == anyMessage {
		s.packed = c
	}
	fields := make([]protoreflect.FieldDescriptor, md.Fields().Len())
	for i := range fields {
		fields[i] = md.Fields().Get(i)
	}
	slices.SortFunc(fields, func(a, b protoreflect.FieldDescriptor) int { return cmp.Compare(a.Number(), b.Number()) })
	for i, fd := range fields {
		s.numbers[fd.Number()], s.fields = i, append(s.fields, c.field(fd))
	}
	renamed := renames{}
	for _, file := range c.versions {
		other := findMessage(file, md.FullName(), map[string]bool{})
		for i := 0; other != nil && i < len(fields); i++ {
			fd := fields[i]
			if was := other.Fields().ByNumber(fd.Number()); was != nil && sameField(was, fd) {
				renamed.add(s.name, string(fd.Name()), string(was.Name()))
			}
		}
	}
	renamed.apply(s.name, s)
	return s
}

// sameField tells a renamed field from a number that was used again. An integer may have become wider.
func sameField(a, b protoreflect.FieldDescriptor) bool {
	isInteger := func(fd protoreflect.FieldDescriptor) bool {
		return protobufTypes[fd.Kind()].oid == row.Int4 || protobufTypes[fd.Kind()].oid == row.Int8
	}
	return a.IsList() == b.IsList() && (a.Kind() == b.Kind() || isInteger(a) && isInteger(b))
}

var protobufTypes = map[protoreflect.Kind]struct {
	oid  row.OID
	wire protowire.Type
}{
	protoreflect.BoolKind: {row.Bool, protowire.VarintType}, protoreflect.EnumKind: {row.Int4, protowire.VarintType},
	protoreflect.Int32Kind: {row.Int4, protowire.VarintType}, protoreflect.Sint32Kind: {row.Int4, protowire.VarintType},
	protoreflect.Uint32Kind: {row.Int8, protowire.VarintType}, protoreflect.Int64Kind: {row.Int8, protowire.VarintType},
	protoreflect.Sint64Kind: {row.Int8, protowire.VarintType}, protoreflect.Uint64Kind: {row.Numeric, protowire.VarintType},
	protoreflect.Sfixed32Kind: {row.Int4, protowire.Fixed32Type}, protoreflect.Fixed32Kind: {row.Int8, protowire.Fixed32Type},
	protoreflect.FloatKind: {row.Float4, protowire.Fixed32Type}, protoreflect.Sfixed64Kind: {row.Int8, protowire.Fixed64Type},
	protoreflect.Fixed64Kind: {row.Numeric, protowire.Fixed64Type}, protoreflect.DoubleKind: {row.Float8, protowire.Fixed64Type},
	protoreflect.StringKind: {row.Text, protowire.BytesType}, protoreflect.BytesKind: {row.Bytea, protowire.BytesType},
	protoreflect.MessageKind: {0, protowire.BytesType}, protoreflect.GroupKind: {0, protowire.StartGroupType},
}

func (c *protobufCompiler) field(fd protoreflect.FieldDescriptor) field {
	t := protobufTypes[fd.Kind()]
	s := &shape{kind: kindScalar, oid: t.oid, proto: fd.Kind()}
	if fd.Message() != nil {
		s = c.message(fd.Message())
	} else if e := fd.Enum(); e != nil {
		s.logical, s.symbols = logical{meaning: symbol, as: row.Text, standard: true}, map[int64]string{}
		for i := e.Values().Len() - 1; i >= 0; i-- { // of two names for a number the first counts
			s.symbols[int64(e.Values().Get(i).Number())] = string(e.Values().Get(i).Name())
		}
		if e.FullName() == "google.protobuf.NullValue" {
			s.meaning = jsonNull
		}
	}
	f := field{name: string(fd.Name()), shape: s, number: fd.Number(), wire: t.wire}
	if o := fd.ContainingOneof(); o != nil && !o.IsSynthetic() {
		f.oneof = o.Index() + 1
	}
	switch {
	case fd.IsList() || fd.IsMap():
		f.shape = &shape{kind: kindList, items: s, number: fd.Number(), wire: t.wire}
		if fd.IsMap() {
			f.shape.kind = kindMap
		}
		f.absent = datum{kind: f.shape.kind, format: formatProtobuf, shape: f.shape}
	case s.kind == kindScalar && defaultsWhenAbsent(fd):
		f.absent = protobufDefault(s, fd.Default())
	case fd.ContainingMessage().IsMapEntry():
		f.absent = datum{kind: kindRecord, format: formatProtobuf, shape: s}
	}
	return f
}

// defaultsWhenAbsent reports whether a scalar field that a message omits is read as its default value, and not as NULL.
func defaultsWhenAbsent(fd protoreflect.FieldDescriptor) bool {
	return !fd.HasPresence() || fd.HasDefault() || fd.ContainingMessage().IsMapEntry()
}

func protobufDefault(s *shape, v protoreflect.Value) datum {
	d := datum{kind: kindScalar, format: formatProtobuf, oid: s.oid, shape: s}
	switch x := v.Interface().(type) {
	case bool:
		d.value = row.NewBool(x)
	case protoreflect.EnumNumber:
		d.value = row.NewInt(int64(x))
	case float32, float64:
		d.value = row.NewFloat(v.Float())
	case string:
		d.value = row.NewText(x)
	case []byte:
		d.value = row.NewBytes(x)
	case uint32, uint64:
		d.oid, d.value = unsigned(v.Uint())
	default:
		d.value = row.NewInt(v.Int())
	}
	return d
}

// unsigned is a bigint where that can hold the number.
func unsigned(x uint64) (row.OID, row.Value) {
	if x <= math.MaxInt64 {
		return row.Int8, row.NewInt(int64(x))
	}
	v, _ := row.NumericFromString(strconv.FormatUint(x, 10))
	return row.Numeric, v
}

var errProtobuf = malformed("the record is not well-formed Protobuf")

// protobufValue reads one value of a wire type and returns its length, which is negative when it is malformed.
func protobufValue(s *shape, number protowire.Number, wire protowire.Type, b []byte, d *datum) (n int) {
	*d = datum{kind: s.kind, format: formatProtobuf, oid: s.oid, shape: s}
	var x uint64
	switch wire {
	case protowire.VarintType:
		x, n = protowire.ConsumeVarint(b)
	case protowire.Fixed32Type:
		var low uint32
		low, n = protowire.ConsumeFixed32(b)
		x = uint64(low)
	case protowire.Fixed64Type:
		x, n = protowire.ConsumeFixed64(b)
	case protowire.StartGroupType:
		d.raw, n = protowire.ConsumeGroup(number, b)
	default:
		d.raw, n = protowire.ConsumeBytes(b)
	}
	switch s.proto {
	case protoreflect.BoolKind:
		d.value = row.NewBool(x != 0)
	case protoreflect.Int32Kind, protoreflect.Sfixed32Kind, protoreflect.EnumKind:
		d.value = row.NewInt(int64(int32(x)))
	case protoreflect.Uint32Kind, protoreflect.Fixed32Kind:
		d.value = row.NewInt(int64(uint32(x)))
	case protoreflect.Sint32Kind:
		d.value = row.NewInt(int64(int32(protowire.DecodeZigZag(x & math.MaxUint32))))
	case protoreflect.Sint64Kind:
		d.value = row.NewInt(protowire.DecodeZigZag(x))
	case protoreflect.Int64Kind, protoreflect.Sfixed64Kind:
		d.value = row.NewInt(int64(x))
	case protoreflect.Uint64Kind, protoreflect.Fixed64Kind:
		d.oid, d.value = unsigned(x)
	case protoreflect.FloatKind:
		d.value = row.NewFloat(float64(math.Float32frombits(uint32(x))))
	case protoreflect.DoubleKind:
		d.value = row.NewFloat(math.Float64frombits(x))
	case protoreflect.StringKind:
		d.value = row.NewText(view(d.raw))
	case protoreflect.BytesKind:
		d.value = row.NewBytes(d.raw)
	}
	return n
}

// occurrence is what a message has of one field.
type occurrence struct {
	datum
	// from is where a repeated field begins in its message. merged is set once a message that came in parts has been copied.
	from   int
	merged bool
}

func (m *Mapper) protobufMembers(d *datum, fn visit) error {
	if d.kind != kindRecord {
		return m.protobufItems(d, fn)
	}
	// fn may open another message, so the occurrences are a stack.
	s, base := d.shape, len(m.occurrences)
	m.occurrences = append(m.occurrences, make([]occurrence, len(s.fields))...)
	err := gather(s, d.raw, m.occurrences[base:])
	for i := 0; i < len(s.fields) && err == nil; i++ {
		f, v := &s.fields[i], m.occurrences[base+i].datum
		if v.kind == kindAbsent {
			v = f.absent
		}
		if v.kind != kindAbsent {
			err = fn(f, f.name, v)
		}
	}
	m.occurrences = m.occurrences[:base]
	return err
}

// gather finds the fields of a message. The last scalar counts, messages are merged, and a member of a oneof replaces the others.
func gather(s *shape, message []byte, found []occurrence) error {
	for at := 0; at < len(message); {
		number, wire, n := protowire.ConsumeTag(message[at:])
		if n < 0 || number > protowire.MaxValidNumber {
			return errProtobuf
		}
		from, rest := at, message[at+n:]
		i, known := s.numbers[number]
		var size int
		if known && s.fields[i].wire == wire && s.fields[i].shape.items == nil {
			size = found[i].take(s.fields[i].shape, number, wire, rest)
			for j := 0; s.fields[i].oneof != 0 && j < len(found); j++ {
				if j != i && s.fields[j].oneof == s.fields[i].oneof {
					found[j] = occurrence{}
				}
			}
		} else {
			size = protowire.ConsumeFieldValue(number, wire, rest)
		}
		if size < 0 {
			return errProtobuf
		}
		at += n + size
		if known && s.fields[i].shape.items != nil {
			o := &found[i]
			if o.kind == kindAbsent {
				o.datum, o.from = s.fields[i].absent, from
			}
			o.raw = message[o.from:at]
		}
	}
	return nil
}

func (o *occurrence) take(s *shape, number protowire.Number, wire protowire.Type, b []byte) int {
	earlier := o.raw
	n := protobufValue(s, number, wire, b, &o.datum)
	if s.kind == kindRecord && len(earlier) > 0 {
		if !o.merged {
			earlier, o.merged = slices.Clone(earlier), true
		}
		o.raw = append(earlier, o.raw...)
	}
	return n
}

// protobufItems reads a repeated field or a map from the part of its message between its first and last occurrence.
func (m *Mapper) protobufItems(d *datum, fn visit) error {
	s := d.shape
	var item datum
	for b := d.raw; len(b) > 0; {
		number, wire, n := protowire.ConsumeTag(b)
		b = b[n:] // gather has checked the framing
		size := protowire.ConsumeFieldValue(number, wire, b)
		values := b[:size]
		b = b[size:]
		switch {
		case number != s.number:
			continue
		case wire == protowire.BytesType && s.wire != wire && s.items.kind == kindScalar:
			values, _ = protowire.ConsumeBytes(values) // packed
		case wire != s.wire:
			continue
		}
		for len(values) > 0 {
			n := protobufValue(s.items, number, s.wire, values, &item)
			if n < 0 {
				return errProtobuf
			}
			values = values[n:]
			name := ""
			if d.kind == kindMap {
				entry, err := m.pick(&item, "key", "value")
				if err != nil {
					return err
				}
				name, item = entry[0].value.Text(row.T(entry[0].oid)), entry[1]
			}
			if err := fn(nil, name, item); err != nil {
				return err
			}
		}
	}
	return nil
}
