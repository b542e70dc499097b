package broker

import (
	"cmp"
	"encoding/binary"
	"maps"
	"slices"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/workers"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/journal"
	"github.com/miracledb/miracledb/log/segment"
)

// Normally a batch is written twice: to the journal, and later to its segment. A single node writes large batches only once. It syncs them in
// their segments first, and the journal entry then holds references instead of their bytes. A member of a cluster keeps all bytes in its
// journal, from which Raft sends them.
//
// Segments belong to the flusher, so the committer takes the lock flusher.working and does the flusher's work meanwhile. It does so only
// while no checkpoint is pending. A checkpoint that removes such a segment therefore comes after the entry, which is then never replayed.

const (
	// referringVersion begins a payload with references. docs/internals/format/journal.md draws it.
	referringVersion = 2
	// The batches of one partition in a journal entry are written only to their segment if they fill 1/directWriteDivisor of a journal file (512 KiB
	// by default). Less is not worth the segment's own sync.
	directWriteDivisor = 128
	// maxConcurrentSyncs is how many segments are synced at a time.
	maxConcurrentSyncs = 8
)

// reference stands for the bytes of a log.PartitionBatch. It is stored as encoding/binary writes it.
type reference struct {
	// At is where the bytes belong in the rest of the payload.
	At        uint32
	Partition log.Partition
	Place     segment.Place
	Size, Sum uint32
}

// itemBatch names a batch of an item.
type itemBatch struct {
	*item
	index int
}

// findLarge returns the batches of each partition that has enough bytes in items to bypass the journal.
func (o *Options) findLarge(items []*item) map[log.Partition][]itemBatch {
	least, total := int64(cmp.Or(o.minDirectWriteBytes, o.JournalFileSize/directWriteDivisor)), int64(0)
	for _, it := range items {
		total += it.size
		if len(it.topics) > 0 { // new settings may move the batches to other segments
			return nil
		}
	}
	if total < least {
		return nil
	}
	large, sizes := map[log.Partition][]itemBatch{}, map[log.Partition]int64{}
	for _, it := range items {
		for i, b := range it.entry.Batches {
			large[b.Partition] = append(large[b.Partition], itemBatch{it, i})
			sizes[b.Partition] += int64(len(b.Batch))
		}
	}
	maps.DeleteFunc(large, func(p log.Partition, _ []itemBatch) bool { return sizes[p] < least })
	return large
}

// write makes the first n items durable. On a full disk, or without file descriptors, it refuses all of them.
func (w *localWriter) write(items []*item, _ *leadership) (n int, err error) {
	f := w.broker.flusher
	n, _ = countFittingItems(items, f.opts.maxPayload())
	large := f.opts.findLarge(items[:n])
	if len(large) == 0 || f.hasCheckpoint() {
		return w.commit(items)
	}
	f.working.Lock()
	defer f.working.Unlock()
	f.wantsReferenceVersion = true
	if f.snapshotNumber > 0 && !f.hasReferenceVersion { // First a snapshot must lock out the releases that cannot read references.
		w.broker.requestCheckpoint()
		return w.commit(items)
	}
	if err := f.writeAhead(large); err != nil && !isOutOfResources(err) { // without room, the journal's recycled files may still take the batches
		w.broker.refuse(items, errs.New(errs.Unavailable, "the log has stopped: %w", err))
		return 0, err
	}
	if n, err = w.commit(items); err != nil {
		return n, err
	}
	err = f.catchUp()      // The batches must be flushed before compaction or retention can close their segment.
	for p := range large { // If the journal has refused the items, their bytes must leave the segments again.
		if store := f.stores[p]; err == nil && store != nil && log.Failed(large[p][0].ticket) != nil {
			err = store.DiscardAhead()
		}
	}
	if err != nil && !isOutOfResources(err) {
		w.broker.refuse(items[n:], errs.New(errs.Unavailable, "the log has stopped: %w", err))
		return n, err
	}
	return n, nil
}

func (f *flusher) hasCheckpoint() bool {
	c, _, _ := f.nextCheckpoint()
	return c != nil
}

// catchUp flushes everything that is durable. No checkpoint may be pending.
func (f *flusher) catchUp() (err error) {
	for err == nil && f.hasWork() {
		err = f.step()
	}
	return err
}

// writeAhead makes batches durable in their segments, and sets batchInfo.written of each batch for which that has succeeded.
func (f *flusher) writeAhead(large map[log.Partition][]itemBatch) error {
	if err := f.catchUp(); err != nil {
		return err
	}
	if err := f.syncNewDirs(); err != nil {
		return err
	}
	partitions := slices.DeleteFunc(slices.Collect(maps.Keys(large)), func(p log.Partition) bool { return f.stores[p] == nil })
	return workers.EachOn(min(maxConcurrentSyncs, len(partitions)), len(partitions), func(_, task int) error {
		own := large[partitions[task]]
		batches := make([]segment.Batch, len(own))
		for i, b := range own {
			batches[i] = f.segmentBatch(&b.entry, b.parts, b.index)
		}
		places, err := f.stores[partitions[task]].WriteAhead(batches)
		for i := 0; i < len(places) && err == nil; i++ {
			own[i].parts[own[i].index].written = &places[i]
		}
		if isOutOfResources(err) {
			return nil // this error must not hide the failed sync of another partition
		}
		return err
	})
}

// countWritten returns how many batches of items are already durable in their segments.
func countWritten(items []*item) (n int) {
	for _, it := range items {
		for i := range it.parts {
			if it.parts[i].written != nil {
				n++
			}
		}
	}
	return n
}

// encodeReferring appends the payload of items: the number of references, their table, and an ordinary payload that lacks the bytes of the
// written batches.
func encodeReferring(p []byte, items []*item, written int) ([]byte, error) {
	p = binary.BigEndian.AppendUint32(append(p, referringVersion), uint32(written))
	refs, table := make([]reference, 0, written), len(p)
	p = append(p, make([]byte, written*binary.Size(reference{}))...)
	rest := len(p)
	p = append(p, bodyVersion)
	for _, it := range items {
		p = append(p, it.encoded...)
		if it.isAppend() {
			p = encodeAppendFields(p, kindAppend, &it.entry, len(it.entry.Batches))
		}
		for i, b := range it.entry.Batches {
			p = encodeBatchFields(p, &b)
			if it.parts[i].written == nil {
				p = append(p, b.Batch...)
			} else {
				refs = append(refs, reference{uint32(len(p) - rest), b.Partition, *it.parts[i].written, uint32(len(b.Batch)), segment.Checksum(b.Batch)})
			}
		}
	}
	_, err := binary.Encode(p[table:rest], binary.BigEndian, refs)
	return p, err
}

// withResolvedReferences wraps a visitor of a single node's journal, so that it sees each entry with the referenced bytes read back from the segments.
func (o Options) withResolvedReferences(visit func(journal.Entry) error) func(journal.Entry) error {
	var whole []byte
	return func(e journal.Entry) (err error) {
		if len(e.Payload) > 0 && e.Payload[0] == referringVersion {
			if whole, err = o.resolve(whole[:0], e.Payload[1:]); err != nil {
				return err
			}
			e.Payload = whole
		}
		return visit(e)
	}
}

// resolve turns p, which encodeReferring has written, back into an ordinary payload, and appends that to whole.
func (o Options) resolve(whole, p []byte) ([]byte, error) {
	if len(p) < 4 || int(binary.BigEndian.Uint32(p)) > len(p)/binary.Size(reference{}) {
		return nil, errBody
	}
	refs := make([]reference, binary.BigEndian.Uint32(p))
	n, err := binary.Decode(p[4:], binary.BigEndian, refs)
	if err != nil {
		return nil, errBody
	}
	rest, at := p[4+n:], uint32(0)
	for _, r := range refs {
		if r.At < at || int(r.At) > len(rest) || len(whole)+int(r.Size) > int(limit.Journal) {
			return nil, errBody
		}
		whole = append(whole, rest[at:r.At]...)
		whole = append(whole, make([]byte, r.Size)...)
		at = r.At
		if err := segment.ReadAhead(o.segments(o.directories(), r.Partition), r.Place, whole[len(whole)-int(r.Size):], r.Sum); err != nil {
			return nil, err
		}
	}
	return append(whole, rest[at:]...), nil
}
