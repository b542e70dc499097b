package broker

import (
	"errors"
	"slices"
	"sort"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/commits"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/log/segment"
)

// effectFinder finds, for the batches in some closed segments of a partition, the append with which each batch took effect. That is the batch's own
// append or, for a batch of a Kafka transaction, the append of the transaction's marker. PurgeRecords needs that append's Position to decode the
// records as they were decoded at that time.
type effectFinder struct {
	broker    *Broker
	partition log.Partition
	store     *segment.Store
	segments  []segment.Info
	// markers has the offsets of each producer's transaction markers, in ascending order. It is filled when the first transactional batch needs it.
	markers map[int64][]int64
	// recent caches the partition's appends from the part of the commit index that was read last. Searching that index for each batch would take
	// far longer.
	recent []appendedRange
}

// appendedRange is the offsets [first, end) that one append has written.
type appendedRange struct {
	first, end int64
	log.Effect
}

// effectOf describes the append with which a data batch took effect. ended is false if the batch belongs to a transaction that is still open: it
// has no marker in the segments, and is not listed as aborted. A restore aborts open transactions without writing markers, and each of their
// batches counts as taking effect with its own append.
func (e *effectFinder) effectOf(b record.Batch) (_ log.Effect, ended bool, err error) {
	offset := b.LastOffset()
	if b.Transactional() {
		if err := e.readMarkers(); err != nil {
			return log.Effect{}, false, err
		}
		markers := e.markers[b.ProducerID]
		i, _ := slices.BinarySearch(markers, offset)
		if i < len(markers) {
			offset = markers[i]
		} else if aborted, err := e.broker.hasAborted(e.partition, b.ProducerID, b.BaseOffset); err != nil || !aborted {
			return log.Effect{}, false, err
		}
	}
	effect, err := e.appendOf(offset)
	return effect, true, err
}

func (e *effectFinder) readMarkers() (err error) {
	if e.markers != nil {
		return nil
	}
	e.markers = map[int64][]int64{}
	for i := 0; i < len(e.segments) && err == nil; i++ {
		err = e.store.Scan(e.segments[i].Base, func(b record.Batch) error {
			if b.Control() {
				e.markers[b.ProducerID] = append(e.markers[b.ProducerID], b.BaseOffset)
			}
			return nil
		})
	}
	return err
}

// appendOf describes the append that has written an offset.
func (e *effectFinder) appendOf(offset int64) (log.Effect, error) {
	if i := sort.Search(len(e.recent), func(i int) bool { return offset < e.recent[i].end }); i < len(e.recent) && e.recent[i].first <= offset {
		return e.recent[i].Effect, nil
	}
	at, err := e.broker.PositionOfGivenUp(e.partition, offset)
	// The append is older than anything that a replay reads, so its Position is left zero.
	if errors.Is(err, log.ErrOffsetOutOfRange) || errors.Is(err, log.ErrHistoryRemoved) {
		return log.Effect{Partition: e.partition}, nil
	} else if err != nil {
		return log.Effect{}, err
	}
	header, headerErr := e.broker.headerOf(at.Sequence)
	following, readErr := e.broker.commits.Read(at.Sequence, segment.SequenceStride)
	e.remember(following)
	return log.Effect{Partition: e.partition, Position: at, BySQL: header.Txn != 0}, errors.Join(headerErr, readErr)
}

func (e *effectFinder) remember(appends []commits.Commit) {
	e.recent = e.recent[:0]
	for _, c := range appends {
		for _, r := range c.Refs {
			if r.Partition == e.partition {
				e.recent = append(e.recent, appendedRange{r.Base, r.Base + int64(r.Records), log.Effect{Partition: e.partition, Position: c.Position, BySQL: c.Txn != 0}})
			}
		}
	}
}
