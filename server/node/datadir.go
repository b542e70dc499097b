package node

import (
	"cmp"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/miracledb/miracledb/backup"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/external"
)

// errInUse says that another process holds the lock of a data directory. Its path follows.
var errInUse = errors.New("another miracledb is using")

// FormatVersion is that of the data directory as a whole; each store has its own besides.
const FormatVersion = 1

// shardedFormat is that of a directory with a shard, which a release without shards must not open.
const shardedFormat = 2

// currentFormat is that of a directory that this release has written with all it knows, and which no earlier release may open. From 3 on, a
// format is a log.Level.
const currentFormat = log.Level

// metaName is the file of a data directory that says what it is.
const metaName = "miracledb.json"

// Empty files by which an operator, or a restore, tells the next start what to do.
const (
	// pausedSignal keeps subscriptions, publications and webhooks from running.
	pausedSignal = "paused.signal"
	// rebuildSignal allows one rebuild of the stores from a log that lacks records.
	rebuildSignal = "rebuild.signal"
)

// meta is the contents of metaName.
type meta struct {
	Format    int    `json:"format"`
	ClusterID string `json:"cluster_id"` // what Kafka clients know the cluster by
	origin
	// Shard is what the stores hold of sharded relations. It is zero if the node is not a member of a sharded cluster.
	Shard log.Shard `json:"shard,omitzero"`
	// Split is set if the stores began as those of a larger shard.
	Split log.Split `json:"split,omitzero"`
	// Restored is where the snapshot of a restored directory came from, until a server has started on it.
	Restored origin `json:"restored,omitzero"`
	// Source is what a restored shard needs for --brokers-resume.
	Source snapshotSource `json:"source,omitzero"`
	// WithoutErasures are the times of the erasures that a restore has left out, until a server has reported them.
	WithoutErasures []time.Time `json:"without_erasures,omitempty"`
	// FormerClusters are the ids of the Raft clusters that the directory has left by a reset.
	FormerClusters []string `json:"former_clusters,omitempty"`
	// Rebuilding is set while stores that were empty or restored catch up with a Kafka cluster. Lacks has what they have missed, by topic id.
	Rebuilding bool            `json:"rebuilding,omitempty"`
	Lacks      map[string]lack `json:"lacks,omitempty"`
	// Writer is external.Log.LastWriter of the last start that wrote the Kafka cluster from this directory.
	Writer uint64 `json:"writer,omitempty,string"`
	// Gaps are the Positions from which tables have the right rows although they missed compacted records, by topic id.
	Gaps map[string]log.Position `json:"gaps,omitempty"`
	// Lost says what the stores have missed of streams that are stopped for that reason, by topic id.
	Lost map[string]string `json:"lost,omitempty"`
	// Begun is when the tables' heap was last empty; zero: it came from a snapshot or an earlier release.
	Begun time.Time `json:"begun,omitzero"`
	// Fresh is set from then until the stores have caught up for the first time.
	Fresh bool `json:"fresh,omitempty"`
}

// origin is a log in a Kafka cluster.
type origin struct {
	// Log is the Kafka cluster whose log the stores follow; empty: the log is in the directory.
	Log string `json:"log,omitempty"`
	// Commits is that cluster's id of the database's __commits.
	Commits string `json:"commits,omitempty"`
}

// dataDir is a locked data directory.
type dataDir struct {
	fs   vfs.FS
	path string
	lock io.Closer
	meta meta
	// paused says that pausedSignal was there at the start.
	paused bool
}

func openDataDir(fs vfs.FS, path string) (*dataDir, error) {
	path, err := filepath.Abs(path)
	if err != nil {
		return nil, err
	}
	vfs.CreatePrivately()
	if err := vfs.MakeDir(fs, path); err != nil {
		return nil, errs.New(errs.Unavailable, "data directory: %w", err).
			WithHint("Choose a writable directory with --data.")
	}
	d := &dataDir{fs: fs, path: path}
	if err := d.checkRestored(); err != nil { // before the lock's file is created, with which the restore would refuse the directory
		return nil, err
	}
	if err := d.takeLock(); err != nil {
		return nil, err
	}
	vfs.MakePrivate(path, append([]string{"LOCK", metaName, lastBackupName, backup.LogFolder, featuresFolder, "engine", "spill", "subscriptions", "temporary"},
		storeFolders...)...)
	d.paused = d.has(pausedSignal)
	if err = d.checkRestored(); err == nil {
		err = d.readMeta()
	}
	if err == nil {
		err = d.installClone()
	}
	if err != nil {
		return nil, errors.Join(err, d.close())
	}
	return d, nil
}

// takeLock waits for a second, because a server that was just killed may have a child that holds the lock until it begins its own program.
func (d *dataDir) takeLock() (err error) {
	for until := time.Now().Add(time.Second); ; time.Sleep(10 * time.Millisecond) {
		d.lock, err = vfs.Flock(d.fs, d.dir("LOCK"))
		switch {
		case err == nil:
			return nil
		case !errors.Is(err, vfs.ErrLocked):
			return errs.New(errs.Unavailable, "data directory: %w", err)
		case time.Now().After(until):
			return errs.New(errs.Unavailable, "%w %s", errInUse, d.path).WithHint("Stop it, or choose another directory with --data.")
		}
	}
}

// checkRestored refuses what a restore has begun and not finished.
func (d *dataDir) checkRestored() error {
	if _, err := d.fs.Stat(d.dir(backup.StagingFolder)); !errors.Is(err, os.ErrNotExist) {
		return errs.New(errs.Unavailable, "a restore into %s is in progress, or was interrupted", d.path).
			WithHint("If none is running, run the restore again: it keeps the files that it has read.")
	}
	return nil
}

func (d *dataDir) readMeta() error {
	file := d.dir(metaName)
	b, err := vfs.ReadFile(d.fs, file)
	switch {
	case errors.Is(err, os.ErrNotExist):
		d.meta = meta{Format: FormatVersion, ClusterID: newClusterID()}
		b, err := json.Marshal(d.meta)
		if err != nil {
			return err
		}
		return vfs.Replace(d.fs, file, append(b, '\n'))
	case err != nil:
		return err
	}
	if err := json.Unmarshal(b, &d.meta); err != nil {
		return errs.New(errs.Corrupt, "%s: %w", file, err)
	}
	if d.meta.Format > currentFormat {
		return errs.New(errs.Unsupported, "%s has format %d, this program reads up to %d", d.path, d.meta.Format, currentFormat).
			WithHint("Start a newer miracledb.")
	}
	return nil
}

// raiseFormat keeps earlier releases out of the directory. Until its cluster has this level, a member may go back to its earlier release.
// From then on its journal refuses that release too.
func (d *dataDir) raiseFormat(clusterLevel int) error {
	if clusterLevel < currentFormat || d.meta.Format == currentFormat {
		return nil
	}
	d.meta.Format = currentFormat
	return d.writeMeta()
}

// follows says which log the stores of the directory follow. Errors: Invalid (they follow another one).
func (d *dataDir) follows(cluster string) error {
	if d.meta.Log == cluster && d.meta.Restored == (origin{}) {
		return nil
	}
	if d.meta.Log == cluster { // its own log goes another way from here on
		d.meta.Restored = origin{}
		return d.writeMeta()
	}
	for _, name := range []string{backup.LogFolder, "tables"} {
		if _, err := d.fs.Stat(d.dir(name)); !errors.Is(err, os.ErrNotExist) {
			return errs.New(errs.Invalid, "the data directory %s follows another log (%s)", d.path, cmp.Or(d.meta.Log, "its own")).
				WithHint("Choose another directory with --data, or the --brokers that it was created with. " +
					"A restored directory can follow its Kafka cluster only after restore --to-latest, and before any other start. " +
					"Restored shards continue as a new database with --brokers-resume.")
		}
	}
	d.meta.Log = cluster
	return d.writeMeta()
}

func (d *dataDir) writeMeta() error {
	b, err := json.Marshal(d.meta)
	if err != nil {
		return err
	}
	return vfs.Replace(d.fs, d.dir(metaName), append(b, '\n'))
}

func (d *dataDir) dir(name string) string { return filepath.Join(d.path, name) }

// at returns another directory on the same file system, without its lock.
func (d *dataDir) at(path string) *dataDir { return &dataDir{fs: d.fs, path: path} }

func (d *dataDir) has(name string) bool {
	_, err := d.fs.Stat(d.dir(name))
	return err == nil
}

func (d *dataDir) close() error { return d.lock.Close() }

func newClusterID() string {
	var id [16]byte
	_, _ = rand.Read(id[:])
	return base64.RawURLEncoding.EncodeToString(id[:])
}

// rejoin lets the stores of a restored directory follow the log that they came from, in place of the restored copy of that log.
func (d *dataDir) rejoin(cluster origin) error {
	if d.meta.Restored == cluster {
		d.meta.origin, d.meta.Restored, d.meta.Source, d.meta.Rebuilding = cluster, origin{}, snapshotSource{}, true
		if err := d.writeMeta(); err != nil {
			return err
		}
	}
	if d.meta.origin != cluster {
		return nil
	}
	return d.fs.RemoveAll(d.dir(backup.LogFolder))
}

// followsCommits refuses a database that was deleted in the cluster and created again.
func (d *dataDir) followsCommits(id log.TopicID) error {
	switch {
	case d.meta.Commits == id.String() || d.meta.Commits == "" && id.IsZero():
		return nil
	case d.meta.Commits != "" && d.has("tables"):
		return errs.New(errs.Invalid, "the data directory %s follows another log: its topic %s was deleted in the cluster", d.path, external.CommitsTopic).
			WithHint("Choose a new directory with --data.")
	}
	d.meta.Commits = id.String()
	if id.IsZero() {
		d.meta.Commits = ""
	}
	return d.writeMeta()
}

// checkShard refuses a directory that was made for another shard, before anything is opened.
func (d *dataDir) checkShard(shard log.Shard) error {
	switch was := d.meta.Shard; {
	case was == shard || was.IsZero() || !d.has("tables") && !d.has(backup.LogFolder):
		return nil
	case shard.IsZero() && d.has(backup.LogFolder) && was.Whole():
		return nil // a restored copy of everything
	case shard.IsZero() && d.has(backup.LogFolder):
		return errs.New(errs.Invalid, "the data directory %s is a restored backup of shard %v, and lacks the other shards' rows", d.path, was).
			WithHint("Start it with --cluster, --shard %v, --follow and --join with the other restored shards. After restore --to-latest it can instead rejoin with --brokers. "+
				"With --brokers-resume the restored shards become a new database.", was)
	case shard.IsZero():
		return errs.New(errs.Invalid, "the data directory %s holds shard %v of a sharded cluster", d.path, was).
			WithHint("Start it with --brokers, --cluster and --shard %v.", was)
	default:
		return errs.New(errs.Invalid, "the data directory %s holds shard %v, and cannot become shard %v", d.path, was, shard).
			WithHint("Start it with --shard %v, or choose a new directory with --data.", was)
	}
}
