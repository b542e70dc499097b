package ivm

import (
	"bufio"
	"encoding/binary"
	"io"
	"math"
	"slices"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/varint"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/processors/state"
)

// This file saves and restores what a view keeps outside its operators: the clock, the watermarks, how far its time buckets have expired (tier),
// and the rows kept from an earlier computation (history). A view that has any of those writes them as the first section of its checkpoint, the
// times section, and the operators' own checkpoint follows.
//
// Each type has one fields method that serves both for writing and for reading, so the two cannot differ. timedCircuit.fields describes the
// whole section, and calls the others. encodeWords and decodeWords run such methods with varints, for the Progress that an append-only view
// stores with its rows (progress.go).

// timedMagic and a version byte begin the times section of a checkpoint. docs/internals/format/circuit.md has the format.
const (
	timedMagic   = "MIRACLET"
	timedVersion = 3
	// versionWithEvictedRows has the same layout as timedVersion, and says that the rows kept from an earlier computation are on disk. It is a
	// separate version so that a release which would overlook those rows refuses the checkpoint.
	versionWithEvictedRows = 4
	// versionWithoutTxns is the format that lacks open Kafka transactions and failing events. It is still written for a view that uses no feature
	// of catalog.WatermarkSemantics, so that cluster members that run an earlier release can read it.
	versionWithoutTxns = 2
	// graphMagic begins the graph's checkpoint, which follows the times section.
	graphMagic = "MIRACLEC"
	// maxListLength bounds the length of a list in the times section.
	maxListLength = 1 << 20
)

func (t *timedCircuit) hasExpiredBuckets() bool { return t.tier != nil && t.tier.horizon != op.Before }

// fieldCodec is an encoder or a decoder, so that one function describes both directions. Exactly one of its members is set.
type fieldCodec struct {
	w *state.Writer
	r *state.Reader
	// encoded and decoder are used instead of w and r for the stored Progress, whose numbers are varints.
	encoded *[]byte
	decoder *varint.Decoder
}

func encodeWords(pass func(fieldCodec)) []byte {
	encoded := make([]byte, 0, 256)
	pass(fieldCodec{encoded: &encoded})
	return encoded
}

func decodeWords(encoded []byte, pass func(fieldCodec)) error {
	decoder := varint.NewDecoder(encoded)
	pass(fieldCodec{decoder: &decoder})
	if decoder.Err() != nil {
		return errs.New(errs.Corrupt, "the stored progress of a materialized view is damaged")
	}
	return nil
}

func (f fieldCodec) isDecoding() bool { return f.r != nil || f.decoder != nil }

func (f fieldCodec) int64s(all ...*int64) {
	for _, word := range all {
		switch {
		case f.encoded != nil:
			*f.encoded = binary.AppendVarint(*f.encoded, *word)
		case f.decoder != nil:
			*word = f.decoder.Int()
		case f.w != nil:
			f.w.Uint(uint64(*word))
		default:
			*word = f.r.Int()
		}
	}
}

// count writes n, the length of a list, or reads a length. It returns the length in either case.
func (f fieldCodec) count(n, most int) int {
	switch {
	case f.decoder != nil:
		return f.decoder.Count()
	case f.r != nil:
		return int(f.r.Uint(uint64(most)))
	case f.encoded != nil:
		*f.encoded = binary.AppendUvarint(*f.encoded, uint64(n))
	default:
		f.w.Uint(uint64(n))
	}
	return n
}

// releasedLoss passes the two words in which releases up to 0.20270105 recorded that a view had gone on inexactly, and reports whether
// they say so. It writes zeros.
func (f fieldCodec) releasedLoss() bool {
	var resumedAt, inexactChanges int64
	f.int64s(&resumedAt, &inexactChanges)
	return resumedAt != 0 || inexactChanges != 0
}

func (f fieldCodec) progress(list *[]timeProgress) {
	if n := f.count(len(*list), maxListLength); f.isDecoding() {
		*list = make([]timeProgress, n)
	}
	for i := range *list {
		f.int64s(&(*list)[i].newest, &(*list)[i].activeAt)
	}
}

// checkpointLayout returns three numbers that determine which fields the first section of a checkpoint has. The first is 1 if the view has time
// buckets that can expire. The second is the number of inputs whose expired rows still count in the view. The third is the number of watermarks
// that the view follows, or -1 if it follows none.
func (t *timedCircuit) checkpointLayout() [3]int64 {
	outline := [3]int64{0, int64(len(t.keptInputs)), -1}
	if t.tier != nil {
		outline[0] = 1
	}
	if t.watermarks != nil {
		outline[2] = int64(len(t.watermarks.streams))
	}
	return outline
}

// fields writes or reads the watermark state that a checkpoint's times section has from version 3 on.
func (c *watermarkTracker) fields(f fieldCodec) {
	f.int64s(&c.now, &c.firstLatePoint, &c.nextLatePoint)
	for _, s := range c.streams {
		f.int64s(&s.rules.semantics, &s.consumed.rows, &s.consumed.last, &s.recordedWatermark, &s.earliestFailure)
		s.txnFields(f)
	}
}

func (s *streamState) fields(f fieldCodec) {
	s.partitionFields(f)
	s.txnFields(f)
}

func (s *streamState) partitionFields(f fieldCodec) {
	f.int64s(&s.silentTime, &s.overall.newest, &s.overall.activeAt)
	f.progress(&s.partitions)
	f.progress(&s.samples)
}

func (s *streamState) txnFields(f fieldCodec) {
	if n := f.count(len(s.openTxns), maxListLength); f.isDecoding() {
		s.openTxns = make([]openTxn, n)
	}
	for i := range s.openTxns {
		t := &s.openTxns[i]
		f.int64s(&t.partition, &t.producer, &t.newest, &t.activeAt)
	}
}

// version returns the oldest format that can hold the state which the view keeps outside its operators, such as its watermarks.
func (t *timedCircuit) version() byte {
	if t.history != nil && t.history.rows.cold != nil {
		return versionWithEvictedRows
	}
	tracksTxns := func(s *eventStream) bool { return !s.rules.isLegacy() }
	if c := t.watermarks; c != nil && (c.keepsProgress || slices.ContainsFunc(c.streams, tracksTxns)) {
		return timedVersion
	}
	return versionWithoutTxns
}

// fields writes or reads, in the format of the given version, all state that the view keeps outside its operators.
func (t *timedCircuit) fields(f fieldCodec, version byte) error {
	outline := t.checkpointLayout()
	f.int64s(&outline[0], &outline[1], &outline[2])
	if outline != t.checkpointLayout() { // Reading has overwritten outline with the stored numbers.
		return errs.New(errs.Conflict, "the checkpoint belongs to another plan of the view")
	}
	f.int64s(&t.now)
	if t.tier != nil {
		f.int64s(&t.tier.horizon, &t.tier.forgottenBefore)
	}
	for _, k := range t.keptInputs {
		f.int64s(&k.floor)
	}
	if c := t.watermarks; c != nil {
		f.int64s(&c.watermark.New, &c.lateRows)
		for _, s := range c.streams {
			f.int64s(&s.rules.partitions, &s.rules.maxFuture, &s.rules.partitionTimeout, &s.rules.streamTimeout, &s.watermark.New, &s.reached)
			s.partitionFields(f)
			s.relation = nil // The next updateRules then compares these rules with the catalog's.
		}
		if version > versionWithoutTxns {
			c.fields(f)
		}
	}
	histories := 0 // t.history may be nil, so it is stored as a list of at most one element.
	if t.history != nil {
		histories = 1
	}
	if f.count(histories, 1) == 0 {
		return nil
	}
	if f.isDecoding() {
		t.history = newHistory(t.program)
	}
	if f.isDecoding() && version == versionWithEvictedRows {
		if err := t.history.rows.attach(); err != nil {
			return err
		}
	}
	return t.history.fields(f)
}

func (h *history) fields(f fieldCodec) error {
	if f.releasedLoss() {
		h.loss.note(LostEarlier)
	}
	// h.floors has the greatest stored value of each window column of a view that emits each row once (finalRows). If no floors are stored, that
	// view has resumed from its Progress, in an earlier release, which kept a history only to record a loss.
	if n := f.count(len(h.floors), maxListLength); n == 0 && h.shape == finalRows {
		h.keys, h.floors = nil, nil
	} else if n != len(h.floors) {
		return errs.New(errs.Conflict, "the checkpoint belongs to another plan of the view")
	}
	for i := range h.floors {
		f.int64s(&h.floors[i])
	}
	// Only the rows in memory are in the checkpoint. Rows that have been evicted stay on disk, and h.rows.ordered is then empty.
	for i := range f.count(len(h.rows.ordered), math.MaxInt) {
		if f.w != nil {
			f.w.Bytes(h.rows.ordered[i].row)
			continue
		}
		r, _, err := row.DecodeRow(f.r.Bytes(int(limit.GiB)), make(row.Row, len(h.schema.Columns)), nil)
		if err == nil {
			err = h.add(r)
		}
		if err != nil {
			return err
		}
	}
	if f.isDecoding() {
		h.rows.commit()
	}
	return nil
}

// keepsExpiredSinceV2 reports whether the view keeps the expired rows of the input view k, although the release that wrote checkpoints of version 1
// treated them as deletes.
func (t *timedCircuit) keepsExpiredSinceV2(k *keptInput) bool {
	if !k.isView() {
		return false
	}
	wasKeptInV1 := t.tier != nil && !t.tier.timeline.approximate && t.tier.timeline.relation.ID == k.relation.ID
	return !wasKeptInV1
}

// hasStateBesideGraph reports whether the view has state outside its operators, such as watermarks, so that its checkpoint needs a section for it.
func (t *timedCircuit) hasStateBesideGraph() bool {
	if t.readsClock || t.watermarks != nil || t.history != nil {
		return true
	}
	return t.hasExpiredBuckets() || slices.ContainsFunc(t.keptInputs, t.keepsExpiredSinceV2)
}

// Checkpoint implements processors.Circuit.
func (t *timedCircuit) Checkpoint(out io.Writer) error {
	if t.hasStateBesideGraph() {
		if _, err := out.Write(append([]byte(timedMagic), t.version())); err != nil {
			return err
		}
		w := state.NewWriter(out)
		if err := t.fields(fieldCodec{w: w}, t.version()); err != nil {
			return err
		}
		if err := w.Close(); err != nil {
			return err
		}
	}
	return t.Circuit.Checkpoint(out)
}

// Restore implements processors.Circuit.
func (t *timedCircuit) Restore(in io.Reader) error {
	// version stays 0 if the checkpoint has no times section.
	buffered, version := bufio.NewReader(in), byte(0)
	if start, _ := buffered.Peek(len(timedMagic) + 1); len(start) > len(timedMagic) && string(start[:len(timedMagic)]) == timedMagic {
		version = start[len(timedMagic)]
		_, _ = buffered.Discard(len(start))
	}
	// Before version 2, a view subtracted the expired rows of some input views from its time buckets. needsFloor makes it leave them subtracted.
	for _, k := range t.keptInputs {
		k.needsFloor = version < versionWithoutTxns && t.keepsExpiredSinceV2(k)
	}
	for i := 0; t.watermarks != nil && i < len(t.watermarks.streams); i++ {
		t.watermarks.streams[i].rules.semantics = 0 // A checkpoint without this field was written under the oldest rules.
	}
	if version == 0 {
		return t.Circuit.Restore(buffered)
	}
	r := state.NewReader(buffered)
	switch version {
	case 1:
		t.restoreFirstVersion(fieldCodec{r: r}, buffered)
	case versionWithoutTxns, timedVersion, versionWithEvictedRows:
		if err := t.fields(fieldCodec{r: r}, version); err != nil {
			return err
		}
	default:
		return errs.New(errs.Conflict, "a view's times of format %d, want at most %d", version, versionWithEvictedRows)
	}
	if err := r.Close(); err != nil {
		return err
	}
	return t.Circuit.Restore(buffered)
}

// restoreFirstVersion reads the state outside the operators from a checkpoint of version 1. That format has a single newest event time for each
// stream. It has no fields for the retention if the release that wrote it did not recognize the view's time bucket expression.
func (t *timedCircuit) restoreFirstVersion(f fieldCodec, ahead *bufio.Reader) {
	// The fields for the retention are absent if the operators' checkpoint (graphMagic) follows directly after t.now and the section's checksum.
	const clockAndSum = 16
	next, _ := ahead.Peek(clockAndSum + len(graphMagic))
	onlyClock := len(next) > clockAndSum && string(next[clockAndSum:]) == graphMagic
	f.int64s(&t.now)
	if t.tier != nil && !onlyClock {
		f.int64s(&t.tier.horizon, &t.tier.forgottenBefore)
	}
	if c := t.watermarks; c != nil {
		f.int64s(&c.watermark.New, &c.lateRows)
		for _, s := range c.awaited {
			f.int64s(&s.silentTime)
			s.reached, s.watermark.New = s.silentTime, s.watermarkFor(s.silentTime)
		}
	}
}
