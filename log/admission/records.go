package admission

import (
	"fmt"
	"math"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/workers"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
)

const (
	// maxRecordErrors bounds the records that a refusal names. It is the most that librdkafka puts into a batch by default.
	maxRecordErrors = 10_000
	// keptBuffer is the largest decompression buffer that is kept for the next batch.
	keptBuffer = 4 << 20
)

// decompressors has one iterator for each processor. A compressed batch waits for one, so that any number of producers together take a
// bounded amount of memory, however far their batches expand.
var decompressors = func() chan *record.Iterator {
	c := make(chan *record.Iterator, workers.Cores())
	for range cap(c) {
		c <- new(record.Iterator)
	}
	return c
}()

// codecs are the values of compression.type, except "producer".
var codecs = map[string]record.Codec{"uncompressed": record.None, "gzip": record.Gzip, "snappy": record.Snappy, "lz4": record.LZ4, "zstd": record.Zstd}

// inspection checks the batches that a client sends to one partition, as Kafka's LogValidator does.
type inspection struct {
	topic     log.Topic
	compacted bool
	// now is the server's time in milliseconds. If limitsTime is set, a timestamp must lie in [now-before, now+after].
	limitsTime         bool
	now, before, after int64
	// codec is the topic's compression, if hasCodec is set.
	codec    record.Codec
	hasCodec bool

	decompressed []byte // the only batch without its compression, if it is kept

	records  int // in the batches so far
	faults   log.RecordErrors
	misdated bool // one of the faults is a timestamp
}

// inspect reads every record of the batches in pb, and replaces them by the batches as they are to be stored: with the true maximum
// timestamp, and in the topic's compression. It may change their bytes. arrived is when a Kafka client sent the batches, or zero if their
// timestamps are not limited. readAgain is nil unless a hook or a reader will read the records again. inspect then keeps
// what it has decompressed, if there is room.
func inspect(t *log.Topic, pb *log.PartitionBatch, arrived time.Time, readAgain *decompressedRoom) error {
	p := pb.Batch
	in := inspection{topic: *t, now: arrived.UnixMilli()}
	_, in.compacted = t.Cleanup()
	in.codec, in.hasCodec = codecs[t.Setting("compression.type")]
	in.limitsTime = !arrived.IsZero() && t.Setting("message.timestamp.type") != "LogAppendTime"
	if in.limitsTime {
		in.before, in.after = timeLimit(t, "message.timestamp.before.max.ms"), timeLimit(t, "message.timestamp.after.max.ms")
	}
	// Submit verifies the CRC. It must be verified earlier if a hook will see the records, or if recompression could hide damage under a new
	// CRC.
	parse := record.ParseUnverified
	if readAgain != nil || in.hasCodec {
		parse = record.Parse
	}
	var stored []byte // nil until a batch is recompressed
	for rest := p; len(rest) > 0; {
		b, next, err := parse(rest)
		if err == nil {
			err = checkHeader(t, &b)
		}
		if err != nil {
			return err
		}
		// Kafka's clients send one batch for a partition. The records of a transaction are read back from the log when it commits.
		room := readAgain
		if len(b.Bytes) < len(p) || b.Transactional() {
			room = nil
		}
		recompressed, err := in.readBatch(b, room)
		switch {
		case err != nil:
			return err
		case recompressed != nil && stored == nil:
			done := len(p) - len(rest)
			stored = append(p[:done:done], recompressed...)
		case recompressed != nil:
			stored = append(stored, recompressed...)
		case stored != nil:
			stored = append(stored, b.Bytes...)
		}
		rest, in.records = next, in.records+int(b.Count)
	}
	switch {
	case in.misdated:
		return errs.New(errs.Invalid, "%w for topic %s: %w", log.ErrInvalidTimestamp, t.Name, in.faults)
	case in.faults != nil:
		return errs.New(errs.Invalid, "%w for topic %s: %w", log.ErrInvalidRecord, t.Name, in.faults)
	case stored != nil:
		pb.Batch = stored
	}
	pb.Decompressed = nil
	if in.decompressed != nil {
		pb.Decompressed = &log.Decompressed{Of: pb.Batch, Batch: in.decompressed}
	}
	return nil
}

// Stored checks a client's batches as Produce does, for a caller that submits them itself, and returns the form in which they are stored.
func Stored(t *log.Topic, batches []byte) ([]byte, error) {
	pb := log.PartitionBatch{Batch: batches}
	if err := inspect(t, &pb, time.Time{}, nil); err != nil {
		return nil, err
	}
	return pb.Batch, nil
}

// timeLimit returns one of the two limits on timestamps. Kafka before 4.0 has one setting for both directions. That setting applies if
// the topic sets it and not name, or if name is set nowhere.
func timeLimit(t *log.Topic, name string) int64 {
	const both = "message.timestamp.difference.max.ms"
	if _, set := t.Config[name]; !set && t.Config[both] != "" || !t.IsSet(name) && t.IsSet(both) {
		name = both
	}
	return t.Number(name)
}

func checkHeader(t *log.Topic, b *record.Batch) error {
	switch {
	case b.Control():
		return errs.New(errs.Invalid, "%w: clients may not write control batches", log.ErrInvalidRecord)
	case b.Transactional() && b.ProducerID < 0:
		return errs.New(errs.Invalid, "%w: a transactional batch without a producer", log.ErrInvalidRecord)
	}
	if err := checkSize(t, b.Bytes); err != nil {
		return err
	}
	return b.ValidateFrame()
}

func checkSize(t *log.Topic, batch []byte) error {
	if most := MaxMessageBytes(*t); int64(len(batch)) > most {
		return errs.New(errs.Limit, "%w: a batch of %d bytes for topic %s, over max.message.bytes=%d", log.ErrTooLarge, len(batch), t.Name, most)
	}
	return nil
}

// readBatch notes the faults of a batch's records, and corrects its header in place. It returns the batch in the topic's compression if it
// has another one, and otherwise nil. It sets in.decompressed if room is not nil and has space.
func (in *inspection) readBatch(b record.Batch, room *decompressedRoom) (recompressed []byte, err error) {
	if b.Codec() == record.None {
		var it record.Iterator
		return in.readWith(&it, b)
	}
	it := <-decompressors
	defer func() {
		it.Release(keptBuffer)
		decompressors <- it
	}()
	recompressed, err = in.readWith(it, b)
	isStoredCompressed := !in.hasCodec || in.codec != record.None
	if err == nil && in.faults == nil && isStoredCompressed && room != nil && room.take(it.UncompressedSize()) {
		const noLevel = 0
		in.decompressed, err = it.Recompress(nil, record.None, noLevel)
	}
	return recompressed, err
}

func (in *inspection) readWith(it *record.Iterator, b record.Batch) (recompressed []byte, err error) {
	known := len(in.faults)
	newest, err := in.readRecords(it, b)
	isValid := err == nil && len(in.faults) == known
	keepsCodec := !in.hasCodec || in.codec == b.Codec()
	if isValid && keepsCodec && newest == b.MaxTimestamp {
		return nil, nil
	}
	// A batch that was damaged in transit must be reported as corrupt, which a producer retries, and not as invalid.
	if _, _, damage := record.Parse(b.Bytes); damage != nil {
		return nil, damage
	}
	if err != nil || in.faults != nil {
		return nil, err
	}
	record.SetMaxTimestamp(b.Bytes, newest)
	if keepsCodec {
		return nil, nil
	}
	level := in.topic.Number("compression." + in.codec.String() + ".level") // 0 for a codec without levels
	if recompressed, err = it.Recompress(nil, in.codec, int(level)); err != nil {
		return nil, err
	}
	return recompressed, checkSize(&in.topic, recompressed)
}

// readRecords notes the faults of a batch's records, and returns their highest timestamp. Errors: ErrTooLarge.
func (in *inspection) readRecords(it *record.Iterator, b record.Batch) (newest int64, err error) {
	if err := it.ResetWithoutHeaders(b); errs.Is(err, errs.Limit) { // Any other error comes back from it.Err below.
		return 0, err
	}
	if s, ok := it.Skim(); ok && in.acceptsAll(s) {
		return s.Newest, nil
	}
	newest = math.MinInt64
	index := 0
	for ; it.Next(); index++ {
		r := it.Record()
		newest = max(newest, r.Timestamp)
		switch {
		case r.Offset != b.BaseOffset+int64(index): // consumers would skip it, or the records before it
			in.refuse(index, fmt.Sprintf("its offset delta is %d, want %d", r.Offset-b.BaseOffset, index))
		case r.Key == nil && in.compacted:
			in.refuse(index, "it has no key, and the topic is compacted")
		case in.tooLate(r.Timestamp):
			in.refuseTime(index, r.Timestamp, "after", in.after)
		case in.tooEarly(r.Timestamp):
			in.refuseTime(index, r.Timestamp, "before", in.before)
		}
	}
	if err := it.Err(); err != nil && !in.hasRefusedPrevious(index) {
		in.refuse(min(index, max(int(b.Count)-1, 0)), "it cannot be read: "+err.Error())
	}
	return newest, nil
}

// acceptsAll reports whether a batch's summary proves that none of its records has a fault, so that they need not be read one by one.
func (in *inspection) acceptsAll(s record.Summary) bool {
	if s.Keyless && in.compacted {
		return false
	}
	// A negative Oldest stands for a record without a timestamp, and hides the oldest real timestamp.
	return !in.tooLate(s.Newest) && s.Oldest >= 0 && !in.tooEarly(s.Oldest)
}

func (in *inspection) tooLate(ms int64) bool {
	return in.limitsTime && ms > in.now && ms-in.now > in.after
}

// tooEarly is false for a record without a timestamp, which has -1.
func (in *inspection) tooEarly(ms int64) bool {
	return in.limitsTime && ms >= 0 && in.now-ms > in.before
}

// hasRefusedPrevious reports whether the last fault is that of the last record before index. Clients expect each record to be named once.
func (in *inspection) hasRefusedPrevious(index int) bool {
	return len(in.faults) > 0 && in.faults[len(in.faults)-1].Index == in.records+index-1
}

func (in *inspection) refuse(index int, message string) {
	if len(in.faults) < maxRecordErrors {
		in.faults = append(in.faults, log.RecordError{Index: in.records + index, Message: message})
	}
}

func (in *inspection) refuseTime(index int, ms int64, direction string, most int64) {
	in.misdated = true
	if len(in.faults) == maxRecordErrors {
		return
	}
	in.refuse(index, fmt.Sprintf("its timestamp of %d ms is %s; the server's time is %s, and the topic has message.timestamp.%s.max.ms=%d",
		ms, time.UnixMilli(ms).UTC().Format(time.RFC3339), time.UnixMilli(in.now).UTC().Format(time.RFC3339), direction, most))
}
