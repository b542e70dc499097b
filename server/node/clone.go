package node

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/miracledb/miracledb/backup"
	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/broker"
	"github.com/miracledb/miracledb/log/raft"
)

const (
	// cloneMethod streams a clone as JSON, and then its files in order: pieces that each begin with their CRC-32C.
	cloneMethod = "node.Clone"
	clonePiece  = 1 << 20
	// cloneStall is how long either end waits without progress.
	cloneStall = 10 * time.Minute
	// clonePause lies between two tries.
	clonePause = 2 * time.Second
)

// cloneFolders are what a clone replaces.
var cloneFolders = append([]string{backup.LogFolder, featuresFolder}, storeFolders...)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// clone is a snapshot for another member.
type clone struct {
	ClusterID string       `json:"cluster_id"`
	Paused    bool         `json:"paused,omitempty"`
	Log       broker.Clone `json:"log"`
	// At, Shard, Origin and Gaps are those of a sharded cluster's member, whose clone has no log.
	At     log.Position            `json:"at,omitzero"`
	Shard  log.Shard               `json:"shard,omitzero"`
	Origin origin                  `json:"origin,omitzero"`
	Gaps   map[string]log.Position `json:"gaps,omitempty"`
	// Split is that of the receiver's stores.
	Split log.Split `json:"split,omitzero"`
	// Checked says that the sender verifies the stored checksums, and ends the stream with an error if one fails. Earlier releases do not.
	Checked bool `json:"checked,omitempty"`
	// Files have paths within the data directory.
	Files []vfs.Extent `json:"files,omitempty"`
}

// cloning is a member's state as the receiver and the sender of clones.
type cloning struct {
	behind chan log.Member // capacity 1: the leader, whose journal lacks what this member needs
	staged *clone
	mu     struct {
		sync.Mutex
		holds map[uint64]cloneHold // by receiver
	}
}

// sendClone answers cloneMethod. The request is the receiver's member id.
func (r *raftMember) sendClone(ctx context.Context, request []byte, send func([]byte) error) error {
	receiver, _ := binary.Uvarint(request)
	if err := log.Recovering(r.recovered); err != nil {
		return err
	}
	// A follower may not have the receiver's admission yet. A damaged voter also gets a clone without a leader, which may need its vote.
	voter := slices.ContainsFunc(r.roles.Members(), func(m log.Member) bool { return m.ID == receiver && m.Voter })
	confirming, cancel := context.WithTimeout(ctx, confirmWithin)
	defer cancel()
	if err := r.raft.Confirm(confirming); err != nil && !voter {
		return err
	}
	release := sync.OnceFunc(r.raft.Hold())
	s, err := r.Snapshot(ctx)
	if err != nil {
		release()
		return err
	}
	if err = r.sendSnapshot(ctx, s, clone{Log: s.linked.Member}, send, release); err != nil {
		release()
		if errs.Is(err, errs.Corrupt) && len(r.files.Damages()) == 0 && r.storeDamage() == "" {
			_ = r.verifyFiles(ctx) // which makes this member unfit, and begins the repair
		}
	} else {
		r.cloning.await(receiver, cloneHold{release: release, index: s.Index, moved: time.Now()})
	}
	return errors.Join(err, s.Close())
}

// cloneHold keeps the sender's journal until the receiver of a clone has caught up.
type cloneHold struct {
	release func()
	// index is the receiver's last applied entry, and moved is when that has last changed.
	index uint64
	moved time.Time
}

func (c *cloning) await(receiver uint64, h cloneHold) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if earlier, ok := c.mu.holds[receiver]; ok {
		earlier.release()
	}
	c.mu.holds[receiver] = h
}

// releaseHolds ends the holds of receivers that have caught up, were removed, or make no progress.
func (c *cloning) releaseHolds(members []raft.MemberStatus) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for id, h := range c.mu.holds {
		i := slices.IndexFunc(members, func(m raft.MemberStatus) bool { return m.ID == id })
		if i < 0 || time.Since(h.moved) > cloneStall || members[i].Applied >= h.index && members[i].Reachable && members[i].Lag < time.Second {
			h.release()
			delete(c.mu.holds, id)
		} else if members[i].Applied > h.index {
			c.mu.holds[id] = cloneHold{h.release, members[i].Applied, time.Now()}
		}
	}
}

// sendSnapshot sends a snapshot as a clone, of which c has the mode's fields. It calls stalled if the receiver stops reading.
// The stored checksums are verified beside the sending, which would otherwise stall for as long. The receiver keeps nothing after an error.
func (p *peerSet) sendSnapshot(ctx context.Context, s *Snapshot, c clone, write func([]byte) error, stalled func()) error {
	c.Checked = true
	both, ctx := errgroup.WithContext(ctx)
	both.Go(func() error { return s.checkFiles(ctx, everyFile) })
	both.Go(func() error { return p.sendFiles(ctx, s, c, write, stalled) })
	return both.Wait()
}

func everyFile(string) bool { return true }

func (p *peerSet) sendFiles(ctx context.Context, s *Snapshot, c clone, write func([]byte) error, stalled func()) error {
	// A write cannot be cancelled. Without its links the rest of the clone fails.
	stall := time.AfterFunc(cloneStall, func() {
		stalled()
		_ = s.Close()
	})
	defer stall.Stop()
	send := func(message []byte) error {
		stall.Reset(cloneStall)
		return cmp.Or(write(message), ctx.Err())
	}
	c.ClusterID, c.Paused = p.dir.meta.ClusterID, p.dir.paused
	for _, f := range s.Files {
		if f.Path == filepath.Join(s.Dir, metaName) { // the receiver has its own
			continue
		}
		info, err := s.FS.Stat(f.Path)
		if err != nil {
			return err
		}
		if f.Derived {
			f.Size = min(f.Size, info.Size())
		}
		if f.Path, err = filepath.Rel(s.Dir, f.Path); err != nil {
			return err
		}
		c.Files = append(c.Files, f)
	}
	head, err := json.Marshal(c)
	if err != nil {
		return err
	}
	if err := send(head); err != nil {
		return err
	}
	buffer := make([]byte, crc32.Size+clonePiece)
	for _, f := range c.Files {
		if err := sendFile(s.FS, filepath.Join(s.Dir, f.Path), f.Size, buffer, send); err != nil {
			return err
		}
	}
	return nil
}

func sendFile(fs vfs.FS, path string, size int64, buffer []byte, send func([]byte) error) error {
	file, err := fs.Open(path)
	if err != nil {
		return err
	}
	defer func() { _ = file.Close() }()
	for ; size > 0; size -= clonePiece {
		piece := buffer[:crc32.Size+min(size, clonePiece)]
		if _, err := io.ReadFull(file, piece[crc32.Size:]); err != nil {
			return errs.New(errs.Corrupt, "clone: reading %s: %w", path, err)
		}
		binary.BigEndian.PutUint32(piece, crc32.Checksum(piece[crc32.Size:], castagnoli))
		if err := send(piece); err != nil {
			return err
		}
	}
	return nil
}

// pullClone copies a member's clone into cloneFolder, durably. The node's own data stays as it is.
func (p *peerSet) pullClone(ctx context.Context, self uint64, from log.Member) (*clone, error) {
	return p.pull(ctx, from, cloneMethod, binary.AppendUvarint(nil, self))
}

// pull is pullClone for any method that answers with a clone.
func (p *peerSet) pull(ctx context.Context, from log.Member, method string, request []byte) (_ *clone, err error) {
	r := cloneReceiver{fs: p.dir.fs, dir: p.dir.dir(cloneFolder)}
	if err := r.fs.RemoveAll(r.dir); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stall := time.AfterFunc(cloneStall, func() { cancel(errs.New(errs.Unavailable, "nothing has arrived for %v", cloneStall)) })
	defer stall.Stop()
	began := time.Now()
	p.slog.Info("copying a clone", "from", from.Addresses.Cluster)
	err = p.peers.Stream(ctx, from.Addresses.Cluster, method, request, func(message []byte) error {
		stall.Reset(cloneStall)
		return r.take(message)
	})
	if err = errors.Join(err, r.finish(err == nil)); err == nil && !r.clone.Checked && stall.Stop() {
		err = r.check(ctx)
	}
	if err != nil {
		return nil, errors.Join(err, r.fs.RemoveAll(r.dir))
	}
	p.slog.Info("the clone has arrived", "bytes", r.bytes, "after", time.Since(began).Round(time.Millisecond).String())
	return r.clone, nil
}

// cloneSources returns the members that a new one can copy from: the leader, and then the others. A leader of an earlier release names no
// others, so those of --join are tried.
func cloneSources(a raft.Admission, join []string) []log.Member {
	sources := append([]log.Member{a.Leader}, a.Members...)
	for _, address := range join {
		sources = append(sources, log.Member{Addresses: log.Addresses{Cluster: address}})
	}
	return sources
}

// pullFromAny pulls a clone from the first of the members that can send a sound one.
func (r *raftMember) pullFromAny(ctx context.Context, self uint64, sources []log.Member) (*clone, error) {
	var failures error
	tried := map[string]bool{r.self().Addresses.Cluster: true}
	for _, m := range sources {
		if address := m.Addresses.Cluster; !tried[address] && ctx.Err() == nil {
			tried[address] = true
			c, err := r.pullClone(ctx, self, m)
			if err == nil {
				return c, nil
			}
			failures = errors.Join(failures, fmt.Errorf("from %s: %w", address, err))
		}
	}
	return nil, cmp.Or(failures, ctx.Err(), error(errs.New(errs.Unavailable, "no other member is known")))
}

// soundestFirst returns the leader and the other reachable members, those with damage last.
func (r *raftMember) soundestFirst(ctx context.Context, leader log.Member) []log.Member {
	s, _ := r.raft.Status(ctx)
	sound, damaged := []log.Member{leader}, []log.Member(nil)
	for _, m := range s.Members {
		if m.Report.Damage != "" {
			sound, damaged = slices.DeleteFunc(sound, func(other log.Member) bool { return other.ID == m.ID }), append(damaged, m.Member)
		} else if m.Reachable && m.Lag < warnLag {
			sound = append(sound, m.Member)
		}
	}
	return append(sound, damaged...)
}

// cloneReceiver writes the messages of a clone to files.
type cloneReceiver struct {
	fs    vfs.FS
	dir   string
	clone *clone
	rest  []vfs.Extent // files that are not begun
	file  vfs.File
	left  int64 // of file
	bytes int64
}

func (r *cloneReceiver) take(message []byte) error {
	if r.clone == nil {
		return r.begin(message)
	}
	if r.file == nil || len(message) <= crc32.Size || int64(len(message)-crc32.Size) > r.left ||
		binary.BigEndian.Uint32(message) != crc32.Checksum(message[crc32.Size:], castagnoli) {
		return errs.New(errs.Corrupt, "a piece of the clone is damaged")
	}
	written, err := r.file.Write(message[crc32.Size:])
	r.left, r.bytes = r.left-int64(written), r.bytes+int64(written)
	if err != nil {
		return err
	}
	return r.advance()
}

func (r *cloneReceiver) begin(head []byte) error {
	c := &clone{}
	if err := json.Unmarshal(head, c); err != nil {
		return errs.New(errs.Corrupt, "the clone's list of files: %w", err)
	}
	for _, f := range c.Files {
		if folder, _, _ := strings.Cut(filepath.Clean(f.Path), "/"); !filepath.IsLocal(f.Path) || !slices.Contains(cloneFolders, folder) || f.Size < 0 {
			return errs.New(errs.Corrupt, "the clone has a file %q, which is not part of a database", f.Path)
		}
	}
	for _, folder := range cloneFolders { // an empty one replaces the node's too
		if err := r.fs.MkdirAll(filepath.Join(r.dir, folder), 0o700); err != nil {
			return err
		}
	}
	r.clone, r.rest = c, c.Files
	return r.advance()
}

// advance ends the file that is complete, and begins the next that has bytes.
func (r *cloneReceiver) advance() (err error) {
	for r.left == 0 {
		if file := r.file; file != nil {
			r.file = nil
			if err := errors.Join(file.Sync(), file.Close()); err != nil {
				return err
			}
		}
		if len(r.rest) == 0 {
			return nil
		}
		path := filepath.Join(r.dir, r.rest[0].Path)
		if err := r.fs.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			return err
		}
		if r.file, err = r.fs.Create(path, vfs.WriteCategory); err != nil {
			return err
		}
		r.left, r.rest = r.rest[0].Size, r.rest[1:]
	}
	return nil
}

// check verifies the stored checksums of the files that have arrived.
func (r *cloneReceiver) check(ctx context.Context) error {
	s := Snapshot{Image: backup.Image{FS: r.fs, Dir: r.dir}}
	for _, f := range r.clone.Files {
		f.Path = filepath.Join(r.dir, f.Path)
		s.Files = append(s.Files, f)
	}
	return s.checkFiles(ctx, everyFile)
}

// finish makes the directories durable if the stream has ended well.
func (r *cloneReceiver) finish(ended bool) error {
	if r.file != nil {
		_ = r.file.Close()
	}
	switch {
	case !ended:
		return nil
	case r.clone == nil || r.file != nil:
		return errs.New(errs.Unavailable, "the clone is truncated")
	}
	return vfs.SyncTree(r.fs, r.dir)
}

func (p *peerSet) pauseAfter(ctx context.Context, failure error) {
	if ctx.Err() == nil {
		p.slog.Warn("the clone has failed, and will be retried", "error", failure)
		clock.Sleep(ctx, clonePause)
	}
}

// watchClones pulls a clone when the leader's journal lacks what this member needs, and then ends the node. The member votes meanwhile.
// It also ends a node whose damaged data must be replaced.
func (r *raftMember) watchClones(ctx context.Context) error {
	ticker := time.NewTicker(confirmEvery)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			s, _ := r.raft.Status(ctx)
			r.cloning.releaseHolds(s.Members)
			if err := r.lastingDamage(s); err != nil {
				return err
			}
		case <-ctx.Done():
			return nil
		case leader := <-r.cloning.behind:
			c, err := r.pullFromAny(ctx, r.raft.State().Self, r.soundestFirst(ctx, leader))
			if err == nil {
				r.cloning.staged = c
				return ErrReopen
			}
			r.pauseAfter(ctx, err)
		}
	}
}

// adoptClone completes a staged clone, once Raft has stopped, unless the member's own journal has caught up meanwhile.
func (r *raftMember) adoptClone() error {
	c := r.cloning.staged
	if c == nil {
		return nil
	}
	own, needed, err := r.raft.Adopt(c.Log.Checkpoint)
	if err != nil || !needed {
		return err
	}
	c.Log.Checkpoint = own
	return r.dir.completeClone(c)
}
