package backup

import (
	"slices"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
)

// renumbering makes the offsets of a log.SharedLog rise with its Positions, as a restored log needs them to. A batch that lies below its
// partition's end moves up to there, until a gap in the offsets takes up the difference. That happens in logs of earlier releases,
// and behind the marker of a transaction of pieces.
type renumbering struct {
	topics *topics
	// ended is the offset behind each producer's last marker: its next transaction begins no lower.
	ended map[producerIn]int64
}

type producerIn struct {
	partition log.Partition
	producer  int64
}

// apply renumbers the next append. It copies what it changes.
func (n *renumbering) apply(e *log.Entry) error {
	e.Batches, e.Commits = slices.Clone(e.Batches), slices.Clone(e.Commits)
	ends := map[log.Partition]int64{}
	for i := range e.Batches {
		pb := &e.Batches[i]
		end, seen := ends[pb.Partition]
		if t := n.topics.byID[pb.Partition.Topic]; !seen && t != nil && int(pb.Partition.Index) < len(t.Partitions) {
			end = t.Partitions[pb.Partition.Index].End
		}
		if by := end - pb.BaseOffset; by > 0 {
			pb.BaseOffset, pb.Batch = end, slices.Clone(pb.Batch)
			for b, err := range record.Batches(pb.Batch) {
				if err != nil {
					return err
				}
				record.SetBaseOffset(b.Bytes, b.BaseOffset+by)
			}
		}
		ends[pb.Partition] = pb.BaseOffset + int64(pb.Records)
		if err := n.marker(e, pb); err != nil {
			return err
		}
	}
	return nil
}

// marker brings the range of a transaction in line with the batches that have moved.
func (n *renumbering) marker(e *log.Entry, pb *log.PartitionBatch) error {
	b, err := record.ParseHeader(pb.Batch)
	if err != nil {
		return err
	}
	r, commit, ok := record.Marker(b, pb.Partition)
	if !ok {
		return nil
	}
	key := producerIn{pb.Partition, r.Producer}
	if first := n.ended[key]; first > r.First {
		r.First = first
		if pb.Batch, err = record.BuildMarker(log.TxnProducer{ID: r.Producer, Epoch: b.ProducerEpoch}, commit, first, b.MaxTimestamp); err != nil {
			return err
		}
		record.SetBaseOffset(pb.Batch, r.Marker)
		record.SetLeaderEpoch(pb.Batch, b.LeaderEpoch)
	}
	n.ended[key] = r.Marker + 1
	for i, c := range e.Commits {
		if c.Partition == r.Partition && c.Producer == r.Producer {
			e.Commits[i] = r
		}
	}
	return nil
}
