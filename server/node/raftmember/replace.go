package raftmember

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/miracledb/miracledb/backup"
	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/broker"
	"github.com/miracledb/miracledb/log/raft"
	"github.com/miracledb/miracledb/server/node/mode"
)

const (
	// The pause after a replacement doubles from the first to the longest, so that a failing disk does not copy the database without end.
	firstReplacementPause, longestReplacementPause = 10 * time.Second, 6 * time.Hour
	// stoppedReplacementPause bounds that pause for a member that cannot run with its damage, and waits for the others.
	stoppedReplacementPause = time.Minute
	// maxSegmentRepairs is after how many failed repairs of a segment a member replaces all its data.
	maxSegmentRepairs = 4
	// The background pass over the stores' files begins firstStoreScrub after the start, and again storeScrubPause after it has ended. It
	// holds a snapshot, so it is faster than the log's pass.
	firstStoreScrub, storeScrubPause = time.Hour, 24 * time.Hour
	storeScrubBytesPerSecond         = 64 << 20
)

// Replacement is the state of replacing a damaged member's data by a copy of another member's (a clone). The node is closed and opened again
// for that, and this state outlasts it. The member keeps its id and its vote. It is stopped meanwhile, because the clone must have every
// entry that the member has acknowledged.
type Replacement struct {
	// due says that the next open replaces the data, and failed that the last attempt got no clone.
	due, failed bool
	backoff     clock.Backoff
	notBefore   time.Time
	// sources are the only members whose data is better; nil: any.
	sources []log.Member
}

// IsDue reports whether the next open replaces the data.
func (p *Replacement) IsDue() bool { return p.due }

// allowed reports whether the last replacement is long enough ago. p is nil outside node.Serve.
func (p *Replacement) allowed() bool { return p != nil && !time.Now().Before(p.notBefore) }

// isDamage reports whether err says that a file is bad, and not only that it cannot be opened now.
func isDamage(err error) bool {
	return errs.Is(err, errs.Corrupt) && !vfs.Scarce(err) && !errors.Is(err, os.ErrPermission)
}

// AfterFailure implements mode.Mode: damage that has ended a member, or keeps it from opening, leads to a replacement.
func (r *raftMember) AfterFailure(err error) error {
	hasOthers := len(r.Join) > 0 // all that is known while the log does not open
	if r.raft != nil {
		hasOthers = len(r.raft.State().Members) > 1
	}
	if !isDamage(err) || !hasOthers {
		return err
	}
	if p := r.Replacement; r.raft == nil || p == nil || !p.allowed() && !p.failed {
		return errs.New(errs.Corrupt, "%w", err).WithHint("%s", broker.MemberRemedy)
	}
	r.Logger.Error("this member's data is damaged, and is replaced by another member's", "error", err)
	p := r.Replacement
	p.due, p.sources = true, nil
	if d := r.repair.findDamage(); d != nil {
		p.sources = d.Sources
	}
	return mode.ErrReopen
}

// lastingDamage returns an error if this member has damage that it cannot repair in place, and the cluster can do without it for a while.
func (r *raftMember) lastingDamage(s raft.Status) error {
	what := r.storeDamage()
	for _, d := range r.broker.Damages() {
		if d.FailedRepairs >= maxSegmentRepairs {
			what = d.Err.Error()
		}
	}
	if what == "" || !r.Replacement.allowed() || !dispensable(s) {
		return nil
	}
	return errs.New(errs.Corrupt, "cannot be repaired in place: %s", what)
}

// dispensable reports whether the cluster keeps a fit leader and a majority while this member is stopped. Damaged members stop in the order
// of their ids, so a damaged member with a lower id does not count towards that majority.
func dispensable(s raft.Status) bool {
	balance, hasFitLeader := 0, false
	for _, m := range s.Members {
		fitness := m.Verdict.Fitness
		hasLaterTurn := fitness == raft.Damaged && m.ID > s.Self
		stays := m.ID != s.Self && m.Reachable && (fitness == raft.Fit || hasLaterTurn)
		if stays && m.ID == s.Leader && fitness == raft.Fit {
			hasFitLeader = true
		}
		if m.Voter && stays {
			balance++
		} else if m.Voter {
			balance--
		}
	}
	return hasFitLeader && balance > 0
}

// replaceData stages a clone for a member whose log is open and does not run. It returns mode.ErrReopen. Without a clone the data stays as it is.
func (r *raftMember) replaceData(ctx context.Context) error {
	r.RefuseClients() // they go to another member at once
	defer r.AnswerWhileOpening(ctx, errs.New(errs.Unavailable, "the member is replacing its damaged data").WithHint("Connect to another node."))()
	p := r.Replacement
	clock.Sleep(ctx, min(time.Until(p.notBefore), stoppedReplacementPause))
	err := r.stageReplacement(ctx)
	if p.failed = err != nil; p.failed {
		r.Logger.Error("the damaged data could not be replaced, and that will be retried", "error", err, "remedy", broker.MemberRemedy)
	} else {
		r.Logger.Warn("replaced the damaged data by a copy from another member")
	}
	p.backoff.First, p.backoff.Longest = firstReplacementPause, longestReplacementPause
	p.due, p.notBefore = false, time.Now().Add(p.backoff.Next())
	return mode.ErrReopen
}

func (r *raftMember) stageReplacement(ctx context.Context) error {
	s := r.raft.State()
	others := slices.DeleteFunc(s.Members, func(m log.Member) bool { return m.ID == s.Self })
	sources := r.Replacement.sources
	if sources == nil {
		sources = cloneSources(raft.Admission{Leader: others[0], Members: others}, r.Join)
	}
	c, err := r.pullFromAny(ctx, s.Self, sources)
	if err != nil {
		return err
	}
	if c.Log.Checkpoint, err = r.raft.Replace(c.Log.Checkpoint); err != nil {
		return err
	}
	return r.Dir.CompleteClone(c)
}

// verifyStores checks the stored checksums of the stores' files, and makes this member unfit if one fails. pace is told of each file.
func (r *raftMember) verifyStores(ctx context.Context, pace func(size int64)) error {
	if r.Disk.Room() < 0 { // a snapshot would wait for space
		return nil
	}
	s, err := r.Snapshot(ctx)
	if err != nil {
		return err
	}
	segments := filepath.Join(s.Dir, backup.LogFolder, "partitions") // the log verifies and repairs them
	err = s.CheckFiles(ctx, func(path string) bool {
		if strings.HasPrefix(path, segments) {
			return false
		}
		if info, err := s.FS.Stat(path); err == nil {
			pace(info.Size())
		}
		return true
	})
	if isDamage(err) {
		err = errs.New(errs.Corrupt, "%s", strings.ReplaceAll(err.Error(), s.Dir, r.Dir.Path)) // the snapshot has links to the stores' files
		if r.fileDamage.Swap(new(err)) == nil {
			r.Logger.Error("a file is damaged", "error", err, "remedy", r.Disk.Remedy(broker.Remedy))
		}
	}
	return errors.Join(err, s.Close())
}

// verifyFiles checks the stored checksums of the log and the stores.
func (r *raftMember) verifyFiles(ctx context.Context) error {
	return errors.Join(r.broker.Verify(ctx), r.verifyStores(ctx, func(int64) {}))
}

// scrubStores verifies the stores slowly and repeatedly, so that damage is found while other copies are still sound.
func (r *raftMember) scrubStores(ctx context.Context) error {
	for pause := firstStoreScrub; clock.Sleep(ctx, pause); pause = storeScrubPause {
		_ = r.verifyStores(ctx, func(size int64) { // fileDamage has what it finds
			clock.Sleep(ctx, time.Duration(size)*(time.Second/storeScrubBytesPerSecond))
		})
	}
	return nil
}
