package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miracledb/miracledb/backup"
	httpapi "github.com/miracledb/miracledb/connectors/http"
	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/node/raftmember"
	"github.com/miracledb/miracledb/server/node/replica"
	"github.com/miracledb/miracledb/views/catalog"
)

// The continuous archive uploads the log, and a snapshot of the stores from time to time, to a backup repository. Package backup does that
// work. This file runs the archiver while the node leads, and reports its alarms and metrics. It also decides which old records the topics
// of tables may lose (findTruncationPoint), because that must wait for an archived snapshot.

const (
	defaultArchiveEvery  = 5 * time.Second
	defaultSnapshotEvery = 6 * time.Hour
	// maxArchiveLag is how far the archive may lag, beyond one interval, before an alarm is raised.
	maxArchiveLag = 30 * time.Second
	// lastUploadTimeout is how long a stopping server waits for its last upload.
	lastUploadTimeout = 5 * time.Second
	// segmentsPerRetention is the least number of segments into which a table's topic is divided over TableLogRetention.
	segmentsPerRetention = 4
)

// Archive configures the continuous archive: see backup.ArchiveOptions.
type Archive struct {
	// URL is the repository. KeyFile is the file with its encryption key; without one the archive is not encrypted.
	URL, KeyFile string
	// Every is the interval of uploads, 5 s by default, and SnapshotEvery that of snapshots, 6 h by default. With Keep 0 nothing is pruned.
	Every, SnapshotEvery, Keep time.Duration
	// ReadBackEvery is the time in which the whole archive is read back once. With 0 it is never read back.
	ReadBackEvery time.Duration
	MaxLag        limit.Bytes
}

func (c Config) validateArchive() error {
	switch {
	case len(c.Brokers) == 0:
	case c.Archive.URL != "":
		return errs.New(errs.Invalid, "--archive cannot be used with --brokers or --shard: the log is in the Kafka cluster").
			WithHint("Rely on that cluster's replication, and run `miracledb backup create` on a schedule.")
	case c.TableLogRetention > 0:
		return errs.New(errs.Invalid, "--table-log-retention cannot be used with --brokers: the Kafka cluster decides what its topics keep")
	}
	return nil
}

type archiveState struct {
	store backup.Store // nil without --archive
	key   backup.Key
	// running is the archiver of the node's last term as a leader.
	running atomic.Pointer[backup.Archiver]
}

// openArchive checks the URL and reads the key. A repository that fails later never stops the server.
func (n *Node) openArchive() (err error) {
	c := n.config.Archive
	if c.URL == "" {
		return nil
	}
	if c.KeyFile != "" {
		if n.archive.key, err = backup.ReadKey(c.KeyFile); err != nil {
			return err
		}
	}
	n.archive.store, err = backup.OpenOn(n.dir.FS, c.URL)
	return err
}

// runArchive runs the archiver for as long as the node leads without a break.
func (n *Node) runArchive(ctx context.Context) error {
	c, store := n.config.Archive, n.archive.store
	if store == nil {
		<-ctx.Done()
		return nil
	}
	o := backup.ArchiveOptions{Backup: n.backupOptions(backup.CreateOptions{Store: store, Key: n.archive.key}), Keep: c.Keep, MaxLag: int64(c.MaxLag),
		Every: cmp.Or(c.Every, defaultArchiveEvery), SnapshotEvery: cmp.Or(c.SnapshotEvery, defaultSnapshotEvery), ReadBackEvery: c.ReadBackEvery}
	if logClock, ok := n.Log.(clock.Clock); ok { // In a cluster this clock ignores a jump until a majority has confirmed it.
		o.Backup.Clock = logClock
	}
	o.Notice = func(text string) { n.slog.Warn(text) }
	confirm := n.confirmTerm(n.term())
	o.Confirm = func(ctx context.Context) error { // unlike a reader's confirmation, it does not wait for the stores
		ctx, cancel := context.WithTimeout(ctx, replica.ConfirmWithin)
		defer cancel()
		return confirm(ctx)
	}
	o.Snapshotted = func(m *backup.Manifest, err error) {
		if err != nil {
			n.metrics.failedBackups.Inc()
			n.slog.Warn("a snapshot into the archive has failed", "error", err)
			return
		}
		n.slog.Info("archived a snapshot", "backup", m.ID, "new", limit.Bytes(m.NewBytes).String())
		n.rememberBackup(store.URL(), m)
		n.backups.released.Delete(store.URL())
	}
	o.Changed = func(err error) {
		if err != nil {
			n.slog.Error("the archive fails; commits continue", "error", err)
		} else {
			n.slog.Info("the archive works again")
		}
	}
	a := backup.NewArchiver(o)
	n.archive.running.Store(a)
	return a.Run(ctx)
}

// archiver returns the archiver, or nil if the node is not archiving now.
func (n *Node) archiver() *backup.Archiver {
	if !n.term().Leads {
		return nil
	}
	return n.archive.running.Load()
}

// finishArchive uploads the last commits when a single node shuts down cleanly. In a cluster the next leader uploads them.
func (n *Node) finishArchive(ctx context.Context) {
	a := n.archiver()
	if a == nil || !errors.Is(context.Cause(ctx), context.Canceled) {
		return
	}
	if role, _ := n.role(); !role.Leads {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lastUploadTimeout)
	defer cancel()
	if err := a.Upload(ctx); err != nil {
		n.slog.Warn("the last commits are not archived until the next start", "error", err)
	}
}

// healthOfArchive returns the archive's status and raises its alarms. Only roles that may monitor the server see the repository and its
// errors.
func (n *Node) healthOfArchive(v httpapi.Viewer, raise func(severity, message, hint string)) *httpapi.Archive {
	a := n.archiver()
	if a == nil {
		return nil
	}
	s := a.Status()
	h := &httpapi.Archive{From: s.From, Until: s.Until, Snapshot: s.Snapshot.Time, Lag: s.Lag.Seconds(), Encrypted: n.archive.key != nil}
	if v.Monitors() {
		h.Repo = n.archive.store.URL()
	}
	failure := func(severity, message string, err error) {
		hint := "The server's log has the reason."
		if v.Monitors() {
			message, hint = message+": "+err.Error(), "Commits continue, and the server tries again."
			if e, ok := errors.AsType[*errs.Error](err); ok && e.Hint != "" {
				hint = e.Hint
			}
		}
		raise(severity, message, hint)
	}
	switch lag := s.Lag.Round(time.Second); {
	case s.Err != nil:
		failure("error", fmt.Sprintf("the archive fails, and is %v behind", lag), s.Err)
	case s.Lag <= maxArchiveLag+cmp.Or(n.config.Archive.Every, defaultArchiveEvery):
	case s.From.IsZero():
		raise("warning", fmt.Sprintf("the archive has no snapshot yet after %v", lag), "Nothing can be restored from it until the first one is uploaded.")
	default:
		raise("warning", fmt.Sprintf("the archive is %v behind", lag), "Its store is too slow for the rate of writes.")
	}
	if err := cmp.Or(s.SnapshotErr, s.PruneErr); err != nil {
		failure("warning", "the archive's last snapshot or prune has failed", err)
	}
	if s.Damage != nil {
		failure("error", "the archive has damage that this server cannot repair, so some earlier times may not be restorable",
			errs.New(errs.Corrupt, "%w", s.Damage).WithHint("`miracledb backup verify` lists it. The alarm ends when those backups are pruned."))
	}
	raiseTimelineAlarm(s.Standing, raise)
	if !s.Gap.IsZero() && clock.OrSystem(n.config.Log.Clock).Now().Sub(s.Gap) < backupAlarmDuration {
		raise("warning", "the archive has a gap: records left the log before their upload", "Times in the gap cannot be restored. The archive continues with a new snapshot.")
	}
	if !s.Restarted.IsZero() && clock.OrSystem(n.config.Log.Clock).Now().Sub(s.Restarted) < backupAlarmDuration {
		raise("error", "the archive was found emptied or damaged, and has begun again",
			"Run `miracledb backup verify`: earlier times may be lost. A new repository has the key that this server started with.")
	}
	return h
}

// raiseTimelineAlarm raises an alarm unless this server's timeline is the only one in use in its repository. A timeline is the
// history of a database since its creation or its last restore, so a restored server and its original have different ones.
func raiseTimelineAlarm(s backup.Standing, raise func(severity, message, hint string)) {
	const retire = "`miracledb backup retire --timeline %s`"
	switch {
	case s.Retired:
		raise("error", fmt.Sprintf("this server's timeline %s is retired in the archive: a restore ignores what it writes", s.Timeline),
			fmt.Sprintf("Stop this server. If it is the real one, run "+retire+" with --undo.", s.Timeline))
	case s.SupersededBy != "":
		raise("error", fmt.Sprintf("another server has taken over the archive with timeline %s: a restore no longer follows this server", s.SupersededBy),
			fmt.Sprintf("Stop this server. If it is the real one, run "+retire+".", s.SupersededBy))
	case s.Rival != "":
		raise("error", fmt.Sprintf("the former server of the archive, timeline %s, has taken writes since this one took over: a restore must be told which to follow", s.Rival),
			fmt.Sprintf("Stop the former server, save the writes that it took, and run "+retire+".", s.Rival))
	}
}

var (
	archiveLagMetric     = prometheus.NewDesc("miracledb_archive_lag_seconds", "For how long commits have been waiting for their upload to the archive.", nil, nil)
	archiveFailingMetric = prometheus.NewDesc("miracledb_archive_failing", "1 while uploads, snapshots or prunes of the archive fail, it has damage, or two servers use it.", nil, nil)
)

func (n *Node) collectArchive(to chan<- prometheus.Metric) {
	s, failing := backup.ArchiveStatus{}, 0.0
	if a := n.archiver(); a != nil {
		s = a.Status()
	}
	hasError := cmp.Or(s.Err, s.SnapshotErr, s.PruneErr, s.Damage) != nil
	hasTimelineConflict := s.Retired || s.SupersededBy != "" || s.Rival != ""
	if hasError || hasTimelineConflict || raftmember.ArchiveStopped(n.parts.RaftStatus()) {
		failing = 1
	}
	to <- prometheus.MustNewConstMetric(archiveLagMetric, prometheus.GaugeValue, s.Lag.Seconds())
	to <- prometheus.MustNewConstMetric(archiveFailingMetric, prometheus.GaugeValue, failing)
}

// findTruncationPoint is broker.Options.Cut. It returns the Position up to which a topic may give up records:
//   - A table's topic gives up the records that are older than TableLogRetention and, with an archive, are in the stores of an archived
//     snapshot.
//   - The catalog's topic gives up its pruned definitions and outdated values of sequences.
//   - The time topic follows the tables, because only a replay reads its events.
//
// The log itself keeps what the running stores, publications and backups need.
func (n *Node) findTruncationPoint(topic log.TopicID) (upTo log.Position) {
	if log.Recovering(n.recovered) != nil {
		return upTo
	}
	rel, ok := n.Catalog.Current().ByTopic(topic)
	t, _ := n.Log.TopicByID(topic)
	isTable := ok && rel.Kind == catalog.Table && !t.Internal
	if !isTable && topic != log.CatalogTopicID && t.Name != log.TimeTopic {
		return upTo
	}
	before := clock.OrSystem(n.config.Log.Clock).Now().Add(-n.config.TableLogRetention)
	old, err := n.Log.PositionAt(before)
	if err != nil || n.Log.History().RetentionSuspendedSince().After(before) {
		return upTo
	}
	if n.archive.store == nil || topic == log.CatalogTopicID && !n.term().Leads { // A follower compacts its own copy of the catalog.
		return old
	}
	if a := n.archiver(); a != nil {
		if upTo = a.Status().Snapshot.From.Position; old.Less(upTo) {
			return old
		}
	}
	return upTo
}
