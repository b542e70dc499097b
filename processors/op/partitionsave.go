package op

import (
	"bufio"
	"context"
	"io"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/state"
)

// This file writes and reads the checkpoint of an operator that is partitioned by key: PartitionedMagic, and then each partition in order.

// PartitionedMagic begins the checkpoint of a Partitioned. The checkpoints of other operators begin with a small number.
const PartitionedMagic = "MIRACLEK"

// Checkpoint implements processors.Stateful. Each partition is followed by an empty list. In checkpoints of release 0.20261228 that list
// has input batches, which Restore replays.
func (p *Partitioned) Checkpoint(out io.Writer) error {
	if _, err := io.WriteString(out, PartitionedMagic); err != nil {
		return err
	}
	return p.each(func(part *partition) (err error) {
		if part.isAttached {
			err = part.operator.Checkpoint(out)
		} else {
			err = part.saver.Checkpoint(part.operator, out)
		}
		if err != nil {
			return err
		}
		w := state.NewWriter(out)
		w.Bytes(nil)
		return w.Close()
	})
}

// Restore implements processors.Stateful. It reads no further than its own bytes if it gets a bufio.Reader.
func (p *Partitioned) Restore(in io.Reader) error { return p.RestoreTo(bufio.NewReader(in), nil) }

// RestoreTo is Restore that evicts each partition before it reads the next, unless d is nil. Attach and Evict must then follow.
func (p *Partitioned) RestoreTo(in *bufio.Reader, d *Disk) error {
	magic := make([]byte, len(PartitionedMagic))
	if _, err := io.ReadFull(in, magic); err != nil || string(magic) != PartitionedMagic {
		return errs.New(errs.Corrupt, "not the checkpoint of a partitioned operator")
	}
	return p.each(func(part *partition) error {
		if err := part.saver.Restore(part.operator, in); err != nil {
			return err
		}
		r := state.NewReader(in)
		steps := r.Bytes(maxWords)
		if err := r.Close(); err != nil {
			return err
		}
		if err := p.replayLegacySteps(part, &recordReader{steps}); err != nil || d == nil {
			return err
		}
		part.operator.Attach(*d)
		part.operator.Evict()
		return nil
	})
}

// replayLegacySteps replays the input batches that release 0.20261228 wrote after the image of a partition. Their outputs and faults were reported
// when they first ran, and are discarded.
func (p *Partitioned) replayLegacySteps(part *partition, steps *recordReader) error {
	part.step = Reporting{Sink: func(processors.Fault) error { return nil }}
	for len(steps.rest) > 0 {
		in := make([]processors.Batch, len(p.inputs))
		for k := range in {
			rows := make([][]byte, steps.int())
			for i := range rows {
				in[k].Weights = append(in[k].Weights, steps.int())
				rows[i] = steps.bytes()
			}
			if len(rows) == 0 {
				continue
			}
			codec, err := state.NewCodec(p.inputs[k].schema, 0)
			if err != nil {
				return err
			}
			in[k].Rows = decodeRows(codec, rows)
		}
		out, err := part.operator.Step(context.Background(), delta.Position{}, in)
		releaseAll(append(in, out))
		if err != nil {
			return err
		}
	}
	return nil
}
