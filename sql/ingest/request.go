package ingest

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/row/mapping"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// A client that waits for the outcome of its records, as over HTTP, has them read before the append. Judge says whether a record can be appended
// as it is. Otherwise a statement writes the row that Request returns. Both read the record by the code that the applier uses.

// Verdict is what would become of a record.
type Verdict struct {
	// Reason says why it would be rejected, or is "".
	Reason  string
	Deletes bool
	// Partition is where it belongs.
	Partition int32
}

// Judge reads a record for a partition. If the topic has n > 0 partitions to choose from, an event or a row of a sharded stream gets the one
// in which SQL would put it.
func (c *Codec) Judge(r record.Record, partition, n int32) (Verdict, error) {
	at := Place{Topic: c.Relation.Topic, Partition: partition}
	c.begin(at)
	decoded, effect, reason := c.decode(r, at)
	if err := c.takeRegistryErr(); err != nil || reason != "" || effect != writesRow {
		return Verdict{Reason: reason, Deletes: effect == deletesRow, Partition: partition}, err
	}
	switch column := hashedColumn(c.Relation); {
	case n == 0 || c.decoder == nil:
	case c.Relation.Events != nil:
		m := c.decoder.metadata
		key, err := m.AppendKey(nil, decoded)
		if err != nil {
			return Verdict{}, err
		}
		at.Partition = PartitionBy(c.Relation.Options[mapping.Partitioner], m.partitioningKey(c.Relation, decoded, key), n)
	case column >= 0 && c.Relation.PlacedByKey():
		at.Partition = ShardPartition(c.Relation, decoded[column])
	}
	return Verdict{Reason: cmp.Or(c.canonicalKeyFault(decoded, r.Key, at), c.placement.fault(decoded, at.Partition)), Partition: at.Partition}, nil
}

// ExamineKey adds what the key of a record shows to the evidence of the records before it.
func (c *Codec) ExamineKey(r record.Record, e *KeyEvidence) {
	if m := c.decoder; m != nil && m.maySettle && r.Key != nil {
		m.begin(Place{})
		m.evidence = *e
		m.noteKey(&r)
		*e = m.evidence
	}
}

// InSession returns a codec that reads texts, and computes now(), by the settings of a session. It is c if those cannot change a row.
func (c *Codec) InSession(s expr.Settings) (*Codec, error) {
	different := s.Differences(expr.Settings{}) &^ expr.OtherStyles
	reads := func(col catalog.Column) bool {
		return row.ScalarOf(col.Type.OID) == row.Record || col.Type.Composite() != 0 || different.Has(expr.SettingsOfType(col.Type.OID))
	}
	if different == 0 || c.decoder == nil || len(c.nowDefaults) == 0 && !slices.ContainsFunc(c.Relation.Columns, reads) {
		return c, nil
	}
	return compile(c.Relation, c.rules, c.writers, row.Format{Location: s.Zone, Dates: s.Dates, Style: s.Style})
}

// ChecksBySession reports whether a statement checks the relation's rows by the settings of its session.
func (c *Codec) ChecksBySession() bool {
	return slices.ContainsFunc(c.rules.Checks, func(check Check) bool { return check.InSession != nil })
}

// RequestsAlike reports whether two codecs of a relation read the same change from a record.
func (c *Codec) RequestsAlike(other *Codec, r record.Record) bool {
	a, errA := c.Request(r)
	b, errB := other.Request(r)
	if errA != nil || errB != nil || !slices.Equal(a.Columns, b.Columns) {
		return false
	}
	return !slices.ContainsFunc(a.Columns, func(i int) bool { return !bytes.Equal(rows.Encode(a.Row[i:i+1]), rows.Encode(b.Row[i:i+1])) })
}

// Requested is the change that a record asks for, before computed defaults, triggers, generated columns and constraints.
type Requested struct {
	// Event has the row, of which a delete has only the key, and the conditions of an event.
	Event
	Deletes bool
	// Columns are those that the record or a constant default has filled, in ascending order.
	Columns []int
}

// Request reads a record for a statement. Errors: Invalid if it is not a row of the relation.
func (c *Codec) Request(r record.Record) (out Requested, _ error) {
	rel, m := c.Relation, c.decoder
	if m == nil {
		return out, errs.New(errs.Unavailable, "%q still reads records by the rules of an earlier release", rel.Name)
	}
	const unknown = -1
	at := Place{Topic: rel.Topic, Partition: unknown}
	r.Offset = unknown
	c.begin(at)
	m.leavesDefaults = true
	into, deletes, reason := m.decodeChange(r, at, false)
	m.leavesDefaults = false
	if err := c.takeRegistryErr(); err != nil {
		return out, err
	}
	if reason == "" && !deletes && c.rowID >= 0 && !c.generatedRowID {
		reason = "only the server sets the column " + rel.Columns[c.rowID].Name
	}
	for i := 0; i < len(r.Headers) && reason == "" && rel.Events != nil; i++ {
		if want := out.readCondition(r.Headers[i], &into[c.system.revision]); want != "" {
			reason = "header " + string(r.Headers[i].Key) + " is invalid: want " + want
		}
	}
	if reason != "" {
		return out, errs.New(errs.Invalid, "%q refuses the record: %s", rel.Name, validText(reason))
	}
	for i := 0; m.metadata != nil && i < len(m.metadata.Columns); i++ {
		column := &m.metadata.Columns[i]
		if v := into[column.Index]; (column.Part == mapping.Partition || column.Part == mapping.Offset) && !v.IsNull() && v.Int() == unknown {
			into[column.Index] = row.Null // as in any row of SQL, until the commit
		}
	}
	out.Row, out.Deletes = into, deletes
	for i := range rel.Columns {
		column := &rel.Columns[i]
		statesRevision := rel.Events != nil && i == rel.Events.Revision && !into[i].IsNull()
		if statesRevision || !column.Hidden && !column.Dropped && column.Generated == "" && !isMissing(into[i]) {
			out.Columns = append(out.Columns, i)
		}
	}
	return out, nil
}

// FindGenerated returns a generated column for which a record has a value, or nil. It is nil for a record that is no row, too.
func (c *Codec) FindGenerated(r record.Record) *catalog.Column {
	if len(c.rules.Generated) == 0 {
		return nil
	}
	asked, err := c.Request(r)
	if err != nil || asked.Deletes {
		return nil
	}
	for _, g := range c.rules.Generated {
		mayBeOfKey := r.Key != nil && slices.Contains(c.Relation.Key, g.Column)
		if v := asked.Row[g.Column]; !v.IsNull() && !isMissing(v) && !mayBeOfKey {
			return &c.Relation.Columns[g.Column]
		}
	}
	return nil
}
