package mapping

import (
	"math/bits"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// This file has the steps of Avro and Protobuf, which write varints, doubles and strings almost alike. A zero byte is a valid value in
// both, so each step checks that its value ends within the record.

// unwrapOptional makes the step of an Avro union of null and one type read that type.
func (s *step) unwrapOptional() {
	for i, branch := range s.shape.branches {
		if len(s.shape.branches) == 2 && branch.kind == kindNull {
			s.shape, s.isOptional, s.nullBranch = s.shape.branches[1-i], true, byte(2*i)
			return
		}
	}
}

func (b *Block) readAvro(p *plan, records uint64) (accepted uint64) {
	for k := range p.steps {
		s, nulls := &p.steps[k], uint64(0)
		if s.isOptional {
			records, nulls = b.readAvroBranches(s, records)
		}
		for others := b.readBinaryValues(s, records&^nulls); others != 0; others &= others - 1 {
			if i := firstOf(others); !b.readAvroValue(s, i) {
				records &^= bit(i)
			}
		}
		if s.column >= 0 {
			b.given[s.column] |= records
			b.Columns[s.column].Nulls |= nulls
		}
	}
	return b.ended(records)
}

// ended returns the records that have been read to their ends.
func (b *Block) ended(records uint64) (ended uint64) {
	for ; records != 0; records &= records - 1 {
		if i := firstOf(records); b.cursors[i] == b.ends[i] {
			ended |= bit(i)
		}
	}
	return ended
}

// readAvroBranches reads whether an optional value follows. It returns the records that go on, and those among them that have null.
func (b *Block) readAvroBranches(s *step, records uint64) (valid, nulls uint64) {
	for ; records != 0; records &= records - 1 {
		i := firstOf(records)
		at := b.cursors[i]
		if branch := b.text[at]; branch&^2 == 0 && at < b.ends[i] {
			b.cursors[i]++
			valid |= bit(i)
			nulls |= uint64((branch^s.nullBranch^2)>>1) << uint(i)
		}
	}
	return valid, nulls
}

// readAvroValue has the Mapper read any value, and reports whether that has succeeded.
func (b *Block) readAvroValue(s *step, i int) bool {
	r := avroReader{b: b.rest(i)}
	b.enter(i)
	b.m.avroValue(&r, s.shape, &b.datum)
	ok := r.err == nil && b.convert(s, i)
	b.leave(i)
	b.cursors[i] = b.ends[i] - uint16(len(r.b))
	return ok
}

// noByte is an argument of pass that excludes no record.
const noByte = -1

func (b *Block) readProtobuf(p *plan, records uint64) (accepted uint64) {
	for k := range p.steps {
		p.steps[k].seen = 0
	}
	accepted = b.routeProtobuf(p, &p.start, records)
	for s, waiting := b.takeReady(); s != nil; s, waiting = b.takeReady() {
		// The Mapper has the rules for a field that comes again, and for several fields of one oneof.
		waiting &^= s.seen
		for k := 0; s.field.oneof != 0 && k < len(p.steps); k++ {
			if other := &p.steps[k]; other.field.oneof == s.field.oneof {
				waiting &^= other.seen
			}
		}
		s.seen |= waiting
		for others := b.readBinaryValues(s, waiting); others != 0; others &= others - 1 {
			if i := firstOf(others); !b.readProtobufValue(s, i) {
				waiting &^= bit(i)
			}
		}
		accepted |= b.routeProtobuf(p, s, waiting)
	}
	for k := range p.steps {
		if s := &p.steps[k]; s.column >= 0 && s.field.absent.kind != kindAbsent {
			accepted &^= b.fillAbsent(s, accepted&^s.seen)
		}
	}
	return accepted
}

// routeProtobuf sends records that have passed the step s to their next steps, and returns those that have ended instead.
func (b *Block) routeProtobuf(p *plan, s *step, records uint64) (ended uint64) {
	records = b.predict(s, records, noByte)
	for records != 0 {
		i := firstOf(records)
		if b.cursors[i] == b.ends[i] {
			ended, records = ended|bit(i), records&^bit(i)
			continue
		}
		number, wire, n := protowire.ConsumeTag(b.rest(i))
		k, isKnown := p.numbers[number]
		switch {
		case n < 0 || number > protowire.MaxValidNumber:
		case !isKnown:
			if size := protowire.ConsumeFieldValue(number, wire, b.rest(i)[n:]); size >= 0 {
				b.cursors[i] += uint16(n + size)
				continue
			}
		case p.steps[k].shape.items != nil: // Its items may be packed or not, so its step reads their tags itself.
			b.send(&p.steps[k], bit(i))
		default:
			records = b.follow(s, &p.steps[k], records, noByte)
		}
		records &^= bit(i)
	}
	return ended
}

// readProtobufValue has the Mapper read any value, and reports whether that has succeeded.
func (b *Block) readProtobufValue(s *step, i int) bool {
	f, rest, size := s.field, b.rest(i), 0
	if s.shape.items == nil {
		size = protobufValue(s.shape, f.number, f.wire, rest, &b.datum)
	} else {
		for size < len(rest) {
			number, _, n := protowire.ConsumeField(rest[size:])
			if n < 0 || number != f.number {
				break
			}
			size += n
		}
		b.datum = f.absent
		b.datum.raw = rest[:size]
	}
	if size <= 0 {
		return false
	}
	b.cursors[i] += uint16(size)
	b.enter(i)
	defer b.leave(i)
	return b.convert(s, i)
}

// fillAbsent gives records the value that Protobuf has for a field which they omit. It returns those for which that has failed.
func (b *Block) fillAbsent(s *step, records uint64) (failed uint64) {
	b.given[s.column] |= records
	b.datum = s.field.absent
	isConverted := false
	for ; records != 0; records &= records - 1 {
		i := firstOf(records)
		if isConverted && s.reads != readsNone { // Such a value takes nothing from a record's limits.
			b.Columns[s.column].Set(i, &b.value)
			continue
		}
		b.enter(i)
		if isConverted = b.convert(s, i); !isConverted {
			failed |= bit(i)
		}
		b.leave(i)
	}
	return failed
}

// readBinaryValues reads the commonest forms of a step's value, and returns the records that have another. So do the functions below.
func (b *Block) readBinaryValues(s *step, records uint64) (others uint64) {
	switch kind := s.shape.proto; {
	case s.reads == readsTexts:
		return b.readBinaryTexts(s, records)
	case s.reads == readsFloats:
		return b.readDoubles(s, records)
	case s.reads == readsBooleans:
		return b.readBinaryBooleans(s, records)
	case s.reads == readsProtobufTimes:
		return b.readProtobufTimes(s, records)
	case s.reads == readsIntegers && s.field.wire == protowire.VarintType:
		return b.readVarints(s, records, s.shape.avro != avroNull || kind == protoreflect.Sint32Kind || kind == protoreflect.Sint64Kind)
	}
	return records
}

// varint returns the varint at a cursor and the place after it. That place is beyond every record if the varint has more than eight bytes.
func (t *blockText) varint(at uint16) (value uint64, end int) {
	w := t.word(at, 0)
	last := ^w & highs
	w &= (last ^ (last - 1)) &^ highs
	w = w&0x007f007f007f007f | w&0x7f007f007f007f00>>1
	w = w&0x00003fff00003fff | w&0x3fff00003fff0000>>2
	size := bits.TrailingZeros64(last)
	return w&0x0fffffff | w>>32<<28, int(at) + (size+1)/8 + size/64*blockBytes
}

func (b *Block) readVarints(s *step, records uint64, isZigzag bool) (others uint64) {
	t, out := b.text, b.Columns[s.column].Numbers
	for ; records != 0; records &= records - 1 {
		i := firstOf(records)
		u, end := t.varint(b.cursors[i])
		v := int64(u)
		if isZigzag {
			v = protowire.DecodeZigZag(u)
		}
		if end > int(b.ends[i]) || v < s.least || v > s.most {
			others |= bit(i)
			continue
		}
		out[i], b.cursors[i] = v*s.factor, uint16(end)
	}
	return others
}

func (b *Block) readDoubles(s *step, records uint64) (others uint64) {
	out := b.Columns[s.column].Numbers
	for ; records != 0; records &= records - 1 {
		i := firstOf(records)
		if at := b.cursors[i]; b.ends[i]-at >= 8 {
			out[i], b.cursors[i] = int64(b.text.word(at, 0)), at+8
		} else {
			others |= bit(i)
		}
	}
	return others
}

func (b *Block) readBinaryBooleans(s *step, records uint64) (others uint64) {
	out := b.Columns[s.column].Numbers
	for ; records != 0; records &= records - 1 {
		i := firstOf(records)
		if at := b.cursors[i]; at < b.ends[i] && b.text[at] <= 1 {
			out[i], b.cursors[i] = int64(b.text[at]), at+1
		} else {
			others |= bit(i)
		}
	}
	return others
}

func (b *Block) readBinaryTexts(s *step, records uint64) (others uint64) {
	t, out, isZigzag := b.text, b.Columns[s.column].Texts, s.shape.avro == avroString
	for ; records != 0; records &= records - 1 {
		i := firstOf(records)
		u, from := t.varint(b.cursors[i])
		size := int64(u)
		if isZigzag {
			size = protowire.DecodeZigZag(u)
		}
		if end := int64(from) + size; size >= 0 && size <= s.most && end <= int64(b.ends[i]) {
			if text := view(t[from:end]); t.isASCII(uint16(from), int(size)) || checkText(text) == nil {
				out[i], b.cursors[i] = text, uint16(end)
				continue
			}
		}
		others |= bit(i)
	}
	return others
}

// isASCII reports whether some bytes are ASCII without NUL.
func (t *blockText) isASCII(at uint16, size int) bool {
	found := uint64(0)
	for ; size > 8; at, size = at+8, size-8 {
		w := t.word(at, 0)
		found |= w | (w - ones)
	}
	w := t.word(at, 0)
	return (found|(w|(w-ones))&(1<<uint(8*size)-1))&highs == 0
}

// isTimestampMessage reports whether a message has exactly the fields of google.protobuf.Timestamp. A user's schema can give any message its name.
func isTimestampMessage(s *shape) bool {
	has := func(i int, name string, kind protoreflect.Kind) bool {
		f := &s.fields[i]
		return f.name == name && int(f.number) == i+1 && f.shape.proto == kind && f.oneof == 0 && f.absent.value.Int() == 0
	}
	return len(s.fields) == 2 && has(0, "seconds", protoreflect.Int64Kind) && has(1, "nanos", protoreflect.Int32Kind)
}

func (b *Block) readProtobufTimes(s *step, records uint64) (others uint64) {
	const secondsTag, nanosTag = 1 << 3, 2 << 3
	t, out := b.text, b.Columns[s.column].Numbers
	for ; records != 0; records &= records - 1 {
		i := firstOf(records)
		at := int(b.cursors[i])
		size := int(t[at])
		at, end := at+1, at+1+size
		var whole, nanos uint64
		if at < end && t[at] == secondsTag {
			whole, at = t.varint(uint16(at + 1))
		}
		if at < end && t[at] == nanosTag {
			nanos, at = t.varint(uint16(at + 1))
		}
		if size >= 0x80 || at != end || end > int(b.ends[i]) || whole > uint64(s.most) || nanos > 999_999_999 {
			others |= bit(i)
			continue
		}
		out[i], b.cursors[i] = int64(whole)*s.factor+int64(nanos/1000), uint16(end)
	}
	return others
}
