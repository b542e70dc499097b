package broker

import (
	"encoding/binary"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
)

// This file encodes and decodes the payload of a journal entry. A payload holds several items, each an append or an event: another change
// of the log's state, such as a new start offset. An append that is larger than an entry is cut into pieces, one per entry. The decoder
// hides those pieces until it has the last one, so the append stays atomic across a crash or a change of leader.

// bodyVersion is the first byte of a journal entry's payload, and the items follow it. docs/internals/format/journal.md specifies the format.
const bodyVersion = 1

// Each item in the payload of a journal entry begins with one of these bytes.
const (
	kindAppend      = 1 // a whole append
	kindFirstPart   = 2 // the first piece of an append that spans several entries; the next two kinds are its middle and last pieces
	kindPart        = 3
	kindLastPart    = 4
	kindProducerIDs = 5
	kindEvent       = 6
)

// These are the sizes in bytes of the fixed fields that begin an append, a batch and an event.
const (
	appendFields = 1 + 4 + 8 + 8 + 8 + 4 // kind, epoch, sequence, time, SQL transaction, number of batches
	batchFields  = 16 + 4 + 8 + 4 + 4    // topic, partition, base offset, records, length
	eventFields  = 1 + 1 + 4             // kindEvent, eventKind, length
)

// encodedSize returns the number of bytes that encodeItem appends for an item.
func encodedSize(it *item) int {
	if !it.isAppend() {
		return len(it.encoded)
	}
	return len(it.encoded) + appendFields + len(it.entry.Batches)*batchFields + int(it.size)
}

// encodeItem appends an item to a journal payload: first its state changes (events), and then its append, if it has one.
func encodeItem(p []byte, it *item) []byte {
	return AppendBatches(encodeItemFields(p, it), it.entry.Batches)
}

// encodeItemFields is encodeItem up to the first batch.
func encodeItemFields(p []byte, it *item) []byte {
	p = append(p, it.encoded...)
	if !it.isAppend() {
		return p
	}
	return encodeAppendFields(p, kindAppend, &it.entry, len(it.entry.Batches))
}

func encodeAppend(p []byte, kind byte, e *log.Entry, batches []log.PartitionBatch) []byte {
	return AppendBatches(encodeAppendFields(p, kind, e, len(batches)), batches)
}

// AppendBatches appends batches in the form that the journal and the blocks of a backup share.
func AppendBatches(p []byte, batches []log.PartitionBatch) []byte {
	for i := range batches {
		p = append(encodeBatchFields(p, &batches[i]), batches[i].Batch...)
	}
	return p
}

func encodeAppendFields(p []byte, kind byte, e *log.Entry, batches int) []byte {
	be := binary.BigEndian
	p = append(p, kind)
	p = be.AppendUint32(p, e.Position.Epoch)
	p = be.AppendUint64(p, e.Position.Sequence)
	p = be.AppendUint64(p, uint64(e.Time.UnixNano()))
	p = be.AppendUint64(p, e.Txn)
	return be.AppendUint32(p, uint32(batches))
}

func encodeBatchFields(p []byte, b *log.PartitionBatch) []byte {
	be := binary.BigEndian
	p = append(p, b.Partition.Topic[:]...)
	p = be.AppendUint32(p, uint32(b.Partition.Index))
	p = be.AppendUint64(p, uint64(b.BaseOffset))
	p = be.AppendUint32(p, uint32(b.Records))
	return be.AppendUint32(p, uint32(len(b.Batch)))
}

// decodeBody calls visit for each item of a journal entry's payload: an append (ev is nil), or an event, which is any other change of the
// log's state. Batches alias p.
func decodeBody(p []byte, visit func(kind byte, e log.Entry, ev event) error) error {
	if len(p) == 0 || p[0] != bodyVersion {
		return errs.New(errs.Unsupported, "journal entry of an unknown version: written by a newer program")
	}
	for p = p[1:]; len(p) > 0; {
		kind := p[0]
		if kind == kindProducerIDs || kind == kindEvent {
			ev, rest, err := decodeEvent(p)
			if err == nil {
				err = visit(kind, log.Entry{}, ev)
			}
			if err != nil {
				return err
			}
			p = rest
			continue
		}
		e, rest, err := decodeAppend(p)
		if err != nil {
			return err
		}
		if err := visit(kind, e, nil); err != nil {
			return err
		}
		p = rest
	}
	return nil
}

var errBody = errs.New(errs.Corrupt, "journal entry is malformed")

func decodeAppend(p []byte) (e log.Entry, rest []byte, err error) {
	be := binary.BigEndian
	if len(p) < appendFields || p[0] < kindAppend || p[0] > kindLastPart {
		return e, nil, errBody
	}
	e.Position = log.Position{Epoch: be.Uint32(p[1:]), Sequence: be.Uint64(p[5:])}
	e.Time = time.Unix(0, int64(be.Uint64(p[13:]))).UTC()
	e.Txn = be.Uint64(p[21:])
	e.Batches, rest, err = DecodeBatches(p[29:])
	return e, rest, err
}

// DecodeBatches reads a four-byte count, which p must have, and then that many batches as AppendBatches writes them. The batches alias p.
func DecodeBatches(p []byte) (batches []log.PartitionBatch, rest []byte, err error) {
	be := binary.BigEndian
	n := be.Uint32(p)
	p = p[4:]
	if uint64(n)*batchFields > uint64(len(p)) {
		return nil, nil, errBody
	}
	batches = make([]log.PartitionBatch, n)
	for i := range batches {
		if len(p) < batchFields {
			return nil, nil, errBody
		}
		b := &batches[i]
		copy(b.Partition.Topic[:], p)
		b.Partition.Index = int32(be.Uint32(p[16:]))
		b.BaseOffset = int64(be.Uint64(p[20:]))
		b.Records = int32(be.Uint32(p[28:]))
		size := be.Uint32(p[32:])
		p = p[batchFields:]
		if uint64(size) > uint64(len(p)) {
			return nil, nil, errBody
		}
		b.Batch, p = p[:size:size], p[size:]
	}
	return batches, p, nil
}

// maxBatchBytes returns the size of the largest record batch that fits a journal entry whose payload has at most maxPayload bytes.
func maxBatchBytes(maxPayload int) int { return maxPayload - 1 - appendFields - batchFields }

// splitAppend divides an append that is too large for one journal entry into groups of batches that each fit an entry. It cuts only between Kafka
// record batches, into pieces no larger than the parameter room. It also replaces the append's own list of batches by those pieces, so that readers
// see the same list before and after a restart.
func splitAppend(it *item, room int) ([][]log.PartitionBatch, error) {
	var all []log.PartitionBatch
	var parts []batchInfo
	for i, pb := range it.entry.Batches {
		base, begin, records := pb.BaseOffset, 0, int32(0)
		piece := it.parts[i]
		for at := 0; at < len(pb.Batch); {
			b, err := record.ParseHeader(pb.Batch[at:])
			if err != nil {
				return nil, err
			}
			n := len(b.Bytes)
			// A piece ends before the record batch that would make it larger than room. The next piece begins with that batch.
			if at > begin && at+n-begin > room {
				all = append(all, log.PartitionBatch{Partition: pb.Partition, Batch: pb.Batch[begin:at:at], BaseOffset: base, Records: records})
				parts = append(parts, piece)
				base, begin, records = base+int64(records), at, 0
			}
			if records == 0 || b.MaxTimestamp > piece.maxTimestamp {
				piece.maxTimestamp = b.MaxTimestamp
			}
			records += b.Offsets()
			at += n
		}
		all = append(all, log.PartitionBatch{Partition: pb.Partition, Batch: pb.Batch[begin:], BaseOffset: base, Records: records})
		parts = append(parts, piece)
	}
	it.entry.Batches, it.parts = all, parts
	// Every piece fits a journal entry by itself. Consecutive pieces are grouped into one entry as far as they fit.
	var groups [][]log.PartitionBatch
	size, begin := 0, 0
	for i := range all {
		n := batchFields + len(all[i].Batch)
		// room already excludes the fixed fields of one piece. They are added back, because n counts them for every piece.
		if i > begin && size+n > room+batchFields {
			groups = append(groups, all[begin:i])
			size, begin = 0, i
		}
		size += n
	}
	return append(groups, all[begin:]), nil
}

// entryDecoder turns journal entries back into appends and state changes, for recovery, followers and Check. It keeps the pieces of an append that
// spans several entries until the last piece arrives.
type entryDecoder struct {
	term    uint64
	partial partialAppend
}

// decode calls visit for each state change (event) in a journal entry, and for each append that the entry completes. Each is passed as an item of
// its own. The batches may alias the payload.
func (d *entryDecoder) decode(term, index uint64, payload []byte, visit func(*item) error) error {
	if term != d.term { // A new leader never continues an append that the old leader left incomplete, so the collected pieces are discarded.
		*d = entryDecoder{term: term}
	}
	if len(payload) == 0 {
		return nil // Raft writes empty entries for its own use.
	}
	err := decodeBody(payload, func(kind byte, e log.Entry, ev event) error {
		if ev != nil {
			return visit(&item{events: []event{ev}})
		}
		e, whole := d.partial.add(kind, e)
		if !whole {
			return nil
		}
		e.Term, e.Index = term, index
		it, err := recoverItem(e)
		if err != nil {
			return err
		}
		return visit(it)
	})
	if err != nil {
		return errs.New(errs.KindOf(err), "journal entry %d: %w", index, err)
	}
	return nil
}

// partialAppend collects the pieces of one large append until the last one arrives.
type partialAppend struct {
	entry log.Entry
	begun bool
}

// add takes a whole append, or one piece of an append that spans several journal entries. It returns the append and true once that is complete. An
// append stays incomplete after a crash between two of its entries, and the next append then discards its pieces.
func (c *partialAppend) add(kind byte, e log.Entry) (log.Entry, bool) {
	if kind == kindAppend {
		*c = partialAppend{}
		return e, true
	}
	for i := range e.Batches { // The bytes are copied, because they must outlive the entry's payload.
		e.Batches[i].Batch = append([]byte(nil), e.Batches[i].Batch...)
	}
	switch {
	case kind == kindFirstPart:
		c.entry, c.begun = e, true
	case c.begun && c.entry.Position == e.Position:
		c.entry.Batches = append(c.entry.Batches, e.Batches...)
	}
	if kind != kindLastPart || !c.begun {
		return log.Entry{}, false
	}
	e, *c = c.entry, partialAppend{}
	return e, true
}

// countFittingItems returns how many leading items fit one journal entry, and the size of that entry's payload. The parameter most limits the
// payload, in bytes. n is 0 if the first item is an append that exceeds the limit by itself. A first item without an append cannot be split, so it
// is counted even if it exceeds the limit.
func countFittingItems(items []*item, most int) (n, size int) {
	// The payload's first byte is bodyVersion.
	size = 1
	if items[0].isAppend() && size+encodedSize(items[0]) > most {
		return 0, 0
	}
	for ; n < len(items); n++ {
		more := encodedSize(items[n])
		if n > 0 && size+more > most {
			break
		}
		size += more
	}
	return n, size
}

// encodeLarge encodes an append that needs several entries. It appends each payload to the buffer that begin returns, and passes it to write.
func encodeLarge(it *item, most int, begin func() []byte, write func([]byte) error) error {
	groups, err := splitAppend(it, maxBatchBytes(most))
	if err != nil {
		return err
	}
	groups = append(groups, nil) // An extra last piece without batches leaves room for the state changes that take effect with the append.
	for i, batches := range groups {
		p, kind := begin(), byte(kindPart)
		switch i {
		case 0:
			kind = kindFirstPart
		case len(groups) - 1:
			p, kind = append(p, it.encoded...), kindLastPart
		}
		if err := write(encodeAppend(p, kind, &it.entry, batches)); err != nil {
			return err
		}
	}
	return nil
}
