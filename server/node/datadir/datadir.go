package datadir

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/miracledb/miracledb/backup"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/broker"
	"github.com/miracledb/miracledb/log/external"
)

// ErrInUse says that another process holds the lock of a data directory. Its path follows.
var ErrInUse = errors.New("another miracledb is using")

// FormatVersion is that of the data directory as a whole; each store has its own besides.
const FormatVersion = 1

// ShardedFormat is that of a directory with a shard, which a release without shards must not open.
const ShardedFormat = 2

// currentFormat is that of a directory that this release has written with all it knows, and which no earlier release may open. From 3 on, a
// format is a log.Level.
const currentFormat = log.Level

// MetaName is the file of a data directory that says what it is.
const MetaName = "miracledb.json"

// LastBackupName is the file that remembers the last backup.
const LastBackupName = "last-backup.json"

// Empty files by which an operator, or a restore, tells the next start what to do.
const (
	// PausedSignal keeps subscriptions, publications and webhooks from running.
	PausedSignal = "paused.signal"
	// RebuildSignal allows one rebuild of the stores from a log that lacks records.
	RebuildSignal = "rebuild.signal"
)

// Meta is the contents of MetaName.
type Meta struct {
	Format    int    `json:"format"`
	ClusterID string `json:"cluster_id"` // what Kafka clients know the cluster by
	Origin
	// Shard is what the stores hold of sharded relations. It is zero if the node is not a member of a sharded cluster.
	Shard log.Shard `json:"shard,omitzero"`
	// Split is set if the stores began as those of a larger shard.
	Split log.Split `json:"split,omitzero"`
	// Restored is where the snapshot of a restored directory came from, until a server has started on it.
	Restored Origin `json:"restored,omitzero"`
	// Source is what a restored shard needs for --brokers-resume.
	Source Source `json:"source,omitzero"`
	// WithoutErasures are the times of the erasures that a restore did not repeat, so that their rows are back. The next start logs and
	// clears them.
	WithoutErasures []time.Time `json:"without_erasures,omitempty"`
	// Protection are the options that protect the original of a restored directory, until a server has started on it.
	Protection []string `json:"protection,omitempty"`
	// FormerClusters are the ids of the Raft clusters that the directory has left by a reset.
	FormerClusters []string `json:"former_clusters,omitempty"`
	// Rebuilding is set while stores that were empty or restored catch up with a Kafka cluster. Lacks has what they have missed, by topic id.
	Rebuilding bool            `json:"rebuilding,omitempty"`
	Lacks      map[string]Lack `json:"lacks,omitempty"`
	// Writer is external.Log.LastWriter of the last start that wrote the Kafka cluster from this directory.
	Writer uint64 `json:"writer,omitempty,string"`
	// Gaps are the Positions from which tables have the right rows although they missed compacted records, by topic id.
	Gaps map[string]log.Position `json:"gaps,omitempty"`
	// Lost says what the stores have missed of streams that are stopped for that reason, by topic id.
	Lost map[string]string `json:"lost,omitempty"`
	// Begun is when the tables' heap was last empty; zero: it came from a snapshot or an earlier release.
	Begun time.Time `json:"begun,omitzero"`
	// Fresh is set from the time Begun until the stores have caught up for the first time.
	Fresh bool `json:"fresh,omitempty"`
}

// Origin is a log in a Kafka cluster.
type Origin struct {
	// Log is the Kafka cluster whose log the stores follow; empty: the log is in the directory.
	Log string `json:"log,omitempty"`
	// Commits is that cluster's id of the database's __commits.
	Commits string `json:"commits,omitempty"`
}

// Dir is a data directory. It has no mutex: whoever changes Meta while a node runs must exclude its other users.
type Dir struct {
	FS   vfs.FS
	Path string
	lock io.Closer
	// Meta is read by Open, and stored by WriteMeta.
	Meta Meta
	// Paused says that PausedSignal was there at the start, and PauseText is its content.
	Paused    bool
	PauseText string
}

// At returns the directory at a path, which is not open yet.
func At(fs vfs.FS, path string) *Dir { return &Dir{FS: fs, Path: path} }

// Open creates and locks the directory, reads Meta, and installs a clone that is complete. Errors: Unavailable (ErrInUse among them), Corrupt,
// Unsupported (a newer release has written it).
func (d *Dir) Open() (err error) {
	if d.Path, err = filepath.Abs(d.Path); err != nil {
		return err
	}
	vfs.CreatePrivately()
	if err := vfs.MakeDir(d.FS, d.Path); err != nil {
		return errs.New(errs.Unavailable, "data directory: %w", err).
			WithHint("Choose a writable directory with --data.")
	}
	if err := d.checkRestored(); err != nil { // before the lock's file is created, with which the restore would refuse the directory
		return err
	}
	if err := d.takeLock(); err != nil {
		return err
	}
	vfs.MakePrivate(d.Path, append([]string{"LOCK", MetaName, LastBackupName, backup.LogFolder, FeaturesFolder, "engine", "spill", "subscriptions", "temporary"},
		StoreFolders...)...)
	if err = d.checkRestored(); err == nil {
		err = d.readPause()
	}
	if err == nil {
		err = d.readMeta()
	}
	if err == nil {
		err = d.InstallClone()
	}
	if err != nil {
		return errors.Join(err, d.Close())
	}
	return nil
}

// takeLock waits for a second, because a server that was just killed may have a child that holds the lock until it begins its own program.
func (d *Dir) takeLock() (err error) {
	for until := time.Now().Add(time.Second); ; time.Sleep(10 * time.Millisecond) {
		d.lock, err = vfs.Flock(d.FS, d.Join("LOCK"))
		switch {
		case err == nil:
			return nil
		case !errors.Is(err, vfs.ErrLocked):
			return errs.New(errs.Unavailable, "data directory: %w", err)
		case time.Now().After(until):
			return errs.New(errs.Unavailable, "%w %s", ErrInUse, d.Path).WithHint("Stop it, or choose another directory with --data.")
		}
	}
}

// checkRestored refuses what a restore has begun and not finished.
func (d *Dir) checkRestored() error {
	if _, err := d.FS.Stat(d.Join(backup.StagingFolder)); !errors.Is(err, os.ErrNotExist) {
		return errs.New(errs.Unavailable, "a restore into %s is in progress, or was interrupted", d.Path).
			WithHint("If none is running, run the restore again: it keeps the files that it has read.")
	}
	return nil
}

func (d *Dir) readMeta() error {
	file := d.Join(MetaName)
	b, err := vfs.ReadFile(d.FS, file)
	switch {
	case errors.Is(err, os.ErrNotExist):
		d.Meta = Meta{Format: FormatVersion, ClusterID: NewClusterID()}
		b, err := json.Marshal(d.Meta)
		if err != nil {
			return err
		}
		return vfs.Replace(d.FS, file, append(b, '\n'))
	case err != nil:
		return err
	}
	if err := json.Unmarshal(b, &d.Meta); err != nil {
		return errs.New(errs.Corrupt, "%s: %w", file, err)
	}
	if d.Meta.Format > currentFormat {
		return errs.New(errs.Unsupported, "%s has format %d, this program reads up to %d", d.Path, d.Meta.Format, currentFormat).
			WithHint("Start a newer miracledb.")
	}
	return nil
}

// RaiseFormat keeps earlier releases out of the directory. Until its cluster has this level, a member may go back to its earlier release.
// From then on its journal refuses that release too.
func (d *Dir) RaiseFormat(clusterLevel int) error {
	if clusterLevel < currentFormat || d.Meta.Format == currentFormat {
		return nil
	}
	d.Meta.Format = currentFormat
	return d.WriteMeta()
}

// Follows records which log the stores follow: the Kafka cluster of that name, or the directory's own log for "". Errors: Invalid (they
// follow another one).
func (d *Dir) Follows(cluster string) error {
	if d.Meta.Log == cluster && d.Meta.Restored == (Origin{}) {
		return nil
	}
	if d.Meta.Log == cluster { // A restored directory that starts with its own log can no longer rejoin its Kafka cluster.
		d.Meta.Restored = Origin{}
		return d.WriteMeta()
	}
	for _, name := range []string{backup.LogFolder, "tables"} {
		if _, err := d.FS.Stat(d.Join(name)); !errors.Is(err, os.ErrNotExist) {
			return errs.New(errs.Invalid, "the data directory %s follows another log (%s)", d.Path, cmp.Or(d.Meta.Log, "its own")).
				WithHint("Choose another directory with --data, or the --brokers that it was created with. " +
					"A restored directory can follow its Kafka cluster only after restore --to-latest, and before any other start. " +
					"Restored shards continue as a new database with --brokers-resume.")
		}
	}
	d.Meta.Log = cluster
	return d.WriteMeta()
}

// WriteMeta stores Meta durably.
func (d *Dir) WriteMeta() error {
	b, err := json.Marshal(d.Meta)
	if err != nil {
		return err
	}
	return vfs.Replace(d.FS, d.Join(MetaName), append(b, '\n'))
}

// Join returns the path of a file or folder in the directory.
func (d *Dir) Join(name string) string { return filepath.Join(d.Path, name) }

// at returns another directory on the same file system, without its lock.
func (d *Dir) at(path string) *Dir { return At(d.FS, path) }

// Has reports whether a file or folder exists.
func (d *Dir) Has(name string) bool {
	_, err := d.FS.Stat(d.Join(name))
	return err == nil
}

// Close releases the lock.
func (d *Dir) Close() error { return d.lock.Close() }

// NewClusterID returns a random Meta.ClusterID.
func NewClusterID() string {
	var id [16]byte
	_, _ = rand.Read(id[:])
	return base64.RawURLEncoding.EncodeToString(id[:])
}

// Rejoin lets the stores of a restored directory follow the log that they came from, in place of the restored copy of that log.
func (d *Dir) Rejoin(cluster Origin) error {
	if d.Meta.Restored == cluster {
		d.Meta.Origin, d.Meta.Restored, d.Meta.Source, d.Meta.Rebuilding = cluster, Origin{}, Source{}, true
		if err := d.WriteMeta(); err != nil {
			return err
		}
	}
	if d.Meta.Origin != cluster {
		return nil
	}
	return d.FS.RemoveAll(d.Join(backup.LogFolder))
}

// FollowsCommits refuses a database that was deleted in the cluster and created again.
func (d *Dir) FollowsCommits(id log.TopicID) error {
	switch {
	case d.Meta.Commits == id.String() || d.Meta.Commits == "" && id.IsZero():
		return nil
	case d.Meta.Commits != "" && d.Has("tables"):
		return errs.New(errs.Invalid, "the data directory %s follows another log: its topic %s was deleted in the cluster", d.Path, external.CommitsTopic).
			WithHint("Choose a new directory with --data.")
	}
	d.Meta.Commits = id.String()
	if id.IsZero() {
		d.Meta.Commits = ""
	}
	return d.WriteMeta()
}

// CheckShard refuses a directory that was made for another shard, before anything is opened.
func (d *Dir) CheckShard(shard log.Shard) error {
	switch was := d.Meta.Shard; {
	case was == shard, was.IsZero():
		return nil
	case !d.Has("tables") && !d.Has(backup.LogFolder):
		return nil // It has no data of the earlier shard.
	case shard.IsZero() && d.Has(backup.LogFolder) && was.Whole():
		return nil // a restored copy of everything
	case shard.IsZero() && d.Has(backup.LogFolder):
		return errs.New(errs.Invalid, "the data directory %s is a restored backup of shard %v, and lacks the other shards' rows", d.Path, was).
			WithHint("Start it with --cluster, --shard %v, --follow and --join with the other restored shards. After restore --to-latest it can instead rejoin with --brokers. "+
				"With --brokers-resume the restored shards become a new database.", was)
	case shard.IsZero():
		return errs.New(errs.Invalid, "the data directory %s holds shard %v of a sharded cluster", d.Path, was).
			WithHint("Start it with --brokers, --cluster and --shard %v.", was)
	default:
		return errs.New(errs.Invalid, "the data directory %s holds shard %v, and cannot become shard %v", d.Path, was, shard).
			WithHint("Start it with --shard %v, or choose a new directory with --data.", was)
	}
}

// RemoveStores renames each store away first, so that a crash leaves it whole or missing.
func (d *Dir) RemoveStores(folders ...string) error {
	trash := d.Join(LinksFolder)
	if err := d.FS.MkdirAll(trash, 0o700); err != nil {
		return err
	}
	for _, folder := range folders {
		if err := d.FS.Rename(d.Join(folder), filepath.Join(trash, folder)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return errors.Join(vfs.SyncDir(d.FS, d.Path), d.FS.RemoveAll(trash))
}

// EndRebuild uses up RebuildSignal once checkpoint has made the rebuilt stores durable.
func (d *Dir) EndRebuild(ctx context.Context, checkpoint func(context.Context) error) error {
	if !d.Has(RebuildSignal) {
		return nil
	}
	if err := checkpoint(ctx); err != nil {
		return err
	}
	return d.FS.Remove(d.Join(RebuildSignal))
}

// Size is that of the files in folders. Those that vanish meanwhile do not count.
func (d *Dir) Size(folders ...string) (size int64) {
	for _, folder := range folders {
		files, _ := vfs.Walk(d.FS, d.Join(folder)) // A folder that cannot be read counts as empty.
		for _, f := range files {
			size += f.Size
		}
	}
	return size
}

// LogOptions are those that name the node's own log.
func (d *Dir) LogOptions() broker.Options {
	return broker.Options{FS: d.FS, Dir: d.Join(backup.LogFolder)}
}
