package restate

import (
	"context"
	"math"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/catalog"
)

// records decodes some columns again from the records of stored events.
type records struct {
	*catalog.Restatement
	log log.Log
	// wanted decodes the columns Reread. none decodes no column, and so tells whether a record is readable at all.
	wanted, none ingest.Rereader
	cursors      map[int32]*cursor
	// whole decodes all columns, into batch. fields is the result of peekFields.
	whole  *ingest.Codec
	batch  decodedBatch
	fields row.Row
	// partition, offset and position are the numbers of the system columns.
	partition, offset, position int
	// isSQL says whether SQL has written the append with the sequence asked.
	asked uint64
	isSQL bool
}

func newRecords(env Env, r *catalog.Restatement) (_ *records, err error) {
	x := &records{Restatement: r, log: env.Log, cursors: map[int32]*cursor{}, partition: r.Before.SystemColumn(catalog.SystemPartition),
		offset: r.Before.SystemColumn(catalog.SystemOffset), position: r.Before.SystemColumn(catalog.SystemPosition)}
	if x.wanted, err = ingest.NewRereader(r.After, r.Reread, env.Codec); err != nil {
		return nil, err
	}
	if x.whole, err = env.Codec(r.After); err != nil {
		return nil, err
	}
	x.fields = make(row.Row, len(r.After.Columns))
	x.none, err = ingest.NewRereader(r.After, nil, env.Codec)
	return x, err
}

// CanFindRecords reports whether a stream has the system columns that lead from an event to its record.
func CanFindRecords(stream *catalog.Relation) bool {
	return min(stream.SystemColumn(catalog.SystemPartition), stream.SystemColumn(catalog.SystemOffset), stream.SystemColumn(catalog.SystemPosition)) >= 0
}

// hasRecord reports whether a record was in the topic when the Restatement was defined.
func (x *records) hasRecord(partition int32, offset int64) bool {
	return int(partition) >= len(x.Starts) || offset >= x.Starts[partition]
}

// fill sets the columns of an event for which its record has a field. fields has those if they are known, and is otherwise nil. refusal says
// why that cannot be done, and err is a failure of the log.
func (x *records) fill(ctx context.Context, event, fields row.Row, p *Program) (refusal, err error) {
	partition, offset, isPlaced := placeOf(event, x.partition, x.offset)
	var r record.Record
	var reason string
	if fields == nil {
		found := isPlaced && x.hasRecord(partition, offset)
		if found {
			if r, found, err = x.cursorOf(partition).find(ctx, offset); err != nil {
				return nil, err
			}
		}
		if !found {
			p.Unread++
			return nil, nil
		}
		if fields, reason, err = x.wanted.Read(r, partition); err != nil {
			return nil, err
		}
	}
	isNews := reason != ""
	for i := 0; i < len(x.Reread) && !isNews; i++ {
		v := fields[x.Reread[i]]
		isNews = !ingest.IsAbsent(v) && p.differs(x.Reread[i], event[x.Reread[i]], v)
	}
	if !isNews {
		return nil, nil
	}
	if x.Produced {
		if isSQL, err := x.isFromSQL(ctx, uint64(event[x.position].Int())); isSQL || err != nil {
			return nil, err
		}
	}
	if reason != "" {
		return x.refuse(r, partition, reason)
	}
	for _, column := range x.Reread {
		if !ingest.IsAbsent(fields[column]) {
			event[column] = fields[column]
		}
	}
	return nil, nil
}

// refuse returns the refusal for a record that does not decode. A record in an earlier format has no field for a new column.
func (x *records) refuse(r record.Record, partition int32, reason string) (refusal, err error) {
	e := errs.SQL(codes.DataException, "a stored record of %q does not fit its new definition: %s", x.After.Name, reason)
	if x.Produced {
		return e, nil
	}
	if _, other, err := x.none.Read(r, partition); other != "" || err != nil {
		return nil, err
	}
	return e.WithHint("Choose another type, remove the event with remove_events(), or add the column with OPTIONS (backfill 'false')."), nil
}

func (x *records) isFromSQL(ctx context.Context, sequence uint64) (_ bool, err error) {
	if sequence != x.asked {
		if x.isSQL, err = record.IsFromSQL(ctx, x.log, log.Position{Epoch: x.log.End().Epoch, Sequence: sequence}); err != nil {
			return false, err
		}
		x.asked = sequence
	}
	return x.isSQL, nil
}

// readBytes is shared by the readers of all partitions.
const readBytes = 16 << 20

func (x *records) cursorOf(partition int32) *cursor {
	c := x.cursors[partition]
	if c == nil {
		c = &cursor{log: x.log, partition: log.Partition{Topic: x.After.Topic, Index: partition}, readBytes: readBytes / max(int(x.After.Partitions), 1)}
		x.cursors[partition] = c
	}
	return c
}

// cursor finds the records of one partition by their offsets.
type cursor struct {
	log       log.Log
	partition log.Partition
	readBytes int
	// reader is nil if there is no current batch. The offsets below next are passed. it is in that batch if isInBatch is set.
	reader    *record.Reader
	next      int64
	it        record.Iterator
	isInBatch bool
}

// farAhead is the number of offsets beyond which a cursor starts a new read instead of skipping batches.
const farAhead = 4096

// seek goes to the first batch that ends after an offset, and reports whether there is one.
func (c *cursor) seek(ctx context.Context, offset int64) (found bool, _ error) {
	if c.reader == nil || offset < c.next || offset > c.reader.Offset()+farAhead {
		c.reader = record.NewReader(c.log, c.partition, offset, math.MaxInt64).GivenUp()
		c.reader.LimitReads(c.readBytes)
	}
	for offset >= c.reader.Offset() {
		c.next, c.isInBatch = c.reader.Offset(), false
		if !c.reader.Next(ctx) {
			err := c.reader.Err()
			c.reader = nil
			return false, err
		}
	}
	return true, nil
}

// find returns the record at an offset, which is valid until the next call. found is false if the log has removed it.
func (c *cursor) find(ctx context.Context, offset int64) (_ record.Record, found bool, _ error) {
	if found, err := c.seek(ctx, offset); !found {
		return record.Record{}, false, err
	}
	if !c.isInBatch {
		if err := c.it.Reset(c.reader.Batch()); err != nil {
			return record.Record{}, false, err
		}
		c.isInBatch = true
	}
	for c.it.Next() {
		r := c.it.Record()
		c.next = r.Offset + 1
		if r.Offset >= offset {
			return r, r.Offset == offset, nil
		}
	}
	c.next = c.reader.Offset()
	return record.Record{}, false, c.it.Err()
}
