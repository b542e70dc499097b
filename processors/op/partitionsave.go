package op

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"io"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/state"
)

// In a checkpoint, a partition is an image of its state at some earlier time, followed by the inputs of its steps since. Operators are
// deterministic, so Restore reaches the same state by repeating the steps. The image is stored in the background, and later checkpoints
// use it again, so Checkpoint itself writes only the steps. docs/internals/format/circuit.md has the format.

// PartitionedMagic begins the checkpoint of a Partitioned. Those of other operators begin with a small number.
const PartitionedMagic = "MIRACLEK"

const (
	// An image is given up when repeating the steps since would handle more bytes than 1/repeatedShare of the image and leastRepeated.
	repeatedShare = 4
	leastRepeated = 16 << 10
	// stepBytes is the fixed cost of repeating a step, in bytes that take as long.
	stepBytes = 512
)

// savedPartition is what a partition knows of its newest image.
type savedPartition struct {
	// image is nil while the image is being stored.
	image processors.Saved
	// steps has the encoded inputs since the image. cost is that of repeating them, and most its bound; 0: there is no image.
	steps      []byte
	cost, most int
	// unrepeatable is set when a step may read evicted state, which a repetition would not find.
	unrepeatable bool
}

// record notes a step that had so many bytes of output. A step without rows is a Release.
func (s *savedPartition) record(p *Partitioned, in []processors.Batch, output int) {
	if s.most == 0 {
		return
	}
	s.cost += stepBytes + output
	for _, w := range p.watermarks {
		s.steps = binary.AppendVarint(binary.AppendVarint(s.steps, w.Old), w.New)
	}
	var rows state.Rows
	for k, b := range in {
		if s.cost += b.Bytes(); s.cost > s.most || p.inputs[k].rowCodec == nil {
			*s = savedPartition{}
			return
		}
		s.steps = binary.AppendVarint(s.steps, int64(b.Len()))
		if b.Len() > 0 {
			p.inputs[k].rowCodec.Encode(b.Rows.Columns(), 0, b.Len(), &rows)
		}
		for i := range b.Len() {
			s.steps = appendBytes(binary.AppendVarint(s.steps, b.Weight(i)), rows.Row(i))
		}
	}
}

// SaveImages stores an image of each partition whose last image is missing or about to be given up. It may run beside steps, but not beside
// Checkpoint or itself. A step waits at most while one partition is copied.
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
			// No step waits for these page faults. One large clear could not be preempted, and would hold up the collector's pauses.
			for room, at := image.AvailableBuffer()[:image.Cap()], 0; at < len(room); at += 4096 {
				room[at] = 0
			}
		}
		if err := part.copyImage(&image); err != nil {
			return err
		}
		saved, err := to.Store(image.Bytes())
		part.Lock()
		defer part.Unlock()
		if err == nil && part.saved.most > 0 {
			part.saved.image = saved
		}
		return err
	})
}

// outdatedSize returns about the size of the partition's image, or 0 if it needs no new image.
func (part *partition) outdatedSize(to processors.Splicer) int {
	part.Lock()
	defer part.Unlock()
	if s := &part.saved; s.unrepeatable || s.cost < s.most/2 && to.Has(s.image) {
		return 0
	}
	return int(part.memory) + 1
}

func (part *partition) copyImage(to *bytes.Buffer) error {
	part.Lock()
	defer part.Unlock()
	err := part.operator.Checkpoint(to)
	if !part.saved.unrepeatable {
		part.saved = savedPartition{most: max(to.Len()/repeatedShare, leastRepeated)}
	}
	return err
}

// Checkpoint implements processors.Stateful. It uses the stored images if out is a processors.Splicer.
func (p *Partitioned) Checkpoint(out io.Writer) error {
	if _, err := io.WriteString(out, PartitionedMagic); err != nil {
		return err
	}
	return p.each(func(part *partition) (err error) {
		var steps []byte
		if splicer, ok := out.(processors.Splicer); ok && splicer.Has(part.saved.image) {
			steps, err = part.saved.steps, splicer.Splice(part.saved.image)
		} else {
			err = part.operator.Checkpoint(out)
		}
		w := state.NewWriter(out)
		w.Bytes(steps)
		closeErr := w.Close()
		return cmp.Or(err, closeErr)
	})
}

// Restore implements processors.Stateful.
func (p *Partitioned) Restore(in io.Reader) error {
	magic := make([]byte, len(PartitionedMagic))
	if _, err := io.ReadFull(in, magic); err != nil || string(magic) != PartitionedMagic {
		return errs.New(errs.Corrupt, "not the checkpoint of a partitioned operator")
	}
	return p.each(func(part *partition) error {
		if err := part.operator.Restore(in); err != nil {
			return err
		}
		r := state.NewReader(in)
		steps := r.Bytes(maxWords)
		if err := r.Close(); err != nil {
			return err
		}
		part.saved = savedPartition{}
		return p.repeat(part, &record{steps})
	})
}

// repeat takes recorded steps again. Their outputs and faults are known already.
func (p *Partitioned) repeat(part *partition, steps *record) error {
	part.step = Reporting{Sink: func(processors.Fault) error { return nil }}
	for _, w := range p.watermarks {
		defer func(now Watermark) { *w = now }(*w)
	}
	for len(steps.rest) > 0 {
		for _, w := range p.watermarks {
			w.Old = steps.int()
			w.New = steps.int()
		}
		in := make([]processors.Batch, len(p.inputs))
		for k := range in {
			rows := make([][]byte, steps.int())
			for i := range rows {
				in[k].Weights = append(in[k].Weights, steps.int())
				rows[i] = steps.bytes()
			}
			if len(rows) > 0 {
				in[k].Rows = decodeRows(p.inputs[k].rowCodec, rows)
			}
		}
		if err := part.repeatStep(in); err != nil {
			return err
		}
	}
	return nil
}

func (part *partition) repeatStep(in []processors.Batch) (err error) {
	var out processors.Batch
	if slices.ContainsFunc(in, func(b processors.Batch) bool { return b.Len() > 0 }) {
		out, err = part.operator.Step(context.Background(), delta.Position{}, in)
		releaseAll(append(in, out))
		return err
	}
	for more := true; more && err == nil; {
		out, more, err = part.operator.(Waiting).Release(context.Background(), forgottenBytes)
		out.Release()
	}
	return err
}
