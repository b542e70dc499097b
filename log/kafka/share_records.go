package kafka

import (
	"encoding/binary"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/log/share"
)

// A share-partition, the state of a share group in a partition, is stored in __share_group_state in the format of Kafka's ShareSnapshotKey and
// ShareSnapshotValue. Every record is a whole snapshot, so ordinary compaction works for the topic. Kafka also writes ShareUpdates (key
// type 1), and must keep all of them after the last snapshot.
const (
	snapshotKey          = 0
	snapshotValueVersion = 0
)

// encodeShareKey is the key of a share-partition's records.
func encodeShareKey(of shareKey) []byte {
	k := binary.BigEndian.AppendUint16(nil, snapshotKey)
	k = binary.BigEndian.AppendUint16(k, uint16(len(of.group)))
	k = append(k, of.group...)
	k = append(k, of.partition.Topic[:]...)
	return binary.BigEndian.AppendUint32(k, uint32(of.partition.Index))
}

func parseShareKey(key []byte) (of shareKey, ok bool) {
	w := wireReader{b: key}
	if w.int16() != snapshotKey {
		return of, false
	}
	of.group = w.string16()
	copy(of.partition.Topic[:], w.span(len(of.partition.Topic)))
	of.partition.Index = w.int32()
	return of, !w.bad && len(w.b) == 0
}

// encodeShareSnapshot encodes a snapshot of a share-partition. now is in Unix milliseconds.
func encodeShareSnapshot(s share.State, now int64) []byte {
	e := encoder{flexible: true}
	e.int16(snapshotValueVersion)
	e.int32(0) // the snapshot epoch, the state epoch and the leader epoch
	e.int32(0)
	e.int32(0)
	e.int64(s.Start)
	e.int64(now) // the times of creation and of this write
	e.int64(now)
	e.length(len(s.Runs))
	done := int64(0)
	for _, r := range s.Runs {
		e.int64(r.First)
		e.int64(r.Last)
		e.b = append(e.b, byte(r.Status))
		e.int16(int16(r.Deliveries))
		e.tags()
		if r.Status != share.Available {
			done += r.Last - r.First + 1
		}
	}
	e.b = append(e.b, 1, 0, 4) // one tagged field: how many are done (KIP-1226)
	e.int32(int32(done))
	return e.b
}

func parseShareSnapshot(value []byte) (s share.State, err error) {
	w := wireReader{b: value}
	if version := w.int16(); version != snapshotValueVersion {
		return s, errs.New(errs.Unsupported, "kafka: version %d of a share group's snapshot", version)
	}
	w.span(3 * 4) // the three epochs
	s.Start = w.int64()
	w.span(2 * 8) // the two times
	for n := w.length(true); n > 0 && !w.bad; n-- {
		r := share.Run{First: w.int64(), Last: w.int64()}
		if status := w.span(1); status != nil {
			r.Status = share.Status(status[0])
		}
		r.Deliveries = int(w.int16())
		w.tags()
		s.Runs = append(s.Runs, r)
	}
	w.tags()
	if w.bad {
		return s, errs.New(errs.Corrupt, "kafka: a share group's snapshot is truncated")
	}
	return s, nil
}

// load applies one record of __share_group_state.
func (s *shareCoordinator) load(r record.Record) error {
	of, ok := parseShareKey(r.Key)
	if !ok {
		return nil // a key that only a later release writes
	}
	if r.Value == nil {
		s.drop(of)
		return nil
	}
	state, err := parseShareSnapshot(r.Value)
	if err != nil {
		return err
	}
	partition, err := share.Load(state)
	if err != nil {
		return err
	}
	s.put(&sharePartition{key: of, Partition: partition, snapshotOffset: r.Offset})
	return nil
}
