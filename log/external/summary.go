package external

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"github.com/miracledb/miracledb/log"
)

// maxEnded bounds the producers whose last transaction is remembered for Txns.
const maxEnded = 1000

// summary is the log's state after the records of __commits up to an offset: its last Position, its properties, and how far each
// partition's records have Positions ("are ordered"). Its size does not depend on the number of records. The index stores its exported
// fields, so that a start reads only the rest of __commits.
type summary struct {
	Commits    log.TopicID // the cluster's id of __commits
	Offset     int64       // the next offset to read in __commits
	Sequence   uint64
	Time       int64  // of the last append
	Claimed    bool   // there was a record of version 2 or later
	Writer     uint64 // the random id with which the last writer has claimed the log
	Thinned    bool   // records of version 1 were compacted
	Damaged    int64  // the offset of the last record of ours that cannot be read; 0: none
	Partitions map[log.Partition]*partition
	Bindings   map[log.TopicID]binding
	Ours       map[int64]bool          // producer ids of this log, now and before
	Ended      map[int64]log.TxnStatus // by foreign producer
	History    storedHistory
	Written    map[log.TopicID]uint64 // the sequence of each topic's last append

	properties *log.Properties
}

// partition is what is ordered of one partition.
type partition struct {
	Start, End int64 // first offset kept, the one after the last record
	// First is the lowest offset that an append names; Named is set if there is one.
	First int64
	Named bool
	// Mark is the offset below which everything is ordered. AfterOwn is set if a record of ours ends there, so our marker follows.
	Mark     int64
	AfterOwn bool
	Epoch    int64 // the ref.epoch of Mark
	Ranged   int64 // replaces Mark in a sharded topic, where only the records of other producers move it
	// RangedEpoch is the ref.epoch of Ranged. It is that of the leader who reported the offset, so it may be later than the last record's.
	RangedEpoch int64
	Adopted     int64           // the partition's end when its topic was declared
	Open        map[int64]int64 // first offset of the transactions that have not ended, by producer
	Awaited     *awaited

	// scanned is Mark, or higher by what needed no Position.
	scanned int64
}

// awaited is a committed write of ours that was ordered batch by batch (refPiece), and whose marker the scanner has yet to find.
type awaited struct {
	Producer, First int64
	Sequence        uint64
}

// storedHistory is encoded as JSON, which distinguishes an empty value from a missing one.
type storedHistory struct{ log.History }

func newSummary(commits log.TopicID) *summary {
	return &summary{Commits: commits, Partitions: map[log.Partition]*partition{}, Bindings: map[log.TopicID]binding{}, Ours: map[int64]bool{},
		Ended: map[int64]log.TxnStatus{}, Written: map[log.TopicID]uint64{}, properties: &log.Properties{}}
}

// restore fills in what is not stored.
func (s *summary) restore() {
	s.properties = s.properties.With(s.History.Properties)
	for _, ps := range s.Partitions {
		ps.scanned = ps.Mark
		if ps.Open == nil {
			ps.Open = map[int64]int64{}
		}
	}
}

func (s *summary) end() log.Position { return s.position(s.Sequence) }

func (s *summary) position(sequence uint64) log.Position {
	return position(sequence, s.History.Forks...)
}

func (s *summary) partition(p log.Partition) *partition {
	ps := s.Partitions[p]
	if ps == nil {
		ps = &partition{Open: map[int64]int64{}}
		s.Partitions[p] = ps
	}
	return ps
}

// apply updates the summary with a record of __commits, except for its refs, which place handles.
func (s *summary) apply(c *commit) {
	s.Claimed = s.Claimed || c.version != 1
	if c.position.Sequence > 0 {
		s.Sequence, s.Time = c.position.Sequence, c.time
	}
	if c.writer != 0 && c.writer != resumption {
		s.Writer = c.writer
	}
	for _, b := range c.bindings {
		s.Bindings[b.ID] = b
	}
	if c.properties == nil {
		return
	}
	at := log.Stamp{After: s.Sequence, Time: unixNano(c.time)}
	if c.time <= 0 { // an earlier release wrote no time
		s.History.Unrecorded, at.Time = log.Stamp{After: at.After}, time.Time{}
	}
	s.History.NoteChange(at, s.properties, c.properties)
	s.properties = s.properties.With(c.properties)
	s.History.Properties = s.properties.Values
	if c.properties[forkProperty] != nil {
		s.History.Forks = forkStateOf(c.properties).Forks
	}
}

// place updates the state of a partition with one ref.
func (s *summary) place(r *stretch) {
	p := s.partition(r.partition)
	if r.kind != refScanned {
		s.Written[r.partition.Topic] = s.Sequence
	}
	for _, o := range r.opens {
		p.Open[o.producer] = o.first
	}
	switch r.kind {
	case refAdopted:
		p.Adopted = r.base
		return
	case refPiecesEnd:
		delete(p.Open, r.producer)
		p.Awaited = &awaited{r.producer, r.first, r.sequence}
		return
	case refPiecesMarker:
		p.Awaited = nil
	case refCommit, refAbort:
		delete(p.Open, r.producer)
		s.noteEnded(r.producer, r.kind)
	case refForeign:
		if r.count == 0 {
			p.Start = max(p.Start, r.base)
		}
		p.Ranged = max(p.Ranged, r.end())
	case refRange:
		p.Ranged, p.RangedEpoch = max(p.Ranged, r.end()), r.epoch
	}
	if r.kind != refOwnAhead && r.end() >= p.Mark {
		p.Mark, p.AfterOwn, p.Epoch, p.scanned = r.end(), r.own(), r.epoch, max(p.scanned, r.end())
	}
	if r.kind != refScanned {
		p.End = max(p.End, r.end())
	}
	if r.count > 0 && (!p.Named || r.base < p.First) {
		p.First, p.Named = r.base, true
	}
}

func (s *summary) noteEnded(producer int64, how refKind) {
	s.Ended[producer] = log.TxnAborted
	if how == refCommit {
		s.Ended[producer] = log.TxnCommitted
	}
	if len(s.Ended) > maxEnded {
		for _, id := range slices.Sorted(maps.Keys(s.Ended))[:maxEnded/2] {
			delete(s.Ended, id)
		}
	}
}

// txns lists the transactions of other producers: the newest of each.
func (s *summary) txns() []log.Txn {
	all := map[int64]log.Txn{}
	for id, status := range s.Ended {
		all[id] = log.Txn{Producer: log.TxnProducer{ID: id, Epoch: -1}, Status: status}
	}
	for p, ps := range s.Partitions {
		for id := range ps.Open {
			t := all[id]
			t.Producer, t.Status = log.TxnProducer{ID: id, Epoch: -1}, log.TxnOngoing
			t.Partitions = append(t.Partitions, p)
			all[id] = t
		}
	}
	return slices.SortedFunc(maps.Values(all), func(a, b log.Txn) int { return cmp.Compare(a.Producer.ID, b.Producer.ID) })
}

// stable is the first offset of a transaction that has not ended, the end when there is none.
func (p *partition) stable() int64 {
	stable := p.End
	for _, first := range p.Open {
		stable = min(stable, first)
	}
	return stable
}

func (h storedHistory) GobEncode() ([]byte, error) { return json.Marshal(h.History) }
func (h *storedHistory) GobDecode(p []byte) error  { return json.Unmarshal(p, &h.History) }
