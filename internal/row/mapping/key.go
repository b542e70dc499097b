package mapping

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"math"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/row/jsonrow"
)

// Keys reads the keys of records as the values of a primary key, in key order. Those are valid until the next call. It is not for
// concurrent use.
type Keys struct {
	// Mapper compiles the readers of keys that have a schema.
	*Mapper
	// Format is the relation's key_format, or auto for ParsedKeys and UndecidedKeys.
	Format string
	// guesses says that a key may be taken for a binary one.
	guesses bool
	text    *jsonrow.KeyDecoder
}

// RecognizesKeys reports whether a value of KeyFormat tells the encoding of each key from its bytes.
func RecognizesKeys(format string) bool {
	return format == "" || format == "auto" || format == ParsedKeys || format == UndecidedKeys
}

// NewKeys returns a reader for s.Key, which must not be empty.
func NewKeys(s *row.Schema, o Options) *Keys {
	key, keyOptions := &row.Schema{}, Options{Relation: o.Relation, Released: o.Released, Session: o.Session}
	for n, i := range s.Key {
		key.Columns, key.Key = append(key.Columns, s.Columns[i]), append(key.Key, n)
		keyOptions.Columns = append(keyOptions.Columns, nil)
		if i < len(o.Columns) {
			keyOptions.Columns[n] = o.Columns[i]
		}
	}
	text := o.Session
	text.Released = o.Released
	format := o.Relation[KeyFormat]
	k := &Keys{Mapper: New(key, keyOptions), Format: format, text: jsonrow.NewKeyDecoder(s, text)}
	if RecognizesKeys(format) {
		k.Format, k.guesses = "auto", format != ParsedKeys
	}
	return k
}

// Framed reads a key that has a schema.
func (k *Keys) Framed(w *Writer, payload []byte) (Record, error) {
	d, err := w.open(payload)
	if err != nil {
		return Record{}, err
	}
	return k.complete(k.fields(d))
}

// IsNull reports whether a key of one column is valid under its schema, and has NULL for that column.
func (k *Keys) IsNull(w *Writer, payload []byte) bool {
	d, err := w.open(payload)
	if err != nil {
		return false
	}
	r, err := k.fields(d)
	return err == nil && r.Row[0].IsNull()
}

// Decode reads a key without a schema. guessed is set if the key was recognized only by its appearance, as the output of one of Kafka's
// binary serializers or as Kafka Connect's Struct{…}.
func (k *Keys) Decode(key []byte) (values row.Row, guessed bool, err error) {
	k.begin(len(key))
	var r Record
	single := len(k.columns) == 1
	switch {
	case k.Format == "binary":
		r, err = k.binary(key)
	case k.Format == "json":
		r, err = k.object(key)
	case k.Format == "string" && single:
		r, err = k.single(scalar(row.Text, row.NewText(view(key))))
	case single && k.columns[0].json:
		// The first parse only applies the record's limit on the growth of numbers, which k.text lacks.
		if _, err = k.format().ParseText(k.columns[0].typ, view(key)); !errs.Is(err, errs.Limit) {
			r.Row, err = k.text.Decode(key)
		}
	case !single && !LooksLikeStruct(key), len(key) > 0 && key[0] == '{' && json.Valid(key):
		r, err = k.object(key)
	default:
		if r, err = k.complete(k.connectStruct(key)); err == nil || !single {
			return r.Row, true, err
		}
		if r, err = k.bare(key); err != nil {
			if values, ok := k.Guess(key); ok {
				return values, true, nil
			}
		}
	}
	r, err = k.complete(r, err)
	return r.Row, false, err
}

// Guess reads a key that is not text as Kafka's serializer for the column's type writes it.
func (k *Keys) Guess(key []byte) (values row.Row, ok bool) {
	if !k.guesses || utf8.Valid(key) && !bytes.ContainsFunc(key, unicode.IsControl) {
		return nil, false
	}
	if k.columns[0].kind == row.KindNumeric { // a long and a double have the same size
		return nil, false
	}
	k.begin(len(key))
	r, err := k.binary(key)
	return r.Row, err == nil
}

// complete refuses a key that leaves a column without a value.
func (k *Keys) complete(r Record, err error) (Record, error) {
	if err != nil {
		return Record{}, err
	}
	for i, v := range r.Row {
		if v.IsNull() {
			return Record{}, invalid("the key has no value for \"%s\"", k.schema.Columns[i].Name)
		}
	}
	return r, nil
}

func (k *Keys) object(key []byte) (Record, error) {
	d, err := jsonObject(key)
	if err != nil {
		return Record{}, invalid("the key is not a JSON object with the fields of the primary key")
	}
	return k.fields(d)
}

// fields reads a key in any format. Of the envelopes it can have Kafka Connect's only.
func (k *Keys) fields(d datum) (_ Record, err error) {
	s := &k.outer
	if !d.hasFields() {
		return k.single(d)
	}
	if err = k.match(&d, s); err == nil && isConnect(&d, s) && s.filled < len(k.columns) {
		if d, err = k.connectPayload(s); err == nil && !d.hasFields() {
			return k.single(d)
		} else if err == nil {
			err = k.match(&d, s)
		}
	}
	switch {
	case err != nil:
		return Record{}, err
	case s.filled == 0 && d.meaning() != plain:
		return k.single(d)
	case s.filled == 0 && len(k.columns) == 1 && k.hasColumn("_id"):
		return k.documentID(d)
	}
	return k.plain(s)
}

// documentID reads the key of Debezium's MongoDB connector, whose field "id" has the document's _id as extended JSON in a string.
func (k *Keys) documentID(key datum) (Record, error) {
	f, err := k.pick(&key, "id")
	if err != nil {
		return Record{}, err
	}
	if id := bytes.TrimSpace([]byte(text(&f[0]))); json.Valid(id) && utf8.Valid(id) {
		f[0] = jsonDatum(id, formatMongo, nil)
	}
	return k.single(f[0])
}

// bare reads the key of one column as a JSON scalar or as PostgreSQL's text.
func (k *Keys) bare(key []byte) (r Record, err error) {
	if !k.columns[0].optioned && !k.conventions {
		r.Row, err = k.text.Decode(key)
		return r, err
	}
	// For a column of text or bytes, only a quoted key is JSON: 12 and true are taken as they are written.
	isStringColumn := k.columns[0].kind == row.KindText || k.columns[0].kind == row.KindBytes
	if id := bytes.TrimSpace(key); json.Valid(id) && utf8.Valid(id) && (id[0] == '"' || !isStringColumn) {
		return k.single(jsonDatum(id, formatJSON, nil))
	}
	return k.single(scalar(row.Text, row.NewText(view(key))))
}

// binary reads what ShortSerializer, IntegerSerializer, LongSerializer, FloatSerializer, DoubleSerializer, BooleanSerializer and
// ByteArraySerializer write.
func (k *Keys) binary(key []byte) (Record, error) {
	c := &k.columns[0]
	float := c.kind == row.KindFloat
	switch size := len(key); {
	case len(k.columns) > 1:
	case c.kind == row.KindBytes, c.kind == row.KindUUID, c.kind == row.KindText && k.Format == "binary":
		return k.single(scalar(row.Bytea, row.NewBytes(key)))
	case c.kind == row.KindText:
	case size == 1 && key[0] <= 1:
		return k.single(scalar(row.Bool, row.NewBool(key[0] == 1)))
	case size == 4 && float:
		return k.single(scalar(row.Float4, row.NewFloat(float64(math.Float32frombits(binary.BigEndian.Uint32(key))))))
	case size == 8 && float:
		return k.single(scalar(row.Float8, row.NewFloat(math.Float64frombits(binary.BigEndian.Uint64(key)))))
	case size == 2:
		return k.single(scalar(row.Int8, row.NewInt(int64(int16(binary.BigEndian.Uint16(key))))))
	case size == 4:
		return k.single(scalar(row.Int8, row.NewInt(int64(int32(binary.BigEndian.Uint32(key))))))
	case size == 8:
		return k.single(scalar(row.Int8, row.NewInt(int64(binary.BigEndian.Uint64(key)))))
	}
	return Record{}, invalid("a binary key of %d bytes does not fit the primary key", len(key))
}

var (
	structPrefix = []byte("Struct{")
	errNoStruct  = invalid("the key is not a Struct{…}")
)

// LooksLikeStruct reports whether a key begins as Kafka Connect's Struct{…} does.
func LooksLikeStruct(key []byte) bool { return bytes.HasPrefix(key, structPrefix) }

// connectStruct reads Struct{a=1,b=x}, which Kafka Connect's StringConverter writes. It has no escapes, so a comma begins a field only
// before the name of a column.
func (k *Keys) connectStruct(key []byte) (Record, error) {
	if !bytes.HasPrefix(key, structPrefix) || key[len(key)-1] != '}' || !utf8.Valid(key) {
		return Record{}, errNoStruct
	}
	var names []string
	var values [][]string
	for piece := range strings.SplitSeq(string(key[len(structPrefix):len(key)-1]), ",") {
		name, value, ok := strings.Cut(piece, "=")
		beginsField := ok && (k.hasColumn(name) || len(names) == 0 || strings.HasPrefix(name, "__dbz__"))
		if beginsField {
			names, values = append(names, name), append(values, []string{value})
		} else if len(names) > 0 {
			values[len(values)-1] = append(values[len(values)-1], piece)
		}
	}
	object := []byte{'{'}
	for i, name := range names {
		if i > 0 {
			object = append(object, ',')
		}
		object = row.AppendJSONString(append(row.AppendJSONString(object, name), ':'), strings.Join(values[i], ","))
	}
	return k.fields(datum{kind: kindRecord, raw: append(object, '}')})
}
