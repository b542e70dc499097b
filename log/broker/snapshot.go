package broker

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/aborted"
	"github.com/miracledb/miracledb/log/commits"
	"github.com/miracledb/miracledb/log/journal"
	"github.com/miracledb/miracledb/log/raft"
	"github.com/miracledb/miracledb/log/segment"
)

// Each checkpoint ends by writing a snapshot file, from which recovery starts. This file encodes, saves and loads it.
// docs/internals/format/state.md specifies the format.

// snapshot is everything that recovery starts from: the state at a sequence, the sizes that the files had then, and the place in the journal
// from which to replay.
type snapshot struct {
	allowsReferences bool // the journal may refer to batches in segments, so the format is referenceVersion
	number           uint64
	state            *state
	journal          journal.Place
	pins             map[string]log.Position
	commits          commits.State
	segments         map[log.Partition]segment.State
	member           *membership // nil on a single node
}

// membership is the Raft state in a member's snapshot.
type membership struct {
	raft.Checkpoint
	// committed is a Raft index that is known to be committed. It may exceed Checkpoint.Index, because the snapshot's files may already show the
	// effects of later entries, up to this index.
	committed uint64
}

const (
	snapshotMagic = "MDBSTAT\n"
	// snapshotVersion is the current format of a single node's snapshot, and older formats are read too. Version 2 added the fields of compaction,
	// 3 transactions, 4 properties, 5 the generations of the commit index, 6 the files of aborted transactions, 7 their generation, and 8 the
	// history.
	snapshotVersion = 8
	// memberVersion marks a snapshot that includes a membership, so that a release without replication refuses to open it.
	memberVersion = 9
	// referenceVersion has the same format as snapshotVersion, but says that the journal after the snapshot may refer to batches in segments
	// (once.go). Older releases refuse this version. They would otherwise delete the newer segments before they find that they cannot read the
	// journal.
	referenceVersion = 10
	snapshotHeader   = 16 // the header's size in bytes: the magic, the version at byte 8, and at byte 12 the CRC of the rest
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// encodeHead encodes the fields of the state that precede its partitions in a snapshot: epochs, counters and topics.
func (s *state) encodeHead(e *encoder) {
	e.uint(uint64(s.epoch))
	e.uint(uint64(len(s.epochs)))
	for _, one := range s.epochs {
		e.uint(uint64(one.Epoch))
		e.uint(one.First)
	}
	e.uint(s.term)
	e.uint(s.sequence)
	e.int(s.time)
	e.int(s.producerIDs)
	e.uint(uint64(len(s.topics.ByID)))
	for _, t := range s.topics.ByID {
		encodeTopic(e, t)
	}
	e.uint(uint64(len(s.dropped)))
	for i := range s.dropped {
		encodeTopic(e, &s.dropped[i].topic)
		e.position(s.dropped[i].at)
	}
}

func encodeTopic(e *encoder, t *log.Topic) {
	e.p = append(e.p, t.ID[:]...)
	e.string(t.Name)
	e.uint(uint64(t.Partitions))
	e.uint(uint64(len(t.Config)))
	for _, k := range slices.Sorted(maps.Keys(t.Config)) {
		e.string(k)
		e.string(t.Config[k])
	}
}

func decodeTopic(d *decoder) log.Topic {
	var t log.Topic
	copy(t.ID[:], d.Take(len(t.ID)))
	t.Name = d.Text()
	t.Partitions = int32(d.Uint())
	if n := d.Count(); n > 0 {
		t.Config = make(map[string]string, n)
		for range n {
			k := d.Text()
			t.Config[k] = d.Text()
		}
	}
	t.Internal = log.IsInternalTopic(t.Name)
	return t
}

func (p *partitionState) encode(e *encoder) {
	e.int(p.start)
	e.int(p.next)
	e.int(p.clean)
	e.uint(uint64(len(p.producers)))
	for id, k := range p.producers {
		e.int(id)
		e.int(int64(k.epoch))
		e.int(k.time)
		e.uint(uint64(len(k.batches)))
		for _, w := range k.batches {
			e.int(int64(w.first))
			e.int(int64(w.last))
			e.int(w.offset)
			e.position(w.position)
			e.int(w.time)
		}
	}
	p.encodeTxns(e)
}

func decodePartitionState(d *decoder, version uint32) *partitionState {
	p := &partitionState{start: d.Int(), next: d.Int(), clean: d.Int()}
	n := d.Count()
	if n > 0 {
		p.producers = make(map[int64]*producer, n)
	}
	for range n {
		id := d.Int()
		k := &producer{epoch: int16(d.Int()), time: d.Int()}
		for range d.Count() {
			var w rememberedWrite
			w.first = int32(d.Int())
			w.last = int32(d.Int())
			w.offset = d.Int()
			w.position = d.position()
			w.time = d.Int()
			k.batches = append(k.batches, w)
		}
		// A remembered producer always has a batch, and other code reads its last batch without a check.
		if len(k.batches) == 0 {
			d.Fail()
			break
		}
		p.producers[id] = k
	}
	if version > 2 {
		p.decodeTxns(d, version)
	}
	return p
}

func decodeState(d *decoder, version uint32) *state {
	s := newState()
	s.epoch = uint32(d.Uint())
	s.epochs = nil
	for range d.Count() {
		s.epochs = append(s.epochs, epochStart{uint32(d.Uint()), d.Uint()})
	}
	if len(s.epochs) == 0 {
		d.Fail()
	}
	s.term, s.sequence, s.time, s.producerIDs = d.Uint(), d.Uint(), d.Int(), d.Int()
	for range d.Count() {
		t := decodeTopic(d)
		s.topics.ByID[t.ID], s.topics.Names[t.Name] = &t, t.ID
	}
	for range d.Count() {
		s.dropped = append(s.dropped, droppedTopic{decodeTopic(d), d.position()})
	}
	for range d.Count() {
		p := d.partition()
		s.partitions[p] = decodePartitionState(d, version)
	}
	if version > 2 {
		s.decodeTxns(d)
	}
	if version > 3 {
		if c := decodePropertiesChanged(d); d.Err() == nil {
			s.setProperties(s.properties.With(c.values()))
		}
	}
	if version > 7 {
		s.history = decodeHistory(d)
	} else {
		// An older snapshot has no history, so the history is marked as incomplete up to this point.
		s.history.Unrecorded = s.stamp(s.time)
	}
	return s
}

// encode returns the contents of the snapshot file. body is the log's state as frozenState.encode returns it, and is used instead of s.state.
func (s *snapshot) encode(body []byte) []byte {
	e := encoder{p: make([]byte, snapshotHeader, snapshotHeader+len(body)+4096)}
	e.bytes(body)
	e.uint(s.journal.File)
	e.int(s.journal.Offset)
	e.uint(s.journal.Index)
	e.uint(uint64(s.journal.Chain))
	e.uint(uint64(len(s.pins)))
	for holder, p := range s.pins {
		e.string(holder)
		e.position(p)
	}
	e.uint(uint64(len(s.commits.Files)))
	for _, f := range s.commits.Files {
		e.uint(f.First)
		e.int(f.Slots)
		e.int(f.Overflow)
		e.int(f.Generation)
	}
	e.uint(uint64(len(s.segments)))
	for p, st := range s.segments {
		e.partition(p)
		e.int(st.End)
		e.int(st.Cleaned)
		e.uint(uint64(len(st.Segments)))
		for _, one := range st.Segments {
			e.int(one.Base)
			e.int(one.Size)
			e.int(one.Indexed)
			e.int(one.MaxTimestamp)
			e.uint(one.Sequence)
			e.uint(one.Last)
			e.int(one.Created)
			e.int(one.Generation)
		}
		e.int(st.Aborted.Forgotten)
		e.int(st.Aborted.Generation)
		e.uint(uint64(len(st.Aborted.Files)))
		for _, one := range st.Aborted.Files {
			e.int(one.First)
			e.int(one.Slots)
		}
	}
	if s.member != nil {
		e.uint(s.member.Index)
		e.uint(s.member.Term)
		e.uint(s.member.committed)
		e.bytes(s.member.State)
	}
	encodeSurveys(&e, s.segments)
	sealSnapshot(e.p)
	// The CRC does not cover the header, so the version can be overwritten after sealSnapshot.
	if s.allowsReferences {
		binary.BigEndian.PutUint32(e.p[8:], referenceVersion)
	}
	if s.member != nil {
		binary.BigEndian.PutUint32(e.p[8:], memberVersion)
	}
	return e.p
}

// sealSnapshot writes the header over the first bytes of p.
func sealSnapshot(p []byte) {
	copy(p, snapshotMagic)
	binary.BigEndian.PutUint32(p[8:], snapshotVersion)
	binary.BigEndian.PutUint32(p[12:], crc32.Checksum(p[snapshotHeader:], castagnoli))
}

func decodeSnapshot(p []byte) (*snapshot, error) {
	version := uint32(0)
	if len(p) >= snapshotHeader {
		version = binary.BigEndian.Uint32(p[8:])
	}
	switch {
	case len(p) < snapshotHeader || string(p[:8]) != snapshotMagic:
		return nil, errs.New(errs.Corrupt, "no snapshot header")
	case version < 1 || version > referenceVersion:
		return nil, errs.New(errs.Unsupported, "snapshot format version %d is newer than this program", version)
	case binary.BigEndian.Uint32(p[12:]) != crc32.Checksum(p[snapshotHeader:], castagnoli):
		return nil, errs.New(errs.Corrupt, "CRC mismatch")
	}
	d := newDecoder(p[snapshotHeader:])
	inner := newDecoder(d.Bytes())
	s := &snapshot{state: decodeState(inner, version), pins: map[string]log.Position{}, segments: map[log.Partition]segment.State{}}
	s.journal = journal.Place{File: d.Uint(), Offset: d.Int(), Index: d.Uint(), Chain: uint32(d.Uint())}
	for range d.Count() {
		holder := d.Text()
		s.pins[holder] = d.position()
	}
	for range d.Count() {
		f := commits.FileState{First: d.Uint(), Slots: d.Int(), Overflow: d.Int()}
		if version > 4 {
			f.Generation = d.Int()
		}
		s.commits.Files = append(s.commits.Files, f)
	}
	for range d.Count() {
		p := d.partition()
		s.segments[p] = decodeSegments(d, version, s.state.sequence)
	}
	if version == memberVersion {
		s.member = &membership{Checkpoint: raft.Checkpoint{Place: s.journal, Index: d.Uint(), Term: d.Uint()}, committed: d.Uint()}
		s.member.State = slices.Clone(d.Bytes())
	}
	decodeSurveys(d, s.segments)
	return s, cmp.Or(inner.Err(), d.Err())
}

// decodeSegments decodes the description of one partition's files from a snapshot. Version 1 does not store each segment's newest append, so the
// parameter last, the sequence of the snapshot's newest append, stands in for it.
func decodeSegments(d *decoder, version uint32, last uint64) segment.State {
	st := segment.State{End: d.Int()}
	if version > 1 {
		st.Cleaned = d.Int()
	}
	for range d.Count() {
		one := segment.SegmentState{Base: d.Int(), Size: d.Int(), Indexed: d.Int(), MaxTimestamp: d.Int(), Sequence: d.Uint(), Last: last}
		if version > 1 {
			one.Last, one.Created, one.Generation = d.Uint(), d.Int(), d.Int()
		}
		st.Segments = append(st.Segments, one)
	}
	if version > 5 {
		st.Aborted.Forgotten = d.Int()
		if version > 6 {
			st.Aborted.Generation = d.Int()
		}
		for range d.Count() {
			st.Aborted.Files = append(st.Aborted.Files, aborted.FileState{First: d.Int(), Slots: d.Int()})
		}
	}
	return st
}

func snapshotName(fs vfs.FS, dir string, number uint64) string {
	return fs.PathJoin(dir, fmt.Sprintf("%016x.state", number))
}

// saveSnapshot writes the snapshot's file durably and removes the older ones.
func saveSnapshot(fs vfs.FS, dir string, number uint64, p []byte) error {
	name := snapshotName(fs, dir, number)
	file, err := fs.Create(name+".tmp", vfs.WriteCategory)
	if err != nil {
		return fmt.Errorf("snapshot: %w", err)
	}
	_, err = file.Write(p)
	if err != nil {
		file.Close()
		return fmt.Errorf("snapshot %s: write: %w", name, err)
	}
	err = file.Sync()
	if cerr := file.Close(); err == nil {
		err = cerr
	}
	if err == nil {
		err = fs.Rename(name+".tmp", name)
	}
	if err != nil {
		return errs.New(errs.Unavailable, "snapshot %s: sync failed, restart to recover: %w", name, err)
	}
	if err := vfs.SyncDir(fs, dir); err != nil {
		return fmt.Errorf("snapshot: %w", err)
	}
	numbers, err := snapshotNumbers(fs, dir)
	if err != nil {
		return err
	}
	for _, old := range numbers {
		if old < number {
			if err := fs.Remove(snapshotName(fs, dir, old)); err != nil {
				return fmt.Errorf("snapshot: remove: %w", err)
			}
		}
	}
	return nil
}

func snapshotNumbers(fs vfs.FS, dir string) ([]uint64, error) {
	names, err := fs.List(dir)
	if err != nil {
		return nil, fmt.Errorf("snapshot: %w", err)
	}
	var numbers []uint64
	for _, name := range names {
		var n uint64
		if digits, ok := strings.CutSuffix(name, ".state"); ok {
			if _, err := fmt.Sscanf(digits, "%016x", &n); err == nil {
				numbers = append(numbers, n)
			}
		}
	}
	slices.Sort(numbers)
	return numbers, nil
}

// loadSnapshot reads the newest snapshot, or returns nil if there is none. An invalid snapshot is damage and not a torn write, because its
// file was synced before it was renamed.
func loadSnapshot(fs vfs.FS, dir string) (*snapshot, error) {
	numbers, err := snapshotNumbers(fs, dir)
	if err != nil || len(numbers) == 0 {
		return nil, err
	}
	number := numbers[len(numbers)-1]
	name := snapshotName(fs, dir, number)
	file, err := fs.Open(name)
	if err != nil {
		return nil, fmt.Errorf("snapshot: %w", err)
	}
	defer file.Close()
	stat, err := file.Stat()
	if err != nil {
		return nil, fmt.Errorf("snapshot: %w", err)
	}
	p := make([]byte, stat.Size())
	if _, err := io.ReadFull(file, p); err != nil {
		return nil, errs.New(errs.Corrupt, "snapshot %s: read: %w", name, err)
	}
	s, err := decodeSnapshot(p)
	if err != nil {
		return nil, errs.New(errs.KindOf(err), "snapshot %s is damaged in bytes 0 to %d: %w", name, len(p), err)
	}
	s.number = number
	return s, nil
}
