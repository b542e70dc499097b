package ingest

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/row/mapping"
	"github.com/miracledb/miracledb/internal/schema"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/log/schemas"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file infers a CREATE TABLE statement for an existing topic from a sample of its records: the columns, their types, the format and
// the key. It proposes a primary key only if the topic is compacted, has tombstones or has Debezium's envelope, and otherwise an
// append-only stream.

// A proposal looks at the newest records of a topic, up to these bounds.
const (
	sampleRecords = 1000
	sampleBytes   = int(16 * limit.MiB)
)

// Proposal is a declaration for a topic.
type Proposal struct {
	SQL   string   `json:"sql" doc:"a CREATE TABLE statement, after the notes as comments"`
	Notes []string `json:"notes,omitempty" doc:"which fields have no column, and what is a guess"`
	// Sampled and Unreadable count the records that were looked at, and those of them that no declaration would read.
	Sampled    int `json:"sampled" doc:"number of newest records that were examined"`
	Unreadable int `json:"unreadable" doc:"how many of them no declaration can read"`
}

// proposer infers columns, key and format from the sampled records of a topic.
type proposer struct {
	survey        *mapping.Survey
	schemas       schemaReaders
	format        schema.Type
	hasTombstones bool
	Proposal
}

// Propose writes a CREATE TABLE for a topic from its newest records. If they have no fields, it uses the registry's subjects TOPIC-value and
// TOPIC-key.
//
// Errors: Invalid when neither source has any fields, and those of the log.
func Propose(ctx context.Context, l log.Log, registry *schemas.Store, topic log.Topic) (Proposal, error) {
	p := &proposer{survey: mapping.NewSurvey()}
	p.schemas = schemaReaders{writers: registry, mapper: p.survey.Mapper, readsNotes: true}
	var records []record.Record
	err := sample(ctx, l, topic, func(_ int32, r record.Record) {
		records = append(records, record.Record{Timestamp: r.Timestamp, Key: slices.Clone(r.Key), Value: slices.Clone(r.Value)})
	})
	if err != nil {
		return Proposal{}, err
	}
	for _, r := range slices.Backward(records) {
		p.add(r)
		if p.schemas.registryErr != nil {
			return Proposal{}, p.schemas.registryErr
		}
	}
	if len(p.survey.Fields) == 0 {
		if w, t := p.latest(ctx, registry, topic.Name+"-value"); w != nil {
			p.format = t
			p.survey.Schema(w)
		}
		if w, _ := p.latest(ctx, registry, topic.Name+"-key"); w != nil && len(p.survey.Fields) > 0 {
			p.survey.KeySchema(w)
		}
	}
	if len(p.survey.Fields) == 0 {
		return Proposal{}, errs.New(errs.Invalid, "topic %s has no JSON, Avro or Protobuf record with fields, and no such schema under the subject %s-value", topic.Name, topic.Name)
	}
	statement := p.statement(topic)
	for _, note := range p.Notes {
		p.SQL += "-- " + note + "\n" // names are quoted, so a note has no line break
	}
	p.SQL += statement
	return p.Proposal, nil
}

// sample visits the newest committed records of each partition, the oldest first.
func sample(ctx context.Context, l log.Log, topic log.Topic, visit func(partition int32, r record.Record)) error {
	var it record.Iterator
	size := 0
	for i := range topic.Partitions {
		p := log.Partition{Topic: topic.ID, Index: i}
		b, err := l.Bounds(p)
		if err != nil {
			return err
		}
		r, err := record.ReadCommittedFrom(l, p, b.Stable-int64(max(sampleRecords/topic.Partitions, 4)))
		if err != nil {
			return err
		}
		for size < sampleBytes && r.Next(ctx) {
			if err := it.Reset(r.Batch()); err != nil {
				return err
			}
			for size < sampleBytes && it.Next() {
				if one := it.Record(); r.Within(one.Offset) {
					size += len(one.Key) + len(one.Value)
					visit(i, one)
				}
			}
		}
		if err := r.Err(); err != nil {
			return err
		}
	}
	return nil
}

// open returns the reader of a value or key, nil for JSON, with the type of its schema and its payload.
func (p *proposer) open(b []byte) (*mapping.Writer, schema.Type, []byte, error) {
	id, _, framed := schema.Frame(b)
	if !framed {
		return nil, "", b, nil
	}
	w, payload, err := p.schemas.find(b, "")
	if w == nil {
		return nil, "", payload, err
	}
	return w, p.schemas.known[id].Type, payload, nil
}

func (p *proposer) add(r record.Record) {
	p.Sampled++
	if r.Value == nil {
		p.hasTombstones = p.hasTombstones || r.Key != nil
		return
	}
	w, format, payload, err := p.open(r.Value)
	if err == nil && p.format != "" && format != "" && format != p.format {
		err = errs.New(errs.Invalid, "a topic has one format")
	}
	if err == nil {
		err = p.survey.Value(w, payload)
	}
	if err != nil {
		p.Unreadable++
		return
	}
	if format != "" {
		p.format = format
	}
	if w, _, payload, err = p.open(r.Key); err != nil {
		w, payload = nil, r.Key
	}
	if r.Key != nil {
		p.survey.RecordKey(w, payload)
	}
}

// latest returns the reader of a subject's newest version, nil when it has none in Avro or Protobuf.
func (p *proposer) latest(ctx context.Context, registry *schemas.Store, subject string) (*mapping.Writer, schema.Type) {
	versions, err := registry.Versions(ctx, subject, schemas.Which{})
	if err != nil || len(versions) == 0 {
		return nil, ""
	}
	w, t, _, _ := p.open(append(schema.AppendFrame(nil, versions[len(versions)-1].ID), 0)) // for Protobuf, the first message
	return w, t
}

// maxName is the length of PostgreSQL's names.
const maxName = 63

// note adds a remark to the proposal.
func (p *proposer) note(format string, args ...any) {
	p.Notes = append(p.Notes, fmt.Sprintf(format, args...))
}

// invalidNameReason returns the reason why a column cannot have a name, or "" if it can.
func invalidNameReason(name string) string {
	switch {
	case name == "" || strings.ContainsFunc(name, unicode.IsControl):
		return "its name is empty or has control characters"
	case len(name) > maxName:
		return fmt.Sprintf("its name has more than %d bytes", maxName)
	case catalog.ReservedColumn(name):
		return "its name is that of a system column"
	}
	return ""
}

// columnNames returns the column name of each field, in lower case unless that collides with another field. A field whose name is unfit is
// left out, with a note.
func (p *proposer) columnNames(fields []*mapping.Surveyed) map[string]string {
	folded, names := map[string]int{}, map[string]string{}
	for _, f := range fields {
		folded[strings.ToLower(f.Name)]++
	}
	for _, f := range fields {
		name := f.Name
		if low := strings.ToLower(name); folded[low] == 1 && invalidNameReason(low) == "" {
			name = low
		}
		if why := invalidNameReason(name); why != "" {
			p.note("The field %.200q has no column, and is ignored: %s.", f.Name, why)
		} else {
			names[f.Name] = expr.QuoteIdent(name)
		}
	}
	if p.survey.Overflowed {
		p.note("Further fields have no columns, and are ignored: there are more than a table can have.")
	}
	return names
}

// key returns the fields of the primary key, or none to propose a stream. It may add a field for a key that is not in the value.
func (p *proposer) key(topic log.Topic) []string {
	s := p.survey
	if _, compacted := topic.Cleanup(); !compacted && !p.hasTombstones && s.Envelope != "debezium" {
		return nil
	}
	f, bare := s.BareKey()
	if len(s.Key) > 0 || !bare {
		return s.Key
	}
	if f == nil {
		f = &mapping.Surveyed{Name: "record_key", Type: row.T(row.Text)}
		s.Fields = slices.Insert(slices.DeleteFunc(s.Fields, func(o *mapping.Surveyed) bool { return o.Name == f.Name }), 0, f)
	}
	return []string{f.Name}
}

func (p *proposer) statement(topic log.Topic) string {
	key := slices.Clone(p.key(topic))
	names := p.columnNames(p.survey.Fields)
	var lines, options []string
	for _, f := range p.survey.Fields {
		typ := f.Type.String()
		switch {
		case names[f.Name] == "":
			continue
		case f.Type.OID == 0:
			typ = "text"
		case f.Type.OID == row.Int8 && f.Unit != "" && !slices.Contains(key, f.Name):
			typ = fmt.Sprintf("%s OPTIONS (%s '%s')", row.T(row.TimestampTZ), mapping.EpochUnit, f.Unit)
			p.note("The field %q is taken for %s since 1970 by its name and size. If it is not a time, make it bigint.", f.Name, f.Unit)
		}
		lines = append(lines, "  "+names[f.Name]+" "+typ)
	}
	for i := range key {
		key[i] = names[key[i]]
	}
	if len(key) > 0 && !slices.Contains(key, "") {
		lines = append(lines, "  PRIMARY KEY ("+strings.Join(key, ", ")+")")
	} else {
		options = append(options, "append_only")
		if len(key) > 0 {
			p.note("This is a stream, which rejects deletes: a field of the records' key has no column.")
		}
	}
	options = append(options, "topic = '"+topic.Name+"'", catalog.KeepTopic) // a topic's name has no quotes
	if p.format != "" {
		options = append(options, "format = '"+strings.ToLower(string(p.format))+"'")
	}
	if p.survey.Envelope != "" {
		options = append(options, mapping.Envelope+" = '"+p.survey.Envelope+"'")
	}
	table := strings.ToLower(strings.NewReplacer(".", "_", "-", "_").Replace(topic.Name))
	return fmt.Sprintf("CREATE TABLE %s (\n%s\n) WITH (%s);", expr.QuoteIdent(table[:min(len(table), maxName-len("__rejected"))]), strings.Join(lines, ",\n"), strings.Join(options, ", "))
}
