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

// Normally a batch is written twice: to the journal, and later to its segment. A single node writes large batches only once. It syncs them in their
// segments first, and the journal entry then holds references instead of their bytes. A member of a cluster keeps all bytes in its journal, from
// which Raft sends them.
//
// Only the flusher normally writes segments, so the committer takes the lock flusher.working, and does the flusher's work while it holds that lock.
// It writes directly to segments only while no checkpoint is pending. Any checkpoint that removes such a segment is then newer than the journal
// entry that refers to it, so recovery never replays a reference to a removed segment.

const (
	// referringVersion is the first byte of a journal payload that refers to batches in segments. docs/internals/format/journal.md specifies the
	// format.
	referringVersion = 2
	// directWriteDivisor sets the size from which batches bypass the journal and are written only to their segment. One partition's batches in a
	// journal entry must fill 1/directWriteDivisor of a journal file (512 KiB by default). A smaller write is not worth an extra sync of the
	// segment.
	directWriteDivisor = 128
	// maxConcurrentSyncs is how many segments are synced, or written past the page cache, at a time.
	maxConcurrentSyncs = 8
)

// reference replaces the bytes of a log.PartitionBatch in a journal entry, and says where they are in a segment. It is stored as encoding/binary
// writes it.
type reference struct {
	// At is the offset at which the batch's bytes are omitted, in the part of the payload that follows the table of references.
	At        uint32
	Partition log.Partition
	Place     segment.Place
	Size, Sum uint32
}

// itemBatch identifies one batch of an append by its index.
type itemBatch struct {
	*item
	index int
}

// findLarge returns the batches of each partition that has so many bytes in items that they are written directly to its segment instead of the
// journal.
func (o *Options) findLarge(items []*item) map[log.Partition][]itemBatch {
	least, total := int64(cmp.Or(o.minDirectWriteBytes, o.JournalFileSize/directWriteDivisor)), int64(0)
	for _, it := range items {
		total += it.size
		// A change of a topic's settings may change which segment a batch belongs in, so nothing is written to segments in advance.
		if len(it.topics) > 0 {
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

// write implements writer. It makes the first n items durable, and writes large batches directly to their segments. On a full disk, or without file
// descriptors, it refuses all items.
func (w *localWriter) write(items []*item, _ *leadership) (n int, err error) {
	f := w.broker.flusher
	// n is 0 if the first append needs several journal entries. No batch is then written directly.
	n, _ = countFittingItems(items, f.opts.maxPayload())
	large := f.opts.findLarge(items[:n])
	if len(large) == 0 || f.hasCheckpoint() {
		return w.commit(items)
	}
	f.working.Lock()
	defer f.working.Unlock()
	f.wantsReferenceVersion = true
	// The journal may refer to segments only after a snapshot in a newer format is saved, which keeps older releases from opening the log. Until then
	// the batches go into the journal. A log that has no snapshot at all (number 0) does not wait for one.
	if f.snapshotNumber > 0 && !f.hasReferenceVersion {
		w.broker.requestCheckpoint()
		return w.commit(items)
	}
	// A full disk is not fatal here, because the journal's recycled files may still have room for the batches.
	if err := f.writeAhead(large); err != nil && !isOutOfResources(err) {
		w.broker.refuse(items, errs.New(errs.Unavailable, "the log has stopped: %w", err))
		return 0, err
	}
	if n, err = w.commit(items); err != nil {
		return n, err
	}
	err = f.catchUp()      // The batches must be flushed before compaction or retention can close their segment.
	for p := range large { // If the journal has refused the appends, their bytes must be removed from the segments.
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

// catchUp writes all durable appends to their segments. No checkpoint may be pending.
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
	// A partition that has no segments yet is left out, so its batches go into the journal.
	partitions := slices.DeleteFunc(slices.Collect(maps.Keys(large)), func(p log.Partition) bool { return f.stores[p] == nil })
	return workers.EachOn(min(maxConcurrentSyncs, len(partitions)), len(partitions), func(_, task int) error {
		own := large[partitions[task]]
		batches := make([]segment.Batch, len(own))
		for i, b := range own {
			batches[i] = f.segmentBatch(&b.entry, b.parts, b.index)
		}
		places, err := f.stores[partitions[task]].WriteAhead(batches)
		// places may be shorter than own, because only the batches that fit the active segment are written. The others go into the journal.
		for i := 0; i < len(places) && err == nil; i++ {
			own[i].parts[own[i].index].written = &places[i]
		}
		if isOutOfResources(err) {
			return nil // The batches go into the journal instead. Returning this error could hide the failed sync of another partition.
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

// encodeReferring appends to p a journal payload for items, in which references replace the batches that are already durable in their segments. The
// parameter written is the number of such batches. The payload has that number, the table of references, and then an ordinary payload without the
// bytes of those batches.
func encodeReferring(p []byte, items []*item, written int) ([]byte, error) {
	p = binary.BigEndian.AppendUint32(append(p, referringVersion), uint32(written))
	// The table is reserved here and filled in at the end. The variables table and rest are the indexes in p at which it begins and ends.
	refs, table := make([]reference, 0, written), len(p)
	p = append(p, make([]byte, written*binary.Size(reference{}))...)
	rest := len(p)
	p = append(p, bodyVersion)
	for _, it := range items {
		p = encodeItemFields(p, it)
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

// withResolvedReferences wraps a function that visits the entries of a single node's journal. An entry may refer to batches in segments instead of
// containing them. The wrapper reads those batches back, so that visit sees only ordinary payloads.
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

// resolve turns p, a journal payload with references (encodeReferring), back into an ordinary payload by reading the batches from their segments.
// It appends the result to the buffer whole.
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
		// The references must be in order and lie within the payload, and the result must not exceed the limit of a journal entry.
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
