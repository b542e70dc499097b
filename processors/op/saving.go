package op

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"io"

	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/state"
)

// In a large checkpoint, an operator is an image of its memory at some earlier time, followed by a journal with the records of the keys
// that have changed since. The records are those that an eviction writes. Later checkpoints use the same image, until the journal has
// become too long. docs/internals/format/circuit.md has the format.

// journaledMagic begins an image with a journal. An image without a journal begins with a small number.
const journaledMagic = "MIRACLEJ"

// A journal may cost 1/journalShare of its operator's memory, or minJournalBytes if that is more.
const (
	journalShare    = 4
	minJournalBytes = 16 << 10
)

// journaledOperator is an operator that can be checkpointed incrementally, because all its state belongs to the keys of state.Tables, which track
// their changes.
type journaledOperator interface {
	processors.Stateful
	journals() state.Journals
}

// Saver writes the checkpoints of one operator. The zero Saver has no image.
type Saver struct {
	// image is nil while the image is being stored.
	image processors.Saved
	// maxJournalBytes is the cost of the journal, in bytes, beyond which a new image is written.
	maxJournalBytes int
}

// Checkpoint writes the state of an operator that has evicted nothing. If out is a processors.Splicer, it writes a reference to a stored
// image of the operator and a journal of the changes since. Otherwise it writes the whole state.
func (s *Saver) Checkpoint(operator processors.Stateful, out io.Writer) (err error) {
	o, isJournaled := operator.(journaledOperator)
	to, isSplicer := out.(processors.Splicer)
	if !isJournaled || !isSplicer {
		return operator.Checkpoint(out)
	}
	if !s.reusesImage(o, to, s.maxJournalBytes) {
		s.image, err = to.Store(func(w io.Writer) error { return s.writeImage(o, w) })
		if err != nil {
			return err
		}
	}
	if _, err := io.WriteString(to, journaledMagic); err != nil {
		return err
	}
	if err := to.Splice(s.image); err != nil {
		return err
	}
	w := state.NewWriter(to)
	w.Bytes(s.image) // The handle lets the checkpoints after a restart reuse the image.
	o.journals().Checkpoint(w)
	return w.Close()
}

// reusesImage updates the journal of the changes since the stored image. It reports whether that image still exists and the journal costs
// at most most bytes, so that no new image is needed.
func (s *Saver) reusesImage(o journaledOperator, to processors.Splicer, most int) bool {
	return to.Has(s.image) && o.journals().Update(most)
}

func (s *Saver) writeImage(o journaledOperator, w io.Writer) error {
	o.journals().Begin()
	*s = Saver{maxJournalBytes: journalBound(o)}
	return o.Checkpoint(w)
}

// journalBound returns how large the journal may grow after an image of the operator's present state.
func journalBound(o journaledOperator) int {
	_, memory := o.Size()
	return max(int(memory)/journalShare, minJournalBytes)
}

// Restore reads what Checkpoint has written into an operator that has not stepped. The next Checkpoint may use the same image.
func (s *Saver) Restore(operator processors.Stateful, in *bufio.Reader) error {
	*s = Saver{}
	o, isJournaled := operator.(journaledOperator)
	if start, _ := in.Peek(len(journaledMagic)); !isJournaled || string(start) != journaledMagic {
		return operator.Restore(in)
	}
	_, _ = in.Discard(len(journaledMagic))
	if err := o.Restore(in); err != nil {
		return err
	}
	r := state.NewReader(in)
	*s = Saver{image: r.Bytes(maxWords), maxJournalBytes: journalBound(o)}
	return o.journals().Restore(r)
}

// SaveImages prepares the next Checkpoint. It updates the journal of each partition, or stores a new image if the partition has none or its
// journal is nearly full. It may run concurrently with steps, but not with Checkpoint or with itself. A step waits at most while one
// partition is copied.
func (p *Partitioned) SaveImages(ctx context.Context, to processors.Splicer) error {
	var image bytes.Buffer
	return processors.InTurn(Partitions, func(i int) error {
		part := &p.partitions[i]
		size := part.outdatedSize(to)
		if size == 0 || ctx.Err() != nil {
			return ctx.Err()
		}
		image.Reset()
		if image.Cap() < size {
			image = *bytes.NewBuffer(make([]byte, 0, size+size/8))
			// Touching each page now takes the page faults outside the partition's lock, so no step waits for them. One large clear could
			// not be preempted, and would prolong the garbage collector's pauses.
			const pageBytes = 4096
			room := image.AvailableBuffer()[:image.Cap()]
			for at := 0; at < len(room); at += pageBytes {
				room[at] = 0
			}
		}
		if err := part.copyImage(&image); err != nil {
			return err
		}
		saved, err := to.Store(func(w io.Writer) error {
			_, err := w.Write(image.Bytes())
			return err
		})
		part.Lock()
		defer part.Unlock()
		part.saver.image = saved
		return err
	})
}

// outdatedSize returns about the size of the partition's image, or 0 if it needs no new image. It asks for an image once the journal is three
// quarters full, so that the next Checkpoint rarely has to write one.
func (part *partition) outdatedSize(to processors.Splicer) int {
	part.Lock()
	defer part.Unlock()
	if part.isAttached || part.saver.reusesImage(part.operator, to, part.saver.maxJournalBytes*3/4) {
		return 0
	}
	return int(part.memory) + 1
}

func (part *partition) copyImage(to *bytes.Buffer) error {
	part.Lock()
	defer part.Unlock()
	return part.saver.writeImage(part.operator, to)
}

// records returns the groups in memory with their encoding.
func (c *store) records() state.Records {
	var r recordReader
	return state.Records{
		Table: c.operator.table(),
		Append: func(dst []byte, g uint32, room int) ([]byte, bool) {
			// The record of a huge group would double its memory.
			if o, ok := c.operator.(groupedSets); ok && o.exceeds(g, room) {
				return dst, false
			}
			return c.operator.appendGroup(dst, g), true
		},
		Free: func(g uint32, _ bool) { c.operator.freeGroup(g) },
		Read: func(g uint32, b []byte) {
			r.rest = b
			c.operator.readGroup(g, &r)
		},
	}
}

// groupedSets is an operator that stores a multiset of values for each key, so the state of one key may have any size.
type groupedSets interface {
	// exceeds reports whether a set of a group takes more than so many bytes.
	exceeds(g uint32, bytes int) bool
}

func (a *Aggregate) exceeds(g uint32, bytes int) bool {
	for i, acc := range a.accs {
		if h, ok := acc.(multisetAccumulator); ok && h.set().Exceeds(uint32(a.states[i].ofGroup(g)[0]), bytes) {
			return true
		}
	}
	return false
}

func (s *sortedGroups) exceeds(g uint32, bytes int) bool {
	for _, in := range s.inputs {
		if in.rows.Exceeds(in.roots[g], bytes) {
			return true
		}
	}
	return false
}

func (a *Aggregate) journals() state.Journals {
	all := state.Journals{a.store.records()}
	for _, d := range a.distinct {
		if d != nil {
			all = append(all, d.records())
		}
	}
	return all
}

func (d *distinctSet) records() state.Records {
	return state.Records{
		Table:  &d.values,
		Append: func(dst []byte, v uint32, _ int) ([]byte, bool) { return binary.AppendVarint(dst, d.counts[v]), true },
		Free:   func(v uint32, _ bool) { d.counts[v] = 0 },
		Read: func(v uint32, b []byte) {
			d.counts = extend(d.counts, d.values.IDs())
			d.counts[v], _ = binary.Varint(b)
		},
	}
}

// journals adds the counter of arrivals to each record, so that a restored operator gives new rows higher numbers than its stored rows.
func (s *Sequence) journals() state.Journals {
	groups := s.store.records()
	numbered := groups
	numbered.Append = func(dst []byte, g uint32, room int) ([]byte, bool) {
		return groups.Append(binary.AppendUvarint(dst, s.arrivals), g, room)
	}
	numbered.Read = func(g uint32, b []byte) {
		arrivals, n := binary.Uvarint(b)
		s.arrivals = max(s.arrivals, arrivals)
		groups.Read(g, b[n:])
	}
	return state.Journals{numbered}
}

func (j *Join) journals() state.Journals {
	return append(j.left.rows.Journals(), j.right.rows.Journals()...)
}

func (c *Closing) journals() state.Journals      { return c.Windows[0].journals() }
func (s *sortedGroups) journals() state.Journals { return state.Journals{s.store.records()} }
func (m *Multiplicity) journals() state.Journals { return state.Journals{m.store.records()} }
func (d *Derivations) journals() state.Journals  { return state.Journals{d.store.records()} }
