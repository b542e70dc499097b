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

// This file saves and restores what a view keeps outside its operators: the clock, the watermarks, how far its time buckets have expired,
// and the rows kept from an earlier computation. A view that has any of those writes them as the first section of its checkpoint, the times
// section, and the graph's own checkpoint follows. Each type has one fields method that serves both for writing and for reading, so the two
// cannot differ. The stored Progress uses the same methods with varints.

// timedMagic and a version byte begin the times section of a checkpoint. docs/internals/format/circuit.md has the format.
const (
	timedMagic   = "MIRACLET"
	timedVersion = 3
	// withEvictedRows is timedVersion for a view whose stored rows are on disk. A release that reads only timedVersion would overlook them.
	withEvictedRows = 4
	// withoutHolds is the version without open transactions and failing events. It is still written for a view that uses nothing of
	// catalog.WatermarkSemantics, so that cluster members of earlier releases can read it.
	withoutHolds = 2
	// graphMagic begins the graph's checkpoint, which follows the times section.
	graphMagic = "MIRACLEC"
	// maxListed bounds the length of a list in the times section.
	maxListed = 1 << 20
)

func (t *timed) expiring() bool { return t.tier != nil && t.tier.horizon != op.Before }

// fields is an encoder or a decoder, so that one function describes both directions. Exactly one of its members is set.
type fields struct {
	w *state.Writer
	r *state.Reader
	// encoded and decoder are used instead of w and r for the stored Progress, whose numbers are varints.
	encoded *[]byte
	decoder *varint.Decoder
}

func encodeWords(pass func(fields)) []byte {
	encoded := make([]byte, 0, 256)
	pass(fields{encoded: &encoded})
	return encoded
}

func decodeWords(encoded []byte, pass func(fields)) error {
	decoder := varint.NewDecoder(encoded)
	pass(fields{decoder: &decoder})
	if decoder.Err() != nil {
		return errs.New(errs.Corrupt, "the stored progress of a materialized view is damaged")
	}
	return nil
}

func (f fields) reads() bool { return f.r != nil || f.decoder != nil }

func (f fields) words(all ...*int64) {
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
func (f fields) count(n, most int) int {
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

func (f fields) progress(list *[]progress) {
	if n := f.count(len(*list), maxListed); f.reads() {
		*list = make([]progress, n)
	}
	for i := range *list {
		f.words(&(*list)[i].newest, &(*list)[i].heard)
	}
}

// outline returns the numbers that determine the layout of a checkpoint's times section: whether the view has time buckets that can expire,
// the number of inputs whose expired rows it keeps, and the number of its watermarks.
func (t *timed) outline() [3]int64 {
	outline := [3]int64{0, int64(len(t.kept)), -1}
	if t.tier != nil {
		outline[0] = 1
	}
	if t.watermarks != nil {
		outline[2] = int64(len(t.watermarks.streams))
	}
	return outline
}

// fields writes or reads the watermark state that a checkpoint's times section has from version 3 on.
func (c *closer) fields(f fields) {
	f.words(&c.now, &c.firstCrossing, &c.crossings)
	for _, s := range c.streams {
		f.words(&s.rules.semantics, &s.taken.rows, &s.taken.last, &s.crossed, &s.failed)
		s.txnFields(f)
	}
}

func (s *streamState) fields(f fields) {
	s.partitionFields(f)
	s.txnFields(f)
}

func (s *streamState) partitionFields(f fields) {
	f.words(&s.settled, &s.whole.newest, &s.whole.heard)
	f.progress(&s.partitions)
	f.progress(&s.marks)
}

func (s *streamState) txnFields(f fields) {
	if n := f.count(len(s.open), maxListed); f.reads() {
		s.open = make([]openTxn, n)
	}
	for i := range s.open {
		t := &s.open[i]
		f.words(&t.partition, &t.producer, &t.newest, &t.heard)
	}
}

// version returns the oldest format of the checkpoint's times section that can hold the view's times.
func (t *timed) version() byte {
	if t.history != nil && t.history.rows.cold != nil {
		return withEvictedRows
	}
	if c := t.watermarks; c != nil && (c.keepsProgress || slices.ContainsFunc(c.streams, func(s *eventStream) bool { return !s.rules.released() })) {
		return timedVersion
	}
	return withoutHolds
}

func (t *timed) fields(f fields, version byte) error {
	outline := t.outline()
	f.words(&outline[0], &outline[1], &outline[2])
	if outline != t.outline() {
		return errs.New(errs.Conflict, "the checkpoint belongs to another plan of the view")
	}
	f.words(&t.now)
	if t.tier != nil {
		f.words(&t.tier.horizon, &t.tier.forgotten)
	}
	for _, k := range t.kept {
		f.words(&k.floor)
	}
	if c := t.watermarks; c != nil {
		f.words(&c.watermark.New, &c.late)
		for _, s := range c.streams {
			f.words(&s.rules.partitions, &s.rules.maxFuture, &s.rules.patience, &s.rules.idle, &s.watermark.New, &s.reached)
			s.partitionFields(f)
			s.relation = nil
		}
		if version > withoutHolds {
			c.fields(f)
		}
	}
	has := 0
	if t.history != nil {
		has = 1
	}
	if f.count(has, 1) == 0 {
		return nil
	}
	if f.w == nil {
		t.history = newHistory(t.program)
	}
	if f.w == nil && version == withEvictedRows {
		if err := t.history.rows.attach(); err != nil {
			return err
		}
	}
	return t.history.fields(f)
}

func (h *history) fields(f fields) error {
	f.words(&h.gap, &h.setAside)
	if n := f.count(len(h.floors), maxListed); n == 0 && h.shape == finalRows { // the view has resumed from its Progress
		h.keys, h.floors = nil, nil
	} else if n != len(h.floors) {
		return errs.New(errs.Conflict, "the checkpoint belongs to another plan of the view")
	}
	for i := range h.floors {
		f.words(&h.floors[i])
	}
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
	if f.w == nil {
		h.rows.commit()
	}
	return nil
}

// keepsMore reports whether the view keeps the expired rows of the input view k, although the release that wrote checkpoints of version 1
// treated them as deletes.
func (t *timed) keepsMore(k *keptInput) bool {
	return k.isView() && (t.tier == nil || t.tier.line.loose || t.tier.line.relation.ID != k.relation.ID)
}

// Checkpoint implements processors.Circuit.
func (t *timed) Checkpoint(out io.Writer) error {
	if t.clocked || t.watermarks != nil || t.expiring() || t.history != nil || slices.ContainsFunc(t.kept, t.keepsMore) {
		if _, err := out.Write(append([]byte(timedMagic), t.version())); err != nil {
			return err
		}
		w := state.NewWriter(out)
		if err := t.fields(fields{w: w}, t.version()); err != nil {
			return err
		}
		if err := w.Close(); err != nil {
			return err
		}
	}
	return t.Circuit.Checkpoint(out)
}

// Restore implements processors.Circuit.
func (t *timed) Restore(in io.Reader) error {
	buffered, version := bufio.NewReader(in), byte(0)
	if start, _ := buffered.Peek(len(timedMagic) + 1); len(start) > len(timedMagic) && string(start[:len(timedMagic)]) == timedMagic {
		version = start[len(timedMagic)]
		_, _ = buffered.Discard(len(start))
	}
	for _, k := range t.kept {
		k.findsFloor = version < withoutHolds && t.keepsMore(k)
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
		t.restoreFirstVersion(fields{r: r}, buffered)
	case withoutHolds, timedVersion, withEvictedRows:
		if err := t.fields(fields{r: r}, version); err != nil {
			return err
		}
	default:
		return errs.New(errs.Conflict, "a view's times of format %d, want at most %d", version, withEvictedRows)
	}
	if err := r.Close(); err != nil {
		return err
	}
	return t.Circuit.Restore(buffered)
}

// restoreFirstVersion reads version 1 of a checkpoint's times section. It has a single newest time for each stream, and no fields for a
// tier whose bucket expression that release did not recognize.
func (t *timed) restoreFirstVersion(f fields, ahead *bufio.Reader) {
	const clockAndSum = 16
	next, _ := ahead.Peek(clockAndSum + len(graphMagic))
	onlyClock := len(next) > clockAndSum && string(next[clockAndSum:]) == graphMagic
	f.words(&t.now)
	if t.tier != nil && !onlyClock {
		f.words(&t.tier.horizon, &t.tier.forgotten)
	}
	if c := t.watermarks; c != nil {
		f.words(&c.watermark.New, &c.late)
		for _, s := range c.awaited {
			f.words(&s.settled)
			s.reached, s.watermark.New = s.settled, s.watermarkFor(s.settled)
		}
	}
}
