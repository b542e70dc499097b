package publish

import (
	"bytes"
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/row/jsonrow"
	"github.com/miracledb/miracledb/sql/schemachange"
	"github.com/miracledb/miracledb/views/catalog"
)

// envelope has the parts of a value that debeziumEncoder has written, as JSON. A part that is missing or null is nil.
type envelope struct{ schema, before, after, source []byte }

// image is a row as it was sent in an envelope, with the envelope's schema.
type image struct{ schema, row []byte }

// encode separates the parts by a byte that JSON does not have.
func (i image) encode() []byte { return slices.Concat(i.schema, []byte{0}, i.row) }

func parseImage(encoded []byte) (i image) {
	i.schema, i.row, _ = bytes.Cut(encoded, []byte{0})
	return i
}

// topicReader reads back what publications have written to the topic of a member, which is one relation of a publication.
type topicReader struct {
	isDebezium bool
	own        sharer
	others     []sharer
}

// sharer is how the records of a member show that they are its own.
type sharer struct {
	// tag is the field of its keys, or nil. name is the fields of "source" that name its relation.
	tag, name []byte
}

func sharerOf(m *catalog.Member, rel *catalog.Relation) (s sharer) {
	if m.Tag != "" {
		s.tag = row.AppendJSONString([]byte(`"`+tagField+`":`), m.Tag)
	}
	s.name = row.AppendJSONString(append(row.AppendJSONString([]byte(`"schema":`), rel.Schema), `,"table":`...), rel.Name)
	return s
}

func newTopicReader(snap *catalog.Snapshot, r *schemachange.Records) *topicReader {
	t := &topicReader{isDebezium: r.Publication.Option("format") == "debezium", own: sharerOf(r.Member, r.Relation)}
	for _, m := range snap.Members(func(m *catalog.Member) bool { return m.Topic == r.Member.Topic && m.ID != r.Member.ID }) {
		if rel, ok := snap.ByID(m.Published()); ok {
			t.others = append(t.others, sharerOf(m, rel))
		}
	}
	return t
}

// parse splits a value. isEnvelope is false if it, or the member, has another format.
func (t *topicReader) parse(value []byte) (e envelope, isEnvelope bool) {
	if !t.isDebezium {
		return e, false
	}
	var take func(name string, part []byte) error
	take = func(name string, part []byte) error {
		if string(part) == "null" {
			return nil
		}
		switch name {
		case "payload":
			return jsonrow.Members(part, take)
		case "schema":
			e.schema = part
		case "before":
			e.before = part
		case "after":
			e.after = part
		case "source":
			e.source = part
		}
		return nil
	}
	if jsonrow.Members(value, take) != nil || !bytes.HasPrefix(e.source, []byte(`{"connector":"miracledb"`)) {
		return envelope{}, false
	}
	return e, true
}

// isOwn reports whether a record is of the member, or of a relation whose place the member takes. The first relation of a topic has no tag,
// and neither has a record without a key.
func (t *topicReader) isOwn(key []byte, e envelope) bool {
	if bytes.Contains(key, []byte(`"`+tagField+`":`)) {
		if t.own.tag != nil && bytes.Contains(key, t.own.tag) {
			return true
		}
		isTheirs := func(o sharer) bool { return o.tag != nil && bytes.Contains(key, o.tag) }
		return bytes.Contains(e.source, t.own.name) && !slices.ContainsFunc(t.others, isTheirs)
	}
	isTheirs := func(o sharer) bool {
		return key != nil && o.tag == nil || key == nil && bytes.Contains(e.source, o.name)
	}
	return !slices.ContainsFunc(t.others, isTheirs) && (t.own.tag == nil || bytes.Contains(e.source, t.own.name))
}
