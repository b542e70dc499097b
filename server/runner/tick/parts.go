package tick

import (
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/processors/schedule"
	"github.com/miracledb/miracledb/server/runner/changes"
)

// Parts has the rows that one append brings to streams beyond what a tick holds in memory. All parts but the first wait in temporary files.
// A nil Parts is empty.
type Parts struct {
	// buffer has each part as a tick of its own, and streams has the relation of each.
	buffer  *changes.Buffer
	streams []delta.RelationID
}

// NewParts returns an empty Parts, which waits for space if the disk is full.
func (o *Options) NewParts() *Parts {
	return &Parts{buffer: changes.New(changes.Options{Spill: o.Spill, Retry: o.RetryScarce})}
}

// Add appends a part of a stream's rows, and takes over its deltas.
func (p *Parts) Add(stream delta.RelationID, deltas changes.Deltas) error {
	p.streams = append(p.streams, stream)
	return p.buffer.Add(stream, changes.Chunk{Tick: schedule.Tick(len(p.streams))}, deltas)
}

// Drain calls fn with each part in order, and frees their files as it goes. fn may keep the deltas, but must not release them.
func (p *Parts) Drain(fn func(stream delta.RelationID, deltas changes.Deltas) error) error {
	if p == nil {
		return nil
	}
	for i, stream := range p.streams {
		number := schedule.Tick(i + 1)
		part, err := p.buffer.Join(p.buffer.Range(stream, number-1, number))
		if err != nil {
			return err
		}
		p.buffer.Trim(func(delta.RelationID) schedule.Tick { return number })
		p.buffer.RemoveFiles()
		if err := fn(stream, part.Deltas); err != nil {
			return err
		}
	}
	return nil
}

// Bytes returns the memory that the parts take.
func (p *Parts) Bytes() int64 {
	if p == nil {
		return 0
	}
	memory, _, _ := p.buffer.Usage()
	return memory
}

// Close removes the remaining parts.
func (p *Parts) Close() {
	if p != nil {
		p.buffer.Close()
	}
}
