package ingest

import (
	"context"

	"github.com/hamba/avro/v2"
	"github.com/jeroenrinzema/psql-wire/codes"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row/mapping"
	"github.com/miracledb/miracledb/internal/schema"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/schemas"
)

// Writers looks up the schemas that records were written with. schemas.Store implements it. An error means that the log could not be read,
// and never that a record is invalid.
type Writers interface {
	Writer(ctx context.Context, id int32, before log.Position) (*schemas.Content, bool, error)
	Relatives(ctx context.Context, c *schemas.Content, before log.Position) ([]*schemas.Content, error)
}

// maxWriters bounds the compiled decoders of a codec: a producer may name another id, or message, in each record.
const maxWriters = 256

// writerKey names what a decoder is compiled for: a schema's id and, for Protobuf, the message in it.
type writerKey struct {
	id      int32
	message string
}

// schemaReaders finds the readers of values or keys in the wire format of Confluent's clients. Such a frame is a zero byte, a schema id, and a
// payload that was written with that schema.
type schemaReaders struct {
	writers Writers
	mapper  *mapping.Mapper
	before  log.Position
	// readsNotes is set unless the definition is of an earlier release, which ignores schema.Note.
	readsNotes bool
	// known caches the schemas that the current append has named. compiled is kept across appends.
	known    map[int32]writerSchema
	compiled map[writerKey]compiledWriter
	// registryErr is the error of reading the registry's log. No record can be accepted or rejected then.
	registryErr error
}

type writerSchema struct {
	*schema.Schema
	relatives []*schemas.Content
}

// compiledWriter is a cached reader. It is valid while the number of schemas that are related to its own (Writers.Relatives) is unchanged,
// as that list only grows.
type compiledWriter struct {
	*mapping.Writer
	relatives int
}

// begin restricts lookups to the schemas that were registered before a Position.
func (r *schemaReaders) begin(before log.Position) {
	r.before = before
	clear(r.known)
}

func frameError(format string, args ...any) error {
	return errs.SQL(codes.InvalidBinaryRepresentation, format, args...)
}

// find returns the reader and the payload of a frame. The reader is nil for a JSON schema. The schema must be of type want, unless that is
// "".
func (r *schemaReaders) find(frame []byte, want schema.Type) (*mapping.Writer, []byte, error) {
	id, payload, ok := schema.Frame(frame)
	if !ok {
		return nil, nil, frameError("the record does not begin with a schema id (byte 0 and four bytes of id)")
	}
	x, err := r.schema(id)
	switch {
	case err != nil:
		return nil, nil, err
	case want != "" && x.Type != want:
		return nil, nil, frameError("schema id %d is of type %s, not %s", id, x.Type, want)
	case x.Type == schema.JSON:
		return nil, payload, nil
	}
	key := writerKey{id: id}
	var indexes []int32
	if rest := payload; x.Type == schema.Protobuf {
		if indexes, payload, err = schema.Indexes(payload); err != nil {
			return nil, nil, err
		}
		key.message = string(rest[:len(rest)-len(payload)])
	}
	c, ok := r.compiled[key]
	if !ok || c.relatives != len(x.relatives) {
		if c.Writer, err = r.compile(x, indexes); err != nil {
			return nil, nil, err
		}
		r.annotate(c.Writer, x.Schema)
		if r.compiled == nil || len(r.compiled) >= maxWriters {
			r.compiled = map[writerKey]compiledWriter{}
		}
		r.compiled[key] = compiledWriter{c.Writer, len(x.relatives)}
	}
	return c.Writer, payload, nil
}

func (r *schemaReaders) annotate(w *mapping.Writer, s *schema.Schema) {
	if !r.readsNotes {
		return
	}
	for name, note := range s.Notes() {
		if note != (schema.Note{}) {
			w.Annotate(name, note.Column, note.IsJSON)
		}
	}
}

// countFields returns the number of fields of the Avro record or Protobuf message in a frame.
func (r *schemaReaders) countFields(frame []byte) (n int, known bool) {
	id, payload, _ := schema.Frame(frame)
	x, err := r.schema(id)
	if err != nil || x.Type == schema.JSON {
		return 0, false
	}
	if x.Type == schema.Avro {
		if record, ok := x.Avro.(*avro.RecordSchema); ok {
			return len(record.Fields()), true
		}
		return 1, true
	}
	indexes, _, err := schema.Indexes(payload)
	if err != nil {
		return 0, false
	}
	message, err := x.Message(indexes)
	if err != nil {
		return 0, false
	}
	return message.Fields().Len(), true
}

func (r *schemaReaders) schema(id int32) (x writerSchema, err error) {
	if x, ok := r.known[id]; ok {
		return x, nil
	}
	if r.writers == nil {
		return x, frameError("schema id %d cannot be looked up", id)
	}
	c, ok, err := r.writers.Writer(context.Background(), id, r.before)
	if err == nil && ok {
		x.relatives, err = r.writers.Relatives(context.Background(), c, r.before)
	}
	if err != nil {
		r.registryErr = err
		return x, err
	}
	if !ok {
		return x, frameError("schema id %d is not registered", id)
	}
	if x.Schema, err = c.Schema(); err != nil {
		return x, frameError("schema id %d cannot be read: %v", id, err)
	}
	if r.known == nil {
		r.known = map[int32]writerSchema{}
	}
	r.known[id] = x
	return x, nil
}

func (r *schemaReaders) compile(x writerSchema, indexes []int32) (*mapping.Writer, error) {
	var avros []avro.Schema
	var files []protoreflect.FileDescriptor
	for _, c := range x.relatives {
		if s, err := c.Schema(); err == nil && s.Type == schema.Avro {
			avros = append(avros, s.Avro)
		} else if err == nil {
			files = append(files, s.File)
		}
	}
	if x.Type == schema.Avro {
		return r.mapper.Avro(x.Avro, avros), nil
	}
	message, err := x.Message(indexes)
	if err != nil {
		return nil, err
	}
	return r.mapper.Protobuf(message, files), nil
}

// formatOf is the type of schema that a relation's values have, "" for JSON, which needs none.
func formatOf(format string) schema.Type {
	return map[string]schema.Type{"avro": schema.Avro, "protobuf": schema.Protobuf}[format]
}
