package admission

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
)

// Hooks has the admission hooks by topic, and the hook of Kafka transactions. A hook wraps the submission of a produced append, so that SQL
// can refuse the append or order it among its own commits. The zero Hooks has none.
type Hooks struct {
	// Throttle, if set, precedes the hooks of every produced append. It is set before the log runs.
	Throttle log.AdmissionHook
	// DecompressedBytes, if set, lets Produce fill log.PartitionBatch.Decompressed for topics that have a hook or are IsDecoded, and
	// returns how much memory that may take now. The log must then write offsets and times into both forms of a batch. It is set before the log runs.
	DecompressedBytes func() int64
	// IsDecoded, if set, reports whether a reader in log order decodes a topic's records. It is set before the log runs.
	IsDecoded    func(log.TopicID) bool
	decompressed atomic.Int64 // the bytes that calls of Produce hold

	mu struct {
		sync.RWMutex
		byTopic map[log.TopicID]versionedHook
		sets    uint64 // the number of hooks that have been set
		txn     log.TxnHook
		ready   <-chan struct{} // see RefuseUntil; nil never refuses
	}
}

// versionedHook is a topic's hook, and the first log.Append.HookVersion that includes it.
type versionedHook struct {
	hook    log.AdmissionHook
	version uint64
}

// RefuseUntil makes Produce fail until ready is closed, because topics lack their hooks while the log is replayed.
func (h *Hooks) RefuseUntil(ready <-chan struct{}) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.mu.ready = ready
}

// Refusal returns the error with which Produce fails because of RefuseUntil, or nil.
func (h *Hooks) Refusal() error {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return log.Recovering(h.mu.ready)
}

// Set sets the hook of a topic, or removes it if hook is nil.
func (h *Hooks) Set(topic log.TopicID, hook log.AdmissionHook) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if hook == nil {
		delete(h.mu.byTopic, topic)
		return
	}
	if h.mu.byTopic == nil {
		h.mu.byTopic = map[log.TopicID]versionedHook{}
	}
	h.mu.sets++
	h.mu.byTopic[topic] = versionedHook{hook, h.mu.sets + 1}
}

// Get is a topic's hook, nil for none.
func (h *Hooks) Get(topic log.TopicID) log.AdmissionHook {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return h.mu.byTopic[topic].hook
}

// version returns the log.Append.HookVersion that includes all present hooks. It is never 0, which marks an append from outside Produce.
func (h *Hooks) version() uint64 {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return h.mu.sets + 1
}

// errHookChanged says that a topic has got another hook while an append was waiting, so that the append must be admitted again.
var errHookChanged = errors.New("the topic's admission hook has changed")

// CheckCurrent fails for a produced append that would evade a hook which was set after Produce had looked. The log calls it in the step that
// orders the append, because the append may have waited for long, as under a throttle.
func (h *Hooks) CheckCurrent(a *log.Append) error {
	if a.HookVersion == 0 {
		return nil
	}
	h.mu.RLock()
	defer h.mu.RUnlock()
	for i := range a.Batches {
		if h.mu.byTopic[a.Batches[i].Partition.Topic].version > a.HookVersion {
			return errHookChanged
		}
	}
	return nil
}

// SetTxn sets the hook of the transactions that commit records of topics that have a hook.
func (h *Hooks) SetTxn(hook log.TxnHook) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.mu.txn = hook
}

// Txn is the hook of transactions, nil for none.
func (h *Hooks) Txn() log.TxnHook {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return h.mu.txn
}

// Produce submits a client's append to l through the hooks of the topics that it names. Beyond what Submit checks it refuses internal topics,
// transaction markers, batches over the topic's max.message.bytes, records that cannot be read, timestamps outside the topic's limits, and
// records without a key in compacted topics. It corrects each batch's maximum timestamp and compression.
func (h *Hooks) Produce(ctx context.Context, l log.Log, a log.Append) (*log.Ticket, error) {
	if err := h.Refusal(); err != nil {
		return nil, err
	}
	if a.Txn != 0 || a.Bulk {
		return nil, errs.New(errs.Denied, "%w: only SQL commits a transaction with an append", log.ErrInvalidRecord)
	}
	room := &decompressedRoom{limit: h.DecompressedBytes, total: &h.decompressed}
	defer room.release()
	hooks, err := h.prepare(l, &a, room)
	if err != nil {
		return nil, err
	}
	if h.Throttle == nil {
		return h.admit(ctx, l, a, hooks)
	}
	return h.Throttle(ctx, a, func(a log.Append) (*log.Ticket, error) { return h.admit(ctx, l, a, hooks) })
}

// admit submits a prepared append through its hooks, and again through the new ones if they have changed.
func (h *Hooks) admit(ctx context.Context, l log.Log, a log.Append, hooks []log.AdmissionHook) (*log.Ticket, error) {
	for {
		ticket, err := submitThrough(ctx, l, a, hooks)
		if !errors.Is(err, errHookChanged) {
			return ticket, err
		}
		if hooks, err = h.prepare(l, &a, new(decompressedRoom)); err != nil {
			return nil, err
		}
	}
}

// prepare replaces each batch of an append by the form in which it is stored, and returns the hooks of its topics.
func (h *Hooks) prepare(l log.Log, a *log.Append, room *decompressedRoom) (hooks []log.AdmissionHook, _ error) {
	a.HookVersion = h.version()
	var hooked []log.TopicID
	for i := range len(a.Batches) - a.Own {
		pb := &a.Batches[i]
		topic, ok := l.TopicByID(pb.Partition.Topic)
		if !ok {
			return nil, UnknownPartition(pb.Partition)
		}
		if topic.Internal {
			return nil, errs.New(errs.Denied, "%w: %s is internal: clients may only read it", log.ErrInvalidTopic, topic.Name)
		}
		hook := h.Get(topic.ID)
		readAgain := room
		if hook == nil && !h.isDecompressedAgain(pb) {
			readAgain = nil
		}
		if err := inspect(&topic, pb, a.Arrived, readAgain); err != nil {
			return nil, err
		}
		if hook != nil && !slices.Contains(hooked, topic.ID) {
			hooks, hooked = append(hooks, hook), append(hooked, topic.ID)
		}
	}
	return hooks, nil
}

// isDecompressedAgain reports whether a batch is compressed, and a reader in log order will decode its records.
func (h *Hooks) isDecompressedAgain(pb *log.PartitionBatch) bool {
	b, err := record.ParseHeader(pb.Batch)
	return err == nil && b.Codec() != record.None && h.IsDecoded != nil && h.IsDecoded(pb.Partition.Topic)
}

// submitThrough nests the hooks around l.Submit, the last hook outermost, and submits a through them.
func submitThrough(ctx context.Context, l log.Log, a log.Append, hooks []log.AdmissionHook) (*log.Ticket, error) {
	if len(hooks) == 0 {
		return l.Submit(ctx, a)
	}
	submit := func(a log.Append) (*log.Ticket, error) { return l.Submit(ctx, a) }
	for _, hook := range hooks {
		inner := submit
		submit = func(a log.Append) (*log.Ticket, error) { return hook(ctx, a, inner) }
	}
	return submit(a)
}

// MaxMessageBytes is the limit that a topic puts on a produced batch.
func MaxMessageBytes(t log.Topic) int64 {
	return min(t.Number("max.message.bytes"), int64(limit.KafkaRequest))
}

// UnknownPartition is the error of a topic or partition that is not there.
func UnknownPartition(p log.Partition) error {
	return errs.New(errs.NotFound, "%w: %s partition %d", log.ErrUnknownPartition, p.Topic, p.Index)
}

// OutOfRange is the error of a read outside of what a partition keeps.
func OutOfRange(p log.Partition, offset, start, end int64) error {
	return errs.New(errs.NotFound, "%w: offset %d of %s partition %d, which has offsets %d to %d",
		log.ErrOffsetOutOfRange, offset, p.Topic, p.Index, start, end)
}
