package publish

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/connectors/feed"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/sql/schemachange"
	"github.com/miracledb/miracledb/views/catalog"
)

// maxRecord bounds the key, value and headers of one record: the log takes batches below 32 MiB.
const maxRecord = int(32*limit.MiB - 64*limit.KiB)

// target turns the changes of one relation of a publication (a member) into Kafka records. Its rows have the visible columns of the
// published relation.
type target struct {
	*job
	records *schemachange.Records
	// authority is the relation that the owner must be allowed to read.
	authority *catalog.Relation
	// planned is the latest catalog for which records is known to be valid.
	planned *catalog.Snapshot
	// query is nil unless the published relation is a plain view or has a row filter.
	query *rowQuery
	// shape has the visible columns of the published relation.
	shape *feed.Shape
	// keySchema has all columns and the record's key. valueSchema has the columns of the record's value, whose indexes are in value. A nil
	// value means all columns.
	keySchema, valueSchema *row.Schema
	value                  []int
	// hasJSONFields says that the value is JSON, and has a column of json or jsonb.
	hasJSONFields bool
	// column maps a column of the published relation to its index in a row, and sourceColumns is the inverse for the source.
	column        map[int]int
	sourceColumns []int
	wanted        map[feed.Op]bool

	// destinations has the destination of each topic, by name. batch numbers the current batch of changes. A destination is checked again in
	// each batch that uses it.
	destinations map[string]*destination
	batch        int64

	// input is the source's row, with its hidden columns NULL, from which the current record comes.
	input row.Row
	// conceals is set while the owner may not read all of the source, so that a view's records inherit nothing from input.
	conceals bool
	// own are the headers that the server adds, of which the first has the Position at. headers is a buffer for all headers of a record.
	own, headers []record.Header
	at           log.Position
	key, buffer  []byte
	// former is set in a rewrite. It is the target of the old table, whose columns the old row of an update has.
	former *target
}

// destination is one topic of a target, with the encoder for its subjects.
type destination struct {
	topic   log.Topic
	encoder encoder
	// checked is the batch in which the topic was last found writable.
	checked   int64
	compacted bool
	shardKey  shardKey
	// past and future are how far a record's timestamp may be from now, in milliseconds.
	past, future int64
}

// address is where a row's record goes. key is valid until the next call of target.address.
type address struct {
	*destination
	partition int32
	key       []byte
}

// recordWriter takes a record. It keeps none of its arguments.
type recordWriter func(p log.Partition, timestamp int64, key, value []byte, headers ...record.Header)

// rowFault is an error that concerns one row, which a publication with on_fault = 'skip' then leaves out. Any other error would affect the
// next row too, or may be temporary.
type rowFault struct{ error }

func (f rowFault) Unwrap() error { return f.error }

func faultf(code codes.Code, format string, args ...any) error {
	return rowFault{errs.SQL(code, format, args...)}
}

func isRowFault(err error) bool {
	_, is := errors.AsType[rowFault](err)
	return is
}

func wantedOps(pub *catalog.Publication) map[feed.Op]bool {
	wanted := map[feed.Op]bool{feed.Snapshot: true}
	for _, op := range []feed.Op{feed.Insert, feed.Update, feed.Delete} {
		wanted[op] = pub.Publishes(string(op))
	}
	return wanted
}

func webhookID(pub *catalog.Publication) []byte { return strconv.AppendUint(nil, uint64(pub.ID), 10) }

// recordHeaders returns the headers of a publication's records, with the position left empty.
func recordHeaders(pub *catalog.Publication) []record.Header {
	headers := []record.Header{{Key: []byte(positionHeader)}}
	if pub.Endpoint != "" {
		headers = append(headers, record.Header{Key: []byte(webhookHeader), Value: webhookID(pub)})
	}
	return headers
}

// newTarget plans the records of one published relation by the definitions of a catalog.
func (j *job) newTarget(snap *catalog.Snapshot, m *catalog.Member) (*target, error) {
	r, err := schemachange.PlanRecords(snap, j.publication, m)
	if err != nil {
		return nil, err
	}
	t := &target{job: j, records: r, authority: r.Relation, planned: snap, shape: feed.ShapeOf(r.Relation), column: map[int]int{},
		wanted: wantedOps(j.publication), destinations: map[string]*destination{}, batch: 1, own: recordHeaders(j.publication), key: []byte{},
		sourceColumns: visibleColumns(r.Source), input: make(row.Row, len(r.Source.Columns))}
	for n, i := range visibleColumns(r.Relation) {
		t.column[i] = n
	}
	all := t.shape.Schema.Columns
	t.keySchema, t.valueSchema = &row.Schema{Columns: all}, &row.Schema{}
	for _, i := range r.Key {
		t.keySchema.Key = append(t.keySchema.Key, t.column[i])
	}
	for _, i := range r.Value {
		t.value, t.valueSchema.Columns = append(t.value, t.column[i]), append(t.valueSchema.Columns, all[t.column[i]])
	}
	if len(t.value) == len(all) {
		t.value, t.valueSchema = nil, t.keySchema
	} else if t.value == nil {
		t.value = []int{}
	}
	isJSON := func(c row.Column) bool { return c.Type.OID == row.JSON || c.Type.OID == row.JSONB }
	t.hasJSONFields = r.Bare < 0 && slices.Contains([]string{"json", "debezium"}, j.publication.Option("format")) && slices.ContainsFunc(t.valueSchema.Columns, isJSON)
	if r.Query != nil || r.Filter != nil {
		t.query, err = newRowQuery(r)
	}
	return t, err
}

func visibleColumns(rel *catalog.Relation) (columns []int) {
	for i := range rel.Columns {
		if !rel.Columns[i].Hidden {
			columns = append(columns, i)
		}
	}
	return columns
}

// project returns the columns of a row that the record's value has.
func (t *target) project(r row.Row) row.Row {
	if t.value == nil || r == nil {
		return r
	}
	out := make(row.Row, len(t.value))
	for n, i := range t.value {
		out[n] = r[i]
	}
	return out
}

// valueOf returns a row's value in a column that an option names, with the column.
func (t *target) valueOf(r row.Row, column int) (row.Value, *catalog.Column) {
	return r[t.column[column]], &t.records.Relation.Columns[column]
}

// destination returns a topic that the publication's owner may write to now.
func (t *target) destination(ctx context.Context, name string) (*destination, error) {
	d := t.destinations[name]
	if d != nil && d.checked == t.batch {
		return d, nil
	}
	routes, err := t.records.Member.Routes(), error(nil)
	if routes {
		err = t.o.Route(ctx, t.records, name)
	}
	if err == nil {
		err = t.o.Allowed(t.publication.OwnerID(), t.authority, name)
	}
	if err != nil {
		// A refused topic is a fault of the row that names it, unless the owner may not read the relation, in which case no row can be sent.
		if routes && isPermanent(err) && t.o.Allowed(t.publication.OwnerID(), t.authority, "") == nil {
			err = rowFault{err}
		}
		return nil, err
	}
	if d == nil {
		d = &destination{}
		if d.encoder, err = t.newEncoder(ctx, name); err != nil {
			return nil, err
		}
	}
	if d.topic, err = t.o.findDestination(t.publication, name); err != nil {
		return nil, err
	}
	d.shardKey = t.findShardKey(d.topic)
	_, d.compacted = d.topic.Cleanup()
	d.past, d.future = d.topic.Number("message.timestamp.before.max.ms"), d.topic.Number("message.timestamp.after.max.ms")
	d.checked, t.destinations[name] = t.batch, d
	return d, nil
}

// findDestination returns a topic to which a publication is about to write. It fails if the records would pass a trigger.
func (o *Options) findDestination(pub *catalog.Publication, name string) (log.Topic, error) {
	topic, err := findTopic(o.Log, name)
	if err != nil {
		return topic, err
	}
	rel, _ := o.Catalog.Current().ByTopic(topic.ID)
	return topic, schemachange.CheckTriggers(pub, rel)
}

// isPermanent reports whether an error would come again as long as nobody changes a definition or a privilege.
func isPermanent(err error) bool {
	return slices.Contains([]errs.Kind{errs.Invalid, errs.Exists, errs.Denied, errs.Limit, errs.Unsupported}, errs.KindOf(err))
}

func (t *target) newEncoder(ctx context.Context, topic string) (encoder, error) {
	switch pub := t.publication; pub.Option("format") {
	case "avro":
		return newAvro(ctx, t, topic)
	case "protobuf":
		return newProtobuf(ctx, t, topic)
	case "debezium":
		database, _ := t.o.Catalog.Current().DatabaseByID(max(pub.Database, catalog.DatabaseID))
		return newDebezium(t, database.Name, topic), nil
	}
	return newJSON(t.keySchema, t.valueSchema), nil
}

// address finds the topic, the partition and the key of a row.
func (t *target) address(ctx context.Context, r row.Row) (a address, err error) {
	name := t.records.Member.Topic
	if t.records.Topic >= 0 {
		v, c := t.valueOf(r, t.records.Topic)
		if v.IsNull() || v.Text(c.Type) == "" {
			return a, faultf(codes.NullValueNotAllowed, "column %q names the topic, and is NULL or empty", c.Name)
		}
		name = strings.Replace(name, catalog.TopicPlaceholder, v.Text(c.Type), 1)
	}
	if a.destination, err = t.destination(ctx, name); err != nil {
		return a, err
	}
	if a.key, err = t.keyOf(a.encoder, r); err != nil {
		return a, rowFault{err}
	}
	if a.key == nil && a.compacted && (t.records.NamedKey || t.publication.Semantics >= catalog.StreamSemantics) {
		return a, faultf(codes.NullValueNotAllowed, "the key is NULL, and topic %q is compacted", name)
	}
	if t.publication.Endpoint == "" { // a webhook's records stay in one partition, also when the topic gets more
		a.partition = t.partitionOf(&a, r)
	}
	if t.records.Partition < 0 {
		return a, nil
	}
	switch v, c := t.valueOf(r, t.records.Partition); {
	case v.IsNull():
	case v.Int() < 0 || v.Int() >= int64(a.topic.Partitions):
		return a, faultf(codes.NumericValueOutOfRange, "column %q names partition %d, and topic %q has partitions 0 to %d", c.Name, v.Int(), name, a.topic.Partitions-1)
	default:
		a.partition = int32(v.Int())
	}
	return a, nil
}

// keyOf returns the record key of a row, or nil if it has none. The key is valid until the next call.
func (t *target) keyOf(e encoder, r row.Row) (key []byte, err error) {
	columns := t.keySchema.Key
	// Where rows change, NULL identifies a row like any other value.
	null := !slices.ContainsFunc(columns, func(i int) bool { return !r[i].IsNull() }) && !t.records.Retracts()
	switch {
	case len(columns) == 0 && t.conceals:
	case len(columns) == 0:
		key, err = t.records.InputKey.AppendKey(t.key[:0], t.input)
	case t.records.NamedKey && null:
	case t.records.NamedKey && len(columns) == 1 && t.keySchema.Columns[columns[0]].Type.OID == row.Bytea && t.publication.Option("format") == "json":
		key = append(t.key[:0], r[columns[0]].Str()...)
	default:
		key, err = e.key(t.key[:0], r)
	}
	if key != nil {
		t.key = key
	}
	return key, err
}

// sameAddress reports whether the records of two rows replace each other. Equal keys may have different texts, as '1 day' and '24 hours' do.
func sameAddress(ctx context.Context, from *target, before row.Row, to *target, after row.Row) (bool, error) {
	old, err := from.address(ctx, before)
	if isRowFault(err) {
		return true, nil // it was never sent, so nothing has to be deleted
	} else if err != nil {
		return false, err
	}
	from.buffer = append(from.buffer[:0], old.key...)
	now, err := to.address(ctx, after)
	if isRowFault(err) {
		return false, nil // writing it reports the fault
	}
	return err == nil && old.topic.ID == now.topic.ID && old.partition == now.partition && bytes.Equal(from.buffer, now.key), err
}

// send adds the records for a change of the relation that is read, and returns the number of rows sent. It passes each rowFault to faulty,
// and stops if faulty returns an error.
func (t *target) send(ctx context.Context, add recordWriter, c *feed.Change, now int64, faulty func(error) error) (sent int64, err error) {
	write := func(c *feed.Change, counts int64) error {
		err := t.write(ctx, add, c, now)
		if isRowFault(err) {
			return faulty(err)
		}
		sent += counts
		return err
	}
	if t.query != nil || t.records.InputKey != nil || t.records.InputTime >= 0 {
		copy(t.input, c.Stored)
		for n, v := range c.Row() {
			t.input[t.sourceColumns[n]] = v
		}
	}
	if t.query != nil {
		rows, err := t.query.evaluate(ctx, t.input)
		if isRowFault(err) {
			return 0, faulty(err)
		}
		for i := 0; i < len(rows) && err == nil; i++ {
			one := feed.Change{Op: c.Op, After: rows[i], Position: c.Position}
			if c.Op == feed.Delete {
				one.Before, one.After = rows[i], nil
			}
			err = write(&one, 1)
		}
		return sent, err
	}
	if c.Op == feed.Update && t.wanted[feed.Delete] && t.former == nil { // A difference has compared the addresses.
		same, err := sameAddress(ctx, t, c.Before, t, c.After)
		if err == nil && !same { // The row moves, and only one of its two records may take the old row back.
			err = write(&feed.Change{Op: feed.Delete, Before: c.Before, Position: c.Position}, 0)
			c = &feed.Change{Op: feed.Insert, After: c.After, Position: c.Position}
		}
		if err != nil {
			return 0, err
		}
	}
	err = write(c, 1)
	return sent, err
}

// write adds the records of a change of the published relation, if the publication wants it. After an error it has added none.
func (t *target) write(ctx context.Context, add recordWriter, c *feed.Change, now int64) error {
	if !t.wanted[c.Op] {
		return nil
	}
	a, err := t.address(ctx, c.Row())
	if err != nil {
		return err
	}
	timestamp, err := t.timestampOf(c, a.destination, now)
	if err != nil {
		return err
	}
	headers, err := t.headersOf(c)
	if err == nil && t.publication.Endpoint != "" {
		headers, err = t.completeRequest(c, headers)
	}
	if err != nil {
		return rowFault{err}
	}
	value, err := t.encodeFitting(ctx, a.destination, c, now)
	if err != nil {
		return err
	}
	if size := recordSize(a.key, value, headers); size > maxRecord {
		return faultf(codes.ProgramLimitExceeded, "the record has %v, and may have %v", limit.Bytes(size), limit.Bytes(maxRecord))
	}
	partition := log.Partition{Topic: a.topic.ID, Index: a.partition}
	if c.Op != feed.Delete || value != nil || a.key != nil {
		add(partition, timestamp, a.key, value, headers...)
	}
	if c.Op == feed.Delete && value != nil && a.key != nil && t.publication.Is("tombstones") {
		add(partition, timestamp, a.key, nil, headers...)
	}
	return nil
}

// encodeFitting is encodeValue, and gives the destination another version of its Avro schema for each column whose value needs one.
func (t *target) encodeFitting(ctx context.Context, d *destination, c *feed.Change, now int64) ([]byte, error) {
	for {
		value, err := t.encodeValue(d.encoder, c, now)
		if err == nil {
			return value, nil
		}
		lacking, ok := errors.AsType[lackingError](err)
		if !ok {
			return nil, rowFault{err}
		}
		wider, err := newAvro(ctx, t, d.topic.Name, append(d.encoder.(*avroEncoder).listTextBranches(), lacking.column)...)
		if err != nil {
			err = fmt.Errorf("%v, for which its field needs another branch: %w", lacking, err)
			if isPermanent(err) || errs.Is(err, errs.Conflict) {
				err = rowFault{err}
			}
			return nil, err
		}
		d.encoder = wider
	}
}

// encodeValue returns the value of a change's record, or nil for a null value. The value is valid until the next call.
func (t *target) encodeValue(e encoder, c *feed.Change, now int64) (value []byte, err error) {
	former := cmp.Or(t.former, t)
	switch {
	case t.records.Bare < 0 && t.value == nil && former.value == nil:
		value, err = e.value(t.buffer[:0], c, now)
	case t.records.Bare < 0:
		value, err = e.value(t.buffer[:0], &feed.Change{Op: c.Op, Before: former.project(c.Before), After: t.project(c.After), Position: c.Position}, now)
	case c.After != nil:
		if v, column := t.valueOf(c.After, t.records.Bare); !v.IsNull() {
			value = ingest.AppendBare(t.buffer[:0], column.Type, v)
		}
	}
	if value != nil {
		t.buffer = value
	}
	return value, err
}

// timestampOf returns the timestamp of a change's record. It is now for a delete, for NULL, and for an event time that the topic would refuse.
func (t *target) timestampOf(c *feed.Change, d *destination, now int64) (int64, error) {
	v, column := row.Null, (*catalog.Column)(nil)
	switch r := t.records; {
	case c.After == nil:
	case r.Timestamp >= 0:
		v, column = t.valueOf(c.After, r.Timestamp)
	case r.InputTime >= 0 && !t.conceals:
		v, column = t.input[r.InputTime], &r.Source.Columns[r.InputTime]
	}
	if v.IsNull() {
		return now, nil
	}
	if ms := ingest.Milliseconds(column.Type, v); ms >= 0 && ms-now <= d.future && now-ms <= d.past {
		return ms, nil
	}
	if t.records.Timestamp < 0 {
		return now, nil
	}
	return 0, faultf(codes.DatetimeFieldOverflow, "column %q has the timestamp %s, which is before 1970 or further from now than topic %q allows",
		column.Name, v.Text(column.Type), d.topic.Name)
}

// headersOf returns the headers of a change's record, which last until the next call.
func (t *target) headersOf(c *feed.Change) (_ []record.Header, err error) {
	t.headers = append(t.headers[:0], t.ownHeaders(c.Position)...)
	if t.hasJSONFields && c.After != nil {
		t.headers = ingest.AppendJSONNulls(t.headers, t.valueSchema, t.project(c.After))
	}
	if t.records.Headers >= 0 {
		v, column := t.valueOf(c.Row(), t.records.Headers)
		t.headers, err = ingest.AppendHeaders(t.headers, column.Name, v)
	}
	return t.headers, err
}

// ownHeaders returns the headers that the server adds to the records of a Position. They last until the next call.
func (t *target) ownHeaders(at log.Position) []record.Header {
	if at != t.at {
		t.at, t.own[0].Value = at, []byte(at.String())
	}
	return t.own
}
