package ingest

import (
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/row/mapping"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/views/catalog"
)

// Rereader decodes some columns of a stream from records that are stored already. Their other fields may be from an earlier definition, and
// no constraint applies to a part of a row.
type Rereader struct{ codec *Codec }

// NewRereader returns the Rereader of some columns. compile returns the Codec of a definition.
func NewRereader(stream *catalog.Relation, columns []int, compile func(*catalog.Relation) (*Codec, error)) (Rereader, error) {
	// The other columns stay in the definition, because they decide whether a record is an envelope, and which field is whose.
	loose, unwanted := *stream, make([]bool, len(stream.Columns))
	loose.Checks, loose.Events, loose.Since, loose.Columns = nil, nil, log.Position{}, slices.Clone(stream.Columns)
	sourceOf := func(column int) mapping.Part { return mapping.SourceOf(stream.Columns[column].Options).Part }
	readsKey := slices.ContainsFunc(columns, func(column int) bool { return sourceOf(column) == mapping.Key })
	for i := range loose.Columns {
		c := &loose.Columns[i]
		unwanted[i] = !slices.Contains(columns, i)
		c.NotNull, c.Domain, c.Const, c.Default = false, nil, nil, ""
		switch isPartOfKey := readsKey && sourceOf(i) == mapping.Key; {
		case !unwanted[i]:
			c.Default = "DEFAULT" // A default that is not constant marks an absent field.
		case sourceOf(i) != "" && !isPartOfKey:
			c.Options = map[string]string{mapping.Metadata: "none"}
		}
	}
	codec, err := compile(&loose)
	if err != nil {
		return Rereader{}, err
	}
	codec.scratchRow, codec.decoder.leavesDefaults, codec.decoder.values.Unwanted = make(row.Row, len(loose.Columns)), true, unwanted
	codec.begin(Place{Topic: stream.Topic})
	return Rereader{codec}, nil
}

// Read decodes a record, or returns the reason why it cannot. The row is valid until the next call, and IsAbsent recognizes the columns for
// which the record has no field.
func (r Rereader) Read(stored record.Record, partition int32) (_ row.Row, reason string, _ error) {
	into, _, reason := r.codec.decoder.decodeChange(stored, Place{Topic: r.codec.Relation.Topic, Partition: partition}, true)
	return into, reason, r.codec.takeRegistryErr()
}

// IsAbsent reports whether a value from a Rereader stands for a field that the record lacks.
func IsAbsent(v row.Value) bool { return isMissing(v) }
