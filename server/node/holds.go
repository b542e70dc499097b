package node

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/node/datadir"
	"github.com/miracledb/miracledb/views/catalog"
)

// A backup repository's hold keeps expired records in the log until the next backup. It raises an alarm when it keeps more than largeHoldBytes.
// It also does when it keeps any records, and its repository is gone or it is older than staleHoldAge, which leaves room for daily backups.
const (
	staleHoldAge   = 26 * time.Hour
	largeHoldBytes = limit.GiB
	// backupAlarmDuration is how long the alarm about a released hold lasts, unless a backup into its repository follows.
	backupAlarmDuration = 24 * time.Hour
)

// backupState is what a node remembers between backups.
type backupState struct {
	digests  digestCache
	released sync.Map // for each repository, when its hold was released for exceeding a limit
	running  atomic.Int32
}

// isExemptFromRetention reports whether a topic is exempt from the log's default retention, as that of a stream without a retention is.
// Until recovery ends, any topic may belong to such a stream.
func (n *Node) isExemptFromRetention(topic log.TopicID) bool {
	if log.Recovering(n.recovered) != nil {
		return true
	}
	rel, ok := n.Catalog.Current().ByTopic(topic)
	return ok && rel.Kind == catalog.Stream && rel.Retention == 0
}

func (n *Node) onHoldReleased(h log.Hold) {
	n.slog.Warn("the log stops keeping records for a backup repository: times until its next backup may not be restorable",
		"repository", h.Repo, "since", h.Since, "bytes", h.Bytes)
	n.backups.released.Store(h.Repo, time.Now())
}

// raiseBackupAlarms raises the alarms about holds and a paused copy. They name no repository, since roles without privileges see them too.
func (n *Node) raiseBackupAlarms(raise func(severity, message, hint string)) {
	if n.dir.Paused {
		raise("warning", "this restored copy is paused: it runs no subscriptions, publications or webhooks, and no archive",
			"To resume them, remove "+datadir.PausedSignal+" from the data directory and restart the server.")
	}
	for _, at := range n.backups.released.Range {
		if time.Since(at.(time.Time)) < backupAlarmDuration {
			raise("warning", "a backup's hold on the log has exceeded its limit and was released", "Make a backup: times since the last one may not be restorable.")
			break
		}
	}
	for _, h := range n.parts.Files.Holds() {
		var gone error
		if path, ok := strings.CutPrefix(h.Repo, "file://"); ok {
			_, gone = n.dir.FS.Stat(path)
		}
		isAbandoned := func() bool {
			return gone != nil || clock.OrSystem(n.config.Log.Clock).Now().Sub(h.Since) > staleHoldAge
		}
		if h.Bytes > int64(largeHoldBytes) || h.Bytes > 0 && isAbandoned() {
			raise("warning", fmt.Sprintf("the log keeps %v of expired records for the next backup, since %s", limit.Bytes(h.Bytes), h.Since.Format(time.RFC3339)),
				"Make a backup, or release the hold: `miracledb backup holds`, `miracledb backup forget --repo URL`.")
		}
	}
}
