package txn

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/miracledb/miracledb/internal/spill"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/catalog"
)

const (
	// aheadRound is about how many bytes of records a round has that is encoded ahead.
	aheadRound = 512 << 10
	// aheadRelations bounds how often a load may turn from one relation to another.
	aheadRelations = 64
)

// ahead encodes the records of a load on other cores while its rows still arrive, and keeps the batches in a file. They enter the log only
// with the commit, so a slow client holds no consumer back. If anything has changed that they depend on, the commit encodes all rows again.
type ahead struct {
	*pipeline
	file   *spill.File
	rounds [][]savedBatch
	// now, relations and widths, which has the number of partitions by topic, are what the batches were encoded for.
	now       time.Time
	relations []*catalog.Relation
	widths    sync.Map
}

// savedBatch describes a batch in the file.
type savedBatch struct {
	partition log.Partition
	block     spill.Block
}

// encodeAhead starts to encode what the transaction's file has gained. An error is left for the commit to meet again.
func (tx *Tx) encodeAhead() {
	d := tx.disk
	if tx.CommitTime.IsZero() || d.noAhead {
		return
	}
	if d.ahead == nil {
		a, partitions := &ahead{file: d.space.NewFile("records"), now: tx.CommitTime}, tx.partitions()
		a.pipeline, d.ahead = newPipeline(d, a.now, aheadRound, nil, func(topic log.TopicID) int32 {
			n, _ := a.widths.LoadOrStore(topic, partitions(topic))
			return n.(int32)
		}), a
	}
	a := d.ahead
	a.relations = append(a.relations, d.relations[len(a.relations):]...)
	if len(a.relations) > aheadRelations || !a.holds(tx) || a.advance(a.relations, pieceBytes, a.save) != nil {
		d.dropAhead()
	}
}

// holds reports whether each change so far is still one record, of the same definition.
func (a *ahead) holds(tx *Tx) bool {
	d := tx.disk
	return slices.EqualFunc(a.relations, d.relations[:len(a.relations)], func(then, now *catalog.Relation) bool {
		return then == now && !d.wrote[now.ID] && !d.dropped[now.ID] && !tx.rewritten[now.ID]
	})
}

func (a *ahead) save(round []log.PartitionBatch) error {
	saved := make([]savedBatch, len(round))
	for i, b := range round {
		c, err := a.file.Append(b.Batch)
		if err != nil {
			return err
		}
		saved[i] = savedBatch{b.Partition, c}
	}
	a.rounds = append(a.rounds, saved)
	return nil
}

// writeAhead appends the batches that were encoded ahead, if they are still right, and returns the place of the first other change.
func (tx *Tx) writeAhead(ctx context.Context, k log.Bulk, now time.Time) (place, error) {
	defer tx.disk.dropAhead()
	a := tx.disk.ahead
	if a == nil || !a.now.Equal(now) || k.Piece() < aheadRound || !a.holds(tx) || a.drain(a.save) != nil {
		return place{}, nil
	}
	for topic, n := range a.widths.Range {
		if tx.partitions()(topic.(log.TopicID)) != n {
			return place{}, nil
		}
	}
	for _, saved := range a.rounds {
		round := make([]log.PartitionBatch, len(saved))
		for i, b := range saved {
			batch, err := a.file.Read(b.block, nil)
			if err != nil {
				return place{}, err
			}
			round[i] = log.PartitionBatch{Partition: b.partition, Batch: batch}
		}
		if err := writeRound(ctx, k, round); err != nil {
			return place{}, err
		}
	}
	return a.scanner.place(), nil
}

// dropAhead ends encoding ahead for the rest of the transaction.
func (d *spilled) dropAhead() {
	if a := d.ahead; a != nil {
		a.wait()
		a.file.Close()
		d.ahead, d.noAhead = nil, true
	}
}
