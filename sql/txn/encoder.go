package txn

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/spill"
	"github.com/miracledb/miracledb/internal/workers"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/sql/txn/buffer"
)

const (
	// maxPieces bounds how many runs of consecutive changes one transaction encodes at a time.
	maxPieces = 8
	// loadRoundBytes is about how many bytes of records go into one log.Bulk.Write when a bulk insert is encoded before its commit.
	loadRoundBytes = 512 << 10
)

// encoder turns the changes in a transaction's write buffer into record batches. It encodes several runs of consecutive changes (pieces)
// concurrently, and delivers the results in order. Each result is a list of batches that are submitted together, called a round.
//
// During a bulk insert (Tx.Load) it works ahead on other cores while more rows arrive. The batches enter the log only with the commit, so a
// slow client does not hold consumers back. If the rows, their definitions or the partition counts have changed by then, the commit encodes
// all rows again.
type encoder struct {
	tx         *Tx
	now        time.Time
	partitions func(log.TopicID) int32
	// duringLoad says that the encoder was started by a bulk insert, before the commit. The function partitions then keeps returning the
	// first partition count that it found for a topic, so that isCurrent can detect a change.
	duringLoad bool
	// roundBytes is about the size of each log.Bulk.Write of a commit that has spilled to disk, and 0 for a commit in memory.
	roundBytes int
	next       int      // the number of the first change that is not assigned to a piece yet
	running    []*piece // oldest first

	// emit receives each finished list of record batches. While emit is nil, the lists are collected in rounds instead. If the transaction
	// has spilled to disk, the bytes of the collected batches are kept in file.
	emit    func([]log.PartitionBatch) error
	rounds  [][]log.PartitionBatch
	file    *spill.File
	decoded []*ingest.Decoded
}

// encodeAhead starts to encode the rows that a bulk insert has added, before the commit. After an error it gives up, and the commit encodes
// them and reports the error.
func (tx *Tx) encodeAhead() {
	// Encoding ahead needs the commit's time. It is also given up if the transaction has rows of a temporary table, which never enter the log,
	// or rows that ALTER TABLE has copied, whose records the commit marks. Revised says that a change was replaced or undone after its encoding.
	if tx.CommitTime.IsZero() || tx.writesTemporary || len(tx.rewritten) > 0 || tx.changes.Revised() || tx.request != nil {
		tx.dropLoadEncoder()
		return
	}
	// The batches of a transaction that has spilled must wait in a file, so an encoder from before the spill starts over.
	if tx.loadEncoder == nil || (tx.Large() && tx.loadEncoder.file == nil) {
		tx.dropLoadEncoder()
		tx.loadEncoder = tx.newLoadEncoder()
	}
	e := tx.loadEncoder
	for tx.Count()-e.next >= buffer.BatchChanges {
		if e.start(false) != nil {
			tx.dropLoadEncoder()
			tx.CommitTime = time.Time{} // Without a CommitTime, later calls do not try to encode ahead.
			return
		}
		tx.changes.Watch() // Revised will report it if a change that is being encoded is replaced or undone.
	}
}

func (tx *Tx) newLoadEncoder() *encoder {
	e := &encoder{tx: tx, now: tx.CommitTime, duringLoad: true}
	partitions := tx.partitions()
	var partitionCounts sync.Map
	e.partitions = func(topic log.TopicID) int32 {
		n, _ := partitionCounts.LoadOrStore(topic, partitions(topic))
		return n.(int32)
	}
	if tx.Large() {
		e.roundBytes, e.file = loadRoundBytes, tx.seq.space().NewFile("records")
	}
	return e
}

func (tx *Tx) dropLoadEncoder() {
	if tx.loadEncoder != nil {
		tx.loadEncoder.close()
		tx.loadEncoder = nil
	}
}

// takeEncoder returns the encoder for the commit, which the caller must close. It reuses the encoder of a bulk insert (encodeAhead) if the
// batches encoded so far are still valid, and otherwise returns a new one.
func (tx *Tx) takeEncoder(now time.Time, roundBytes int) *encoder {
	// The records must have the commit's time, and the rounds must be no larger than the commit allows.
	if e := tx.loadEncoder; e != nil && e.now.Equal(now) && e.roundBytes <= roundBytes && e.isCurrent() {
		tx.loadEncoder = nil
		return e
	}
	tx.dropLoadEncoder()
	return &encoder{tx: tx, now: now, partitions: tx.partitions(), roundBytes: roundBytes}
}

// isCurrent reports whether the batches that were encoded ahead of the commit are still valid. They are not if the encoded rows, their
// definitions or a topic's partition count have changed since.
func (e *encoder) isCurrent() bool {
	tx := e.tx
	if tx.changes.Revised() || len(tx.rewritten) > 0 || tx.Large() != (e.file != nil) {
		return false
	}
	partitions := tx.partitions()
	for rel := range tx.Relations() {
		if e.partitions(rel.Topic) != partitions(rel.Topic) {
			return false
		}
	}
	return true
}

// start begins to encode the next run of changes (a piece), normally on a new goroutine. finishing says that the transaction is committing,
// in which case the last piece is encoded on the caller's goroutine. If too many pieces are running, start first waits for the oldest and
// reuses its memory.
func (e *encoder) start(finishing bool) (err error) {
	p := &piece{}
	if n := len(e.running); n > 0 && n >= min(2*workers.Cores(), maxPieces) {
		if p, err = e.collect(); err != nil {
			return err
		}
	}
	// The records of a request are one piece, so that each learns its place in the append.
	p.changes, p.stored, p.request = p.changes[:0], p.stored[:0], e.tx.request
	for first := true; first || p.request != nil && e.next < e.tx.Count(); first = false {
		if e.next, err = p.read(e.tx.changes, e.next); err != nil {
			return err
		}
	}
	// A commit in memory needs a new record encoder for each piece, because the piece's decoded rows are kept. A commit that has spilled to
	// disk reuses the record encoder of an earlier piece, and compresses its batches.
	if e.roundBytes == 0 {
		p.records = ingest.NewEncoder(e.now, e.partitions, len(p.changes))
		p.records.EventsInOrder = true
	} else if p.records == nil {
		p.records = ingest.NewEncoder(e.now, e.partitions, 0)
		p.records.Codec = record.Snappy
	}
	p.records.Replicated, p.records.Follow = e.tx.Replicated, e.tx.seq.Followed
	// The map tx.rewritten is shared only during the commit. Until then, statements may change it while the piece is encoded.
	if finishing {
		p.records.Rewritten, p.records.DeletedTopics = e.tx.rewritten, e.tx.listDeletedTopics()
	}
	e.running = append(e.running, p)
	if finishing && e.next == e.tx.Count() {
		return e.encode(p)
	}
	p.encoding.Go(func() { p.err = errs.Guard(func() error { return e.encode(p) }) })
	return nil
}

func (e *encoder) encode(p *piece) error {
	if e.roundBytes > 0 {
		return p.encodeRounds(e.roundBytes)
	}
	if e.duringLoad && p.isOfOneStream() {
		return p.encodeColumns()
	}
	return p.encodeTyped()
}

// collect waits until the oldest running piece is encoded, delivers its batches, and returns it for reuse.
func (e *encoder) collect() (*piece, error) {
	p := e.running[0]
	e.running = e.running[1:]
	p.encoding.Wait()
	for i := 0; i < len(p.rounds) && p.err == nil; i++ {
		p.err = e.deliver(p.rounds[i])
	}
	if p.decoded != nil {
		e.decoded = append(e.decoded, p.decoded)
	}
	p.rounds = nil
	return p, p.err
}

func (e *encoder) deliver(round []log.PartitionBatch) error {
	if e.emit != nil {
		return e.emit(round)
	}
	e.rounds = append(e.rounds, round)
	if e.file == nil {
		return nil
	}
	for i := range round {
		e.file.Add(round[i].Batch)
		round[i].Batch = nil
	}
	return e.file.Flush()
}

// finish encodes all remaining changes.
func (e *encoder) finish() (err error) {
	for err == nil && e.next < e.tx.Count() {
		err = e.start(true)
	}
	for err == nil && len(e.running) > 0 {
		_, err = e.collect()
	}
	return err
}

func (e *encoder) close() {
	for _, p := range e.running {
		p.encoding.Wait()
	}
	if e.file != nil {
		e.file.Close()
	}
}

// writeBulk writes the records of a transaction that has spilled to disk.
func (tx *Tx) writeBulk(ctx context.Context, k log.Bulk, now time.Time) error {
	e := tx.takeEncoder(now, k.Piece())
	defer e.close()
	e.emit = func(round []log.PartitionBatch) error {
		if err := k.Write(ctx, round); err != nil {
			return err
		}
		return context.Cause(ctx)
	}
	if err := e.emitSaved(); err != nil {
		return err
	}
	if err := e.finish(); err != nil {
		return err
	}
	mark, err := tx.markBatches()
	if err == nil && mark != nil {
		err = k.Write(ctx, mark)
	}
	if err != nil {
		return err
	}
	return k.Flush(ctx)
}

// emitSaved emits the batches that were encoded before the commit and wait in the file.
func (e *encoder) emitSaved() (err error) {
	if e.file == nil {
		return nil
	}
	saved := spill.Reader{File: e.file, End: e.file.Flushed()}
	for _, round := range e.rounds {
		round = slices.Clone(round)
		for i := range round {
			if round[i].Batch, err = saved.Next(); err != nil {
				return err
			}
		}
		if err := e.emit(round); err != nil {
			return err
		}
	}
	return nil
}
