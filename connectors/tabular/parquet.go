package tabular

import (
	"context"
	endian "encoding/binary"
	"errors"
	"io"
	"strings"

	"github.com/parquet-go/parquet-go/deprecated"
	"github.com/parquet-go/parquet-go/encoding/thrift"
	"github.com/parquet-go/parquet-go/format"

	"github.com/miracledb/miracledb/internal/row"
)

const (
	// maxFooterBytes bounds a Parquet file's metadata, and maxNesting the depth of its schema.
	maxFooterBytes = 256 << 20
	maxNesting     = 64
)

// parquetFile reads a Parquet file. Each top-level field is a column, and a nested field becomes JSON. The parquet-go
// library decodes metadata, codecs and encodings. This package walks the pages and assembles the rows itself, because
// the library's reader refuses several valid layouts and loses the types of nested values.
type parquetFile struct {
	file io.ReaderAt
	size int64
	meta footer
	root *field
}

// footer is the part of a file's metadata that this package needs. The library's own type is not used, because it
// requires fields that the format leaves optional.
type footer struct {
	Schema    []format.SchemaElement `thrift:"2,required"`
	RowGroups []struct {
		Columns []struct {
			MetaData chunk `thrift:"3,optional"`
		} `thrift:"1,required"`
		NumRows int64 `thrift:"3,required"`
	} `thrift:"4,required"`
	KeyValueMetadata []struct {
		Key   string `thrift:"1,optional"`
		Value string `thrift:"2,optional"`
	} `thrift:"5,optional"`
	EncryptionAlgorithm format.EncryptionAlgorithm `thrift:"8,optional"`
}

// chunk is the metadata of a column chunk, which holds one column of one row group.
type chunk struct {
	Codec                format.CompressionCodec `thrift:"4,required"`
	NumValues            int64                   `thrift:"5,required"`
	DataPageOffset       int64                   `thrift:"9,required"`
	DictionaryPageOffset int64                   `thrift:"11,optional"`
}

// field is a node of the schema.
type field struct {
	*format.SchemaElement
	children []*field
	// leaves are the primitive columns below the field. A primitive field is its own only leaf.
	leaves []*leaf
	// definition and repetition are the field's maximum definition and repetition levels. A value with a lower
	// definition level does not have the field.
	definition, repetition byte
}

func (f *field) is(r format.FieldRepetitionType) bool {
	return f.RepetitionType.Valid && f.RepetitionType.V == r
}
func (f *field) isNested() bool { return len(f.children) > 0 || f.is(format.Repeated) }

func openParquet(f io.ReaderAt, size int64, o *Options) (p *parquetFile, err error) {
	if err := o.allowOnly("Parquet"); err != nil {
		return nil, err
	}
	defer recoverDamage(&err)
	p = &parquetFile{file: f, size: size}
	if err := p.readFooter(); err != nil {
		return nil, invalid("", "the Parquet file cannot be read: %v", err)
	}
	p.findDurations()
	return p, nil
}

func (p *parquetFile) readFooter() error {
	var tail [8]byte
	if _, err := p.file.ReadAt(tail[:], p.size-8); err != nil {
		return err
	}
	length := int64(endian.LittleEndian.Uint32(tail[:]))
	if string(tail[4:]) == "PARE" {
		return errors.New("it is encrypted")
	} else if string(tail[4:]) != "PAR1" || length > min(p.size-12, maxFooterBytes) {
		return errors.New("its end is missing")
	}
	data := make([]byte, length)
	if _, err := p.file.ReadAt(data, p.size-8-length); err != nil {
		return err
	}
	in := new(thrift.CompactProtocol).NewReaderFromBytes(data)
	if err := thrift.NewDecoder(in).Decode(&p.meta); err != nil {
		return err
	}
	if p.meta.EncryptionAlgorithm.Value != nil {
		return errors.New("it is encrypted")
	}
	elements := p.meta.Schema
	var err error
	p.root, err = readField(&elements, &field{}, 0)
	return err
}

// readField consumes a field and its descendants from the schema, which Parquet stores as a depth-first list.
func readField(elements *[]format.SchemaElement, parent *field, depth int) (*field, error) {
	if len(*elements) == 0 || depth > maxNesting {
		return nil, errors.New("its schema is incomplete or too deep")
	}
	f := &field{SchemaElement: &(*elements)[0], definition: parent.definition, repetition: parent.repetition}
	*elements = (*elements)[1:]
	if depth > 0 && (f.is(format.Optional) || f.is(format.Repeated)) {
		f.definition++
	}
	if depth > 0 && f.is(format.Repeated) {
		f.repetition++
	}
	if f.NumChildren.V <= 0 {
		l, err := newLeaf(f)
		f.leaves = []*leaf{l}
		return f, err
	}
	for range f.NumChildren.V {
		child, err := readField(elements, f, depth+1)
		if err != nil {
			return nil, err
		}
		f.children = append(f.children, child)
		f.leaves = append(f.leaves, child.leaves...)
	}
	return f, nil
}

// recoverDamage, when deferred, turns a panic into an error. The library panics on some damaged files, and so does
// decoding a value that is shorter than its type requires.
func recoverDamage(err *error) {
	if fault := recover(); fault != nil {
		*err = invalid("", "the Parquet file is damaged: %v", fault)
	}
}

func (p *parquetFile) columns() (names []string, types []row.OID, named bool) {
	for _, f := range p.root.children {
		oid := row.JSONB
		if !f.isNested() {
			oid = f.leaves[0].oid
		}
		names = append(names, f.Name)
		types = append(types, oid)
	}
	return names, types, true
}

func (p *parquetFile) place() string { return "row" }

func (p *parquetFile) describe(t *Table) {
	t.Format = "Parquet"
	t.Lines = Lines{Imported: t.Rows}
	for _, l := range p.root.leaves {
		if l.truncated {
			t.Details = append(t.Details, "nanoseconds in "+l.field.Name+" are cut to microseconds")
		}
	}
}

func (p *parquetFile) forEach(ctx context.Context, do func(int64, []cell) error) error {
	cells, n := make([]cell, len(p.root.children)), int64(0)
	for i := range p.meta.RowGroups {
		group := &p.meta.RowGroups[i]
		if len(group.Columns) != len(p.root.leaves) {
			return invalid("", "the Parquet file is damaged: a row group has %d of %d columns", len(group.Columns), len(p.root.leaves))
		}
		for c, l := range p.root.leaves {
			l.begin(p.file, p.size, &group.Columns[c].MetaData)
		}
		for range group.NumRows {
			n++
			if n%1024 == 0 && ctx.Err() != nil {
				return context.Cause(ctx)
			}
			if err := p.readRow(cells); err != nil {
				return err
			}
			if err := do(n, cells); err != nil {
				return err
			}
		}
		for _, l := range p.root.leaves {
			if l.remaining > 0 && group.NumRows > 0 {
				return invalid("", "the Parquet file is damaged: column %s has more values than rows", l.field.Name)
			}
		}
	}
	return nil
}

// readRow reads the next row into cells.
func (p *parquetFile) readRow(cells []cell) (err error) {
	defer recoverDamage(&err)
	for _, l := range p.root.leaves {
		if _, repetition := l.peekLevels(); repetition != 0 {
			l.fail(errors.New("a row begins within a list"))
		}
	}
	for i, f := range p.root.children {
		switch {
		case f.is(format.Optional) && f.skipIfAbsent():
			cells[i] = cell{}
		case f.isNested():
			cells[i] = cell{string(f.appendValue(nil)), document}
		default:
			cells[i] = f.leaves[0].take()
		}
	}
	for _, l := range p.root.leaves {
		if l.err != nil {
			return invalid("", "the Parquet file cannot be read: column %s: %v", l.field.Name, l.err)
		}
	}
	return nil
}

// skipIfAbsent reports whether the field's next value is NULL or an empty repetition, and consumes the value if so.
func (f *field) skipIfAbsent() bool {
	if definition, _ := f.leaves[0].peekLevels(); definition >= f.definition {
		return false
	}
	for _, l := range f.leaves {
		l.take()
	}
	return true
}

// appendValue appends the field's next value as JSON.
func (f *field) appendValue(out []byte) []byte {
	switch {
	case f.is(format.Repeated):
		return f.appendEach(out, "[]", f.appendContent)
	case f.is(format.Optional) && f.skipIfAbsent():
		return append(out, "null"...)
	}
	return f.appendContent(out)
}

// appendEach appends the repetitions of a field between two brackets.
func (f *field) appendEach(out []byte, brackets string, one func([]byte) []byte) []byte {
	out = append(out, brackets[0])
	if f.skipIfAbsent() {
		return append(out, brackets[1])
	}
	for first := f.leaves[0]; ; out = append(out, ',') {
		if out = one(out); len(out) > maxRecord {
			first.fail(errors.New("a value is larger than 64 MiB"))
		}
		if first.remaining == 0 {
			break
		}
		if _, repetition := first.peekLevels(); repetition != f.repetition {
			break
		}
	}
	return append(out, brackets[1])
}

// appendContent appends one occurrence of a field. Older layouts of lists and maps are read by the rules in Parquet's LogicalTypes.md.
func (f *field) appendContent(out []byte) []byte {
	if len(f.children) == 0 {
		return f.leaves[0].appendJSON(out)
	}
	if inner := f.children[0]; len(f.children) == 1 && inner.is(format.Repeated) {
		_, isList := f.LogicalType.Value.(*format.ListType)
		_, isMap := f.LogicalType.Value.(*format.MapType)
		if c := f.ConvertedType; c.Valid {
			isList, isMap = isList || c.V == deprecated.List, isMap || c.V == deprecated.Map || c.V == deprecated.MapKeyValue
		}
		wraps := len(inner.children) == 1 && !inner.children[0].is(format.Repeated) && inner.Name != "array" && !strings.HasSuffix(inner.Name, "_tuple")
		switch {
		case isMap && len(inner.children) == 2:
			return inner.appendEach(out, "{}", inner.appendPair)
		case (isList || isMap) && wraps: // a map without values is a list of its keys
			return inner.appendEach(out, "[]", inner.children[0].appendValue)
		case isList:
			return inner.appendValue(out)
		}
	}
	for i, child := range f.children {
		out = append(row.AppendJSONString(append(out, "{,"[min(i, 1)]), child.Name), ':')
		out = child.appendValue(out)
	}
	return append(out, '}')
}

// appendPair appends an entry of a map. A key that is not a string is written as a string that holds its JSON text.
func (f *field) appendPair(out []byte) []byte {
	key := f.children[0].appendValue(nil)
	if key[0] != '"' {
		key = row.AppendJSONString(nil, string(key))
	}
	return f.children[1].appendValue(append(append(out, key...), ':'))
}
