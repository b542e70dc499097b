package backup

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/workers"
	"github.com/miracledb/miracledb/log"
)

// readBytes is how much is read from the log at once.
const readBytes = blockSize

// CreateOptions say what is backed up, and where to.
type CreateOptions struct {
	Log   log.Log
	Store Store
	// Key opens a Store that is not unlocked yet, and encrypts an empty one.
	Key Key
	// ClusterID names the cluster: a repository holds the backups of one.
	ClusterID string
	// Shard is the node's: a repository holds the backups of one.
	Shard log.Shard
	// Tool names the program in the manifest.
	Tool string
	// Full reads the whole log and writes every block again. It uses the block boundaries of the newest backup, so it repairs that backup's
	// damaged blocks, provided that the log is the same.
	Full bool
	// Snapshot takes the snapshot that the backup contains; nil: the backup is the log alone.
	Snapshot func(context.Context) (*Image, error)
	// Digest returns the digests of all relations at one Position, which is not before the given one. The backup ends there. It may be nil.
	Digest func(context.Context, log.Position) (log.Position, []Digest, error)
	// Set names the backups that all shards take together; "": this backup stands alone.
	Set string
	// Join waits until all shards have taken their snapshots for a Set. It gets the Position of this backup's snapshot, and returns Summary.Common
	// and a Position that is not before that time. It is nil outside a sharded cluster.
	Join func(ctx context.Context, set string, snapshot log.Position) (time.Time, log.Position, error)
	// Paused marks the backup as one of a rehearsal.
	Paused bool
	// Clock dates the backup. Default: the system's.
	Clock clock.Clock
	// Progress receives the number of appends done and their total. It is called from one goroutine.
	Progress func(done, total int64)
	// FileProgress receives the same for the snapshot's bytes, which come first.
	FileProgress func(done, total int64)

	blockSize, perList int // for tests; 0: the constants
	// suffix ends the names of new blocks. Under a lease it is random: a prune that was paused may yet delete any name that was unused.
	suffix string
	// leftovers are the objects that new blocks may take over: see findLeftovers.
	leftovers map[string]string
	role      role
	// segment begins the names of the blocks of an archive's segment, which ends after about maxBytes.
	segment  string
	maxBytes int
}

// Create creates a backup: a snapshot, and the log up to it. It reuses the blocks of the newest backup that this log continues, and writes the
// rest. Until it returns nil the repository's backups are unchanged.
//
// Errors: Conflict (the repository is another cluster's), Unavailable (another writer, disk full), Corrupt (the repository is damaged where
// the backup would continue), NotFound (the log's beginning is no longer kept).
func Create(ctx context.Context, o CreateOptions) (m *Manifest, err error) {
	// Compression keeps every core busy, so the server's requests need spare threads meanwhile.
	defer workers.BeginRare()()
	if o.Clock == nil {
		o.Clock = clock.System{}
	}
	if o.Set != "" && o.Join == nil {
		return nil, errs.New(errs.Invalid, "only a member of a sharded cluster can take part in a set of backups")
	}
	o.blockSize, o.perList = cmp.Or(o.blockSize, blockSize), cmp.Or(o.perList, blocksPerList)
	if _, unlocked := o.Store.(*encrypted); !unlocked {
		if o.Store, err = Unlock(ctx, o.Store, o.Key, true); err != nil {
			return nil, err
		}
	}
	if m, err = o.create(ctx); errors.Is(err, errLeaseLost) {
		m, err = o.create(ctx)
	}
	return m, err
}

func (o *CreateOptions) create(ctx context.Context) (m *Manifest, err error) {
	if o.Store.Leased() {
		o.suffix = "-" + rand.Text()[:10]
	}
	release, err := o.Store.Lock(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, release()) }()
	now := o.Clock.Now().UTC()
	m = &Manifest{Summary: Summary{ID: newID(now), ClusterID: o.ClusterID, Tool: o.Tool, Created: now, Covered: now, Paused: o.Paused}, format: manifestFormat}
	if m.Shard = o.Shard; !m.Shard.IsZero() {
		m.format = archiveFormat
	}
	if o.leftovers, err = findLeftovers(ctx, o.Store, now); err != nil {
		return nil, err
	}
	x := &Index{}
	from, err := o.begin(ctx, m, x)
	if err != nil {
		return nil, err
	}
	// Until the new backup is whole, everything after the one before must stay.
	running := log.TransientPrefix + log.HoldPrefix + m.ID
	if err := o.Log.Pin(running, m.To.Position); err != nil {
		return nil, err
	}
	defer o.Log.Unpin(running)
	end, err := o.copySnapshot(ctx, m, x, from)
	if err == nil {
		err = o.copyLog(ctx, m, from, end)
	}
	if err == nil {
		err = o.finish(ctx, m, x)
	}
	if err != nil {
		return nil, err
	}
	if o.role == folding { // the hold follows the segments
		return m, nil
	}
	return m, o.Log.Pin(log.HoldPrefix+o.Store.URL(), m.To.Position)
}

// origin is what a new backup takes from the repository.
type origin struct {
	*known
	topics []Topic
	files  map[string]*File // of the snapshot before
}

func (o *CreateOptions) checkCluster(r *inventory) error {
	for _, prev := range r.backups {
		if prev.ClusterID != o.ClusterID {
			return errs.New(errs.Conflict, "%s holds backups of cluster %s, this is %s", o.Store.URL(), prev.ClusterID, o.ClusterID).
				WithHint("Use a separate repository for each cluster.")
		}
		if prev.Shard.String() != o.Shard.String() {
			return errs.New(errs.Conflict, "%s holds backups of shard %v, this is shard %v", o.Store.URL(), prev.Shard, o.Shard).
				WithHint("Use a separate repository for each shard.")
		}
	}
	return nil
}

// begin finds the backup to continue and takes over its blocks. If there is none, it returns the blocks of the existing backups, which the
// upload can reuse.
func (o *CreateOptions) begin(ctx context.Context, m *Manifest, x *Index) (*origin, error) {
	r, err := readRepository(ctx, o.Store)
	if err == nil {
		err = o.checkCluster(r)
	}
	if err == nil && o.role == beginning {
		err = o.beginChain(m, r)
	}
	if err != nil {
		return nil, err
	}
	if o.role == folding {
		return o.fold(ctx, m, x, r)
	}
	shared := o.Log.Shared() != nil
	for _, prev := range r.all {
		if o.Full || shared && prev.trimmed() { // a snapshot without the log needs all appends
			break
		}
		goesOn, err := o.continues(ctx, prev)
		var from *origin
		if goesOn {
			from, err = o.inherit(ctx, m, prev)
		}
		if errs.Is(err, errs.Corrupt) {
			return nil, errs.New(errs.Corrupt, "cannot continue backup %s: %w", prev.ID, err).WithHint("Make a full backup with --full: it writes damaged blocks again.")
		}
		if goesOn || err != nil {
			return from, err
		}
	}
	known, err := readKnown(ctx, o.Store, r.backups)
	return &origin{known: known}, err
}

// inherit makes m continue prev. Errors: Corrupt (a block of prev is missing).
func (o *CreateOptions) inherit(ctx context.Context, m, prev *Manifest) (*origin, error) {
	blocks, err := newBlockLists(o.Store).all(ctx, prev)
	if err != nil {
		return nil, err
	}
	x, err := prev.index(ctx, o.Store)
	if err != nil {
		return nil, err
	}
	sizes, err := blockSizes(ctx, o.Store)
	if err != nil {
		return nil, err
	}
	from := &origin{known: &known{blocks: map[string]string{}}, files: map[string]*File{}}
	for _, b := range slices.Concat(blocks, prev.Snapshot.blocks(), x.blocks()) {
		if err := b.present(sizes); err != nil {
			return nil, err
		}
		from.blocks[b.SHA256] = b.object()
	}
	for i := range x.Files {
		from.files[x.Files[i].Name] = &x.Files[i]
	}
	m.Previous, m.Points = prev.ID, slices.Clone(prev.Points)
	if prev.chain != nil {
		m.Previous = prev.chain.base.ID
	}
	m.From, m.Prior, m.To = prev.From, prev.Prior, prev.To
	m.FromTime, m.ToTime, m.Appends = prev.FromTime, prev.ToTime, prev.Appends
	m.Lists, m.Blocks = slices.Clone(prev.Lists), slices.Clone(prev.Blocks)
	m.count(blocks)
	from.topics, err = prev.topicsWithGaps(ctx, o.Store, blocks)
	return from, err
}

// continues reports whether the log's history holds that of the backup: its last append is in the log, with the same
// contents. A log that was restored to an earlier place has another append there, or none.
func (o *CreateOptions) continues(ctx context.Context, prev *Manifest) (bool, error) {
	if len(prev.Blocks) == 0 || o.Log.End().Sequence < prev.To.Sequence {
		return false, nil
	}
	entries, err := o.Log.ReadFrom(ctx, prev.Prior.Position, 1)
	if errors.Is(err, log.ErrHistoryRemoved) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	raw, err := fetch(ctx, o.Store, &prev.Blocks[len(prev.Blocks)-1])
	if err != nil {
		return false, err
	}
	var last item
	if err := decodeBlock(raw, func(it item) error { last = it; return nil }); err != nil {
		return false, err
	}
	return sameAppend(&entries[0], &last.entry), nil
}

// sameAppend compares an append of the log with the last piece of one in a backup. The log may have lost batches of
// topics that were dropped since.
func sameAppend(inLog, inBackup *log.Entry) bool {
	a, b := inLog, inBackup
	if a.Position != b.Position || a.Term != b.Term || a.Index != b.Index || !a.Time.Equal(b.Time) || a.Txn != b.Txn {
		return false
	}
	type place struct {
		log.Partition
		base int64
	}
	found := map[place][]byte{}
	for i := range b.Batches {
		found[place{b.Batches[i].Partition, b.Batches[i].BaseOffset}] = b.Batches[i].Batch
	}
	for i := range a.Batches {
		if batch, ok := found[place{a.Batches[i].Partition, a.Batches[i].BaseOffset}]; ok && !bytes.Equal(batch, a.Batches[i].Batch) {
			return false
		}
	}
	return true
}

// copyLog reads the log from m.To to end and uploads it as blocks.
func (o *CreateOptions) copyLog(ctx context.Context, m *Manifest, from *origin, end log.Position) error {
	state, err := newTopics(from.topics)
	if err != nil {
		return err
	}
	state.intact = func(p log.Partition) bool {
		_, err := o.Log.Read(ctx, p, 0, log.ReadLimit{MaxBytes: 1, IncludeDeleted: true})
		return err == nil
	}
	up := o.newUploads(ctx, from)
	defer up.stop()
	b := builder{size: o.blockSize, cuts: from.cuts, full: up.add}
	start := m.To.Sequence
	shared := o.Log.Shared() != nil
	offsets := renumbering{state, map[producerIn]int64{}}
	for read := 0; m.To.Sequence < end.Sequence && (o.maxBytes == 0 || read < o.maxBytes); {
		entries, err := o.Log.ReadFrom(up.ctx, m.To.Position, readBytes)
		if err != nil {
			return up.failure(err)
		}
		for i := range entries {
			e := &entries[i]
			if e.Position.Sequence > end.Sequence {
				break
			}
			if shared {
				err = offsets.apply(e)
			}
			if err == nil {
				err = state.observe(e)
			}
			if err != nil {
				return err
			}
			if err := b.add(e); err != nil {
				return up.failure(err)
			}
			m.note(e)
			read += encodedSize(e)
		}
		if o.Progress != nil {
			o.Progress(int64(m.To.Sequence-start), int64(end.Sequence-start))
		}
	}
	if err := b.flush(); err != nil {
		return up.failure(err)
	}
	blocks, err := up.wait(m)
	if err != nil {
		return err
	}
	m.Blocks = append(m.Blocks, blocks...)
	state.findTails(o.Log, m.To.Position)
	m.Topics, m.Points = state.snapshot(), append(m.Points, state.points...)
	return nil
}

// count adds the sizes of blocks.
func (m *Manifest) count(blocks []Block) {
	for i := range blocks {
		m.Raw += blocks[i].Raw
		m.Stored += blocks[i].Size
	}
}

// note counts one append.
func (m *Manifest) note(e *log.Entry) {
	m.Appends++
	if m.Appends == 1 {
		m.From, m.FromTime = Position{e.Position}, e.Time
	}
	m.Prior, m.To, m.ToTime = m.To, Position{e.Position}, e.Time
}

// finish writes the block lists, the index and then the manifest. The backup exists once its manifest is written.
func (o *CreateOptions) finish(ctx context.Context, m *Manifest, x *Index) error {
	if m.Covered.Before(m.ToTime) {
		m.Covered = m.ToTime
	}
	if p := x.History.Until(m.latest()).Properties; len(p) > 0 {
		m.Properties = p
	}
	if m.Forks = x.History.Forks; len(m.Forks) > 0 {
		m.Timeline = m.Forks[len(m.Forks)-1].Timeline
	}
	if o.role == beginning {
		m.Archive.Prior, m.Archive.To, m.Archive.ToTime, m.Archive.Covered = m.Prior, m.To, m.ToTime, m.Covered
		x.Archive = &LinkState{m.Topics, x.History}
	}
	if m.Archive != nil || m.trimmed() || slices.ContainsFunc(slices.Concat(m.Blocks, x.blocks()), func(b Block) bool { return b.Object != "" }) {
		m.format = archiveFormat
	}
	if err := errors.Join(m.packLists(ctx, o.Store, o.perList), m.putIndex(ctx, o.Store, x)); err != nil {
		return err
	}
	if err := m.validate(); err != nil {
		return errs.New(errs.Internal, "the new manifest: %w", err)
	}
	data, err := encodeManifest(m)
	if err == nil {
		err = o.Store.Held(ctx)
	}
	if err != nil {
		return err
	}
	return o.Store.Put(ctx, m.object(), data)
}
