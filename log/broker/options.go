package broker

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/commits"
	"github.com/miracledb/miracledb/log/journal"
	"github.com/miracledb/miracledb/log/segment"
)

// Options configure a Broker. All but Dir have defaults.
type Options struct {
	// FS is where Dir is. Default: the operating system's.
	FS  vfs.FS
	Dir string
	// Clock gives the commit times. Default: the system's.
	Clock clock.Clock
	// WatchClock keeps a jump of the system's clock from expiring data: see Broker.ClockJump. It has no effect with another Clock.
	WatchClock bool
	// AfterPause is called after the process was paused, as in a suspended machine, or the disk was full. It returns a batch for partition 0 of a
	// topic, which becomes the first append after the pause, or nil for none. It has an effect only with WatchClock, and must not call the log.
	AfterPause func(now time.Time) (topic string, batch []byte) `json:"-"`
	// SystemTime replaces time.Now as the clock that WatchClock watches and that cluster members compare. Tests use it to simulate jumps.
	SystemTime func() time.Time `json:"-"`
	// Uptime returns an id of the machine's last boot, and the time since then. Default: the kernel's.
	Uptime func() (boot string, uptime time.Duration) `json:"-"`
	// JournalFileSize is the size of a journal file. A restart after a crash replays up to about checkpointFiles of them. Default 64 MiB.
	JournalFileSize limit.Bytes
	// minDirectWriteBytes overrides, in tests, the size from which batches are written directly to their segments instead of the journal (once.go).
	minDirectWriteBytes limit.Bytes
	// SegmentSize is the size at which a partition begins a new segment. Default 256 MiB.
	SegmentSize limit.Bytes
	// TailBytes bounds the memory of the appends that are not yet in segments. Appends that are already in segments stay cached for readers at the
	// end of the log, up to a quarter of TailBytes. Default 128 MiB.
	TailBytes limit.Bytes
	// CleanInterval is how often retention and compaction check the partitions. Default 15 s.
	CleanInterval time.Duration
	// Reserve is the free space of the disk below which appends are refused. A negative value reserves nothing. Default a fiftieth of the
	// disk, 64 MiB to 1 GiB.
	Reserve limit.Bytes

	// Rows tells compaction how to identify the records of a topic. A nil log.Rows means by their keys, as in Kafka. A result of false postpones
	// the topic's compaction. Any goroutine may call it. By default nothing is compacted, because a table's topic would be compacted wrongly by its
	// keys.
	Rows func(context.Context, log.Topic) (log.Rows, bool)

	// Keeps reports whether a topic is exempt from the defaults of retention.ms and retention.bytes. Such a topic keeps its records unless it sets
	// a limit itself. Any goroutine may call it.
	Keeps func(log.TopicID) bool

	// IsDecoded reports whether a reader in log order decodes a topic's records. Produce then keeps what it has decompressed for that reader
	// (log.PartitionBatch.Readable). Any goroutine may call it. It may be nil.
	IsDecoded func(log.TopicID) bool `json:"-"`

	// BeforeRemoval is called before DeleteRecords, retention or compaction removes records of a partition below an offset. An error
	// prevents the removal. Any goroutine may call it. It may be nil.
	BeforeRemoval func(ctx context.Context, p log.Partition, below int64) error

	// Cut lets the log remove old records that the server does not need, such as the changes that a table has already stored. For a topic that is
	// not compacted, it returns the Position up to which segments are removed regardless of retention, or zero to remove none. The catalog topic
	// loses no segments, and is instead compacted up to the returned Position, with the log.Rows from the option Rows. Any goroutine may call Cut.
	// It may be nil.
	Cut func(log.TopicID) log.Position
	// CutRoll is the age at which a segment is closed in the catalog topic, in log.TimeTopic and in topics without a cleanup policy. The option Cut
	// can remove records only from closed segments.
	CutRoll time.Duration

	// HistoryStart returns the earliest time for which PositionAt must be exact. The log keeps the commit times of the appends since then, even
	// after their records have been removed. Any goroutine may call it. It may be nil.
	HistoryStart func() time.Time `json:"-"`

	// HoldLimit is how long the log keeps an append for the next backup into a repository (log.Hold). Default 8 days, so that weekly
	// backups leave no gap.
	HoldLimit time.Duration
	// Released is called when the log stops keeping appends for a backup repository, because they are too old or too large. It may be nil.
	Released func(log.Hold)

	// Uncompacted is called when a partition cannot be compacted. It is called again for that partition only after the error has changed or a
	// compaction has succeeded. Compaction skips a damaged partition from then on, and retries any other. Only one goroutine calls it. It may be
	// nil.
	Uncompacted func(topic string, partition int32, err error)

	// Repaired is called, by one goroutine at a time, after damage in a partition was repaired: its aborted transactions were rebuilt
	// from the records, or its records were copied from another member. No reader got a wrong result. It may be nil.
	Repaired func(topic string, partition int32, damage error)

	// Cluster makes the log a member of a cluster: the first member, if it has not joined one yet. Default: a single node.
	Cluster *Cluster

	slotsPerFile int // entries per file in the commit index and the indexes of aborted transactions; for tests
	roundKeys    int // the most keys in memory for one compaction; default maxCompactionKeys
	txnIDs       int // the count at which idle transactional ids are evicted; default maxTxns
	openFiles    int // the number of open segment files above which a checkpoint closes them; default a fifth of the process's limit
}

// ByKey is the Options.Rows of a log without tables: every topic is compacted by its keys.
func ByKey(context.Context, log.Topic) (log.Rows, bool) { return nil, true }

// journal returns the options of the journal.
func (o Options) journal(dirs directories) journal.Options {
	return journal.Options{FS: o.FS, Dir: dirs.journal, FileSize: o.JournalFileSize, Spares: (&diskMonitor{opts: &o}).spares()}
}

// maxPayload returns the largest payload of a journal entry, in bytes. A larger append is split over several entries.
func (o *Options) maxPayload() int {
	return int(min(o.JournalFileSize/2, limit.Journal)) - journal.EntryHeaderSize
}

// commits are the options of the commit index.
func (o Options) commits(dirs directories) commits.Options {
	return commits.Options{FS: o.FS, Dir: dirs.commits, SlotsPerFile: o.slotsPerFile}
}

// segments are the options of a partition's segments.
func (o Options) segments(dirs directories, p log.Partition) segment.Options {
	dir := o.FS.PathJoin(dirs.partitions, fmt.Sprintf("%s-%d", p.Topic, p.Index))
	return segment.Options{FS: o.FS, Dir: dir, SegmentSize: o.SegmentSize, AbortedPerFile: o.slotsPerFile}
}

const (
	defaultJournalFileSize = 64 * limit.MiB
	defaultSegmentSize     = 256 * limit.MiB
	defaultTailBytes       = 128 * limit.MiB
	// Entries that are already in segments stay in memory for readers, up to 1/keptShare of TailBytes. Readers that are further behind read
	// from the segments.
	keptShare            = 4
	defaultCleanInterval = 15 * time.Second
	// minJournalFileSize is the smallest allowed JournalFileSize. A journal entry may take up to half a file.
	minJournalFileSize = 32 * limit.KiB
)

// Validate returns every fault of the options at once.
func (o Options) Validate() error {
	var faults []error
	if o.Dir == "" {
		faults = append(faults, errs.New(errs.Invalid, "Dir is empty"))
	}
	if o.JournalFileSize != 0 && (o.JournalFileSize < minJournalFileSize || o.JournalFileSize > 1<<30) {
		faults = append(faults, errs.New(errs.Invalid, "JournalFileSize is %v, want %v to 1 GiB", o.JournalFileSize, minJournalFileSize))
	}
	if o.SegmentSize < 0 || o.SegmentSize >= 1<<31 {
		faults = append(faults, errs.New(errs.Invalid, "SegmentSize is %v, want less than 2 GiB", o.SegmentSize))
	}
	if o.TailBytes < 0 {
		faults = append(faults, errs.New(errs.Invalid, "TailBytes is %v", o.TailBytes))
	}
	if o.CleanInterval < 0 {
		faults = append(faults, errs.New(errs.Invalid, "CleanInterval is %v", o.CleanInterval))
	}
	if len(faults) == 0 {
		return nil
	}
	return errs.New(errs.Invalid, "log options: %w", errors.Join(faults...))
}

func (o Options) withDefaults() Options {
	if o.FS == nil {
		o.FS = vfs.Default
	}
	if o.Uptime == nil {
		o.Uptime = clock.Uptime
	}
	if o.Clock == nil {
		o.Clock = clock.System{}
	}
	if o.JournalFileSize == 0 {
		o.JournalFileSize = defaultJournalFileSize
	}
	if o.SegmentSize == 0 {
		o.SegmentSize = defaultSegmentSize
	}
	if o.Rows == nil {
		o.Rows = func(context.Context, log.Topic) (log.Rows, bool) { return nil, false }
	}
	if o.CleanInterval == 0 {
		o.CleanInterval = defaultCleanInterval
	}
	if o.HoldLimit == 0 {
		o.HoldLimit = defaultHoldLimit
	}
	if o.roundKeys == 0 {
		o.roundKeys = maxCompactionKeys
	}
	if o.txnIDs == 0 {
		o.txnIDs = maxTxns
	}
	if o.openFiles == 0 {
		o.openFiles = vfs.Descriptors() / 5
	}
	if o.TailBytes == 0 {
		o.TailBytes = defaultTailBytes
	}
	return o
}
