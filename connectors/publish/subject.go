package publish

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log/schemas"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file registers the Avro or Protobuf schemas of published records in the schema registry. fields.go chooses the fields from the
// subject's earlier versions. A field may have a note, which is an annotation that names its column. Earlier releases wrote no notes, so an
// existing version without them is reused where it fits.

// The names of the published records and messages.
const keyRecord, valueRecord = "Key", "Value"

// subject is the subject TOPIC-key or TOPIC-value of the schema registry, which has all versions of the schema of a topic's keys or values.
type subject struct {
	*language
	registry *schemas.Store
	// record is keyRecord or valueRecord.
	topic, record string
	// jsonColumns are the columns whose fields are marked as JSON.
	jsonColumns []int
	// lacking are the columns whose Avro fields need a textBranch: see lackingError.
	lacking []string
}

func (s subject) name() string { return s.topic + "-" + strings.ToLower(s.record) }

// registered is a schema's id, with its field for each column.
type registered struct {
	id     int32
	fields []field
}

// registerSchemas registers the schemas of a topic's values and, if the records have key columns, of its keys.
func (t *target) registerSchemas(ctx context.Context, ofKeys, ofValues subject) (keys, values registered, err error) {
	t.registering.Lock()
	defer t.registering.Unlock()
	register := func(s subject, record string, columns []int) (registered, error) {
		s.registry, s.record, s.jsonColumns = t.term.Schemas, record, t.jsonColumns()
		r, err := s.register(ctx, t.records.Relation, columns)
		if err != nil {
			return r, fmt.Errorf("subject %s: %w", s.name(), err)
		}
		return r, nil
	}
	values, err = register(ofValues, valueRecord, t.records.Value)
	if err == nil && len(t.records.Key) > 0 {
		keys, err = register(ofKeys, keyRecord, t.records.Key)
	}
	return keys, values, err
}

// jsonColumns returns the json and jsonb columns that a reader is told to parse. The schemas of keys never change, and a key must be read
// as the same column is in the value, so those columns are left out. A publication of an earlier release keeps its schemas.
func (t *target) jsonColumns() []int {
	if t.publication.Semantics < catalog.WatermarkSemantics {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(t.records.Value), func(i int) bool {
		oid := t.records.Relation.Columns[i].Type.OID
		return oid != row.JSON && oid != row.JSONB || slices.Contains(t.records.Key, i)
	})
}

// register returns the schema for some columns of a relation, and registers it if it is new. Errors: Conflict, if the schema would change the
// meaning of records; those of the registry.
func (s subject) register(ctx context.Context, rel *catalog.Relation, columns []int) (registered, error) {
	h, err := s.readHistory(ctx)
	if err != nil {
		return registered{}, err
	}
	if s.record == keyRecord {
		// A key's bytes contain the id of its schema, and compaction compares bytes. So a key keeps the schema that earlier releases derive, also
		// while members of both releases take turns to lead.
		plain := withoutNotes(assignFields(history{language: s.language}, rel, columns))
		if len(h.fields) == 0 {
			return s.registerFields(ctx, plain)
		}
		if r, err := s.find(ctx, plain); !errs.Is(err, errs.NotFound) {
			return r, err
		}
	}
	fields := assignFields(h, rel, columns)
	h.continueStrings(fields, s.lacking)
	for n, i := range columns {
		fields[n].isJSON = slices.Contains(s.jsonColumns, i)
	}
	if !slices.ContainsFunc(fields, field.isNoted) {
		if r, err := s.find(ctx, fields); !errs.Is(err, errs.NotFound) {
			return r, err
		}
		// Without any note, a field a_b could be what an earlier release made of a column "a b". One note shows that the other names are exact.
		if i := slices.IndexFunc(fields, func(f field) bool { return strings.Contains(f.name, "_") }); i >= 0 {
			fields[i].noted = true
		}
	}
	if slices.ContainsFunc(fields, h.refuses) {
		// Returning to an existing version, as after a rollback, gives no record a new meaning. A version from an earlier release has no notes.
		for _, existing := range [][]field{fields, withoutNotes(fields)} {
			if r, err := s.find(ctx, existing); !errs.Is(err, errs.NotFound) {
				return r, err
			}
		}
	}
	if s.record == valueRecord { // a key keeps the schema that earlier releases derive
		h.keepWiderTypes(fields)
	}
	for _, f := range fields {
		if past, refused := h.refusal(f); refused {
			return registered{}, errs.New(errs.Conflict, "column %q has the type %s, which is incompatible with the type %s of its field in version %d: "+
				"set another topic, or the subject's compatibility level NONE", f.column, f.typ, past.typ, past.version)
		}
	}
	r, err := s.registerFields(ctx, fields)
	if errs.Is(err, errs.Denied) { // a read-only subject cannot get the notes
		if r, err := s.find(ctx, withoutNotes(fields)); err == nil {
			return r, nil
		}
	}
	return r, err
}

func withoutNotes(fields []field) []field {
	fields = slices.Clone(fields)
	for i := range fields {
		fields[i].noted, fields[i].isJSON = false, false
	}
	return fields
}

func (s subject) proposal(fields []field) schemas.Proposal {
	return schemas.Proposal{Type: s.schemaType, Text: s.write(s.topic, s.record, fields)}
}

// find returns the version that has exactly these fields. Errors: NotFound.
func (s subject) find(ctx context.Context, fields []field) (registered, error) {
	v, err := s.registry.Find(ctx, s.name(), s.proposal(fields), false)
	if err != nil {
		return registered{}, err
	}
	return registered{v.ID, fields}, nil
}

func (s subject) registerFields(ctx context.Context, fields []field) (registered, error) {
	v, err := s.registry.Register(ctx, s.name(), s.proposal(fields))
	if err != nil {
		return registered{}, err
	}
	return registered{v.ID, fields}, nil
}

// readHistory reads the fields of all versions of the subject. It includes the deleted versions, because their records may still be in the
// topic.
func (s subject) readHistory(ctx context.Context) (history, error) {
	config, err := s.registry.Config(ctx, s.name(), true)
	if err != nil {
		return history{}, err
	}
	versions, err := s.registry.Versions(ctx, s.name(), schemas.Which{Deleted: true})
	if err != nil && !errs.Is(err, errs.NotFound) {
		return history{}, err
	}
	h := history{language: s.language, level: config.Level}
	for _, v := range slices.Backward(versions) {
		parsed, err := v.Schema()
		if err != nil || v.Type != s.schemaType {
			continue // no reader of this language can use it
		}
		for _, f := range s.read(parsed, s.record) {
			h.fields = append(h.fields, pastField{f, v.Number, v.Deleted})
		}
	}
	return h, nil
}
