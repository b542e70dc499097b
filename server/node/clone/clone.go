package clone

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"hash/crc32"
	"io"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/peers"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/node/datadir"
)

const (
	// Method streams a clone, which is a snapshot of the data directory. The first message is a datadir.Clone as JSON. The files follow in
	// its order, in pieces of at most clonePiece bytes, each after its CRC-32C.
	Method     = "node.Clone"
	clonePiece = 1 << 20
	// Stall is how long either end waits without progress.
	Stall = 10 * time.Minute
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Copier sends the clones of a data directory, and pulls clones into it.
type Copier struct {
	Dir    *datadir.Dir
	Peers  *peers.Peers
	Logger *slog.Logger
}

// Send sends a snapshot as a clone, of which c has the mode's fields. It calls stalled if the receiver stops reading.
// The stored checksums are verified while the files are sent, because a check beforehand could look like a stall to the receiver.
func (p Copier) Send(ctx context.Context, s *datadir.Snapshot, c datadir.Clone, write func([]byte) error, stalled func()) error {
	both, ctx := errgroup.WithContext(ctx)
	both.Go(func() error { return s.CheckAll(ctx) })
	both.Go(func() error { return p.SendFiles(ctx, s, c, write, stalled) })
	return both.Wait()
}

// SendFiles is Send without the verification, for a caller that verifies a snapshot once for several receivers.
func (p Copier) SendFiles(ctx context.Context, s *datadir.Snapshot, c datadir.Clone, write func([]byte) error, stalled func()) error {
	// A write cannot be cancelled, so a stall closes the snapshot instead. That removes its hard links, and the remaining files then fail.
	stall := time.AfterFunc(Stall, func() {
		stalled()
		_ = s.Close()
	})
	defer stall.Stop()
	send := func(message []byte) error {
		stall.Reset(Stall)
		return cmp.Or(write(message), ctx.Err())
	}
	c.ClusterID, c.Paused, c.PauseText = p.Dir.Meta.ClusterID, p.Dir.Paused, p.Dir.PauseText
	for _, f := range s.Files {
		if f.Path == filepath.Join(s.Dir, datadir.MetaName) { // the receiver has its own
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

// Pull copies a member's clone into datadir.CloneFolder, durably. The node's own data stays as it is.
func (p Copier) Pull(ctx context.Context, self uint64, from log.Member) (*datadir.Clone, error) {
	return p.PullBy(ctx, from, Method, binary.AppendUvarint(nil, self))
}

// PullBy is Pull for any method that answers with a clone.
func (p Copier) PullBy(ctx context.Context, from log.Member, method string, request []byte) (_ *datadir.Clone, err error) {
	r := cloneReceiver{fs: p.Dir.FS, dir: p.Dir.Join(datadir.CloneFolder)}
	if err := r.fs.RemoveAll(r.dir); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stall := time.AfterFunc(Stall, func() { cancel(errs.New(errs.Unavailable, "nothing has arrived for %v", Stall)) })
	defer stall.Stop()
	began := time.Now()
	p.Logger.Info("copying a clone", "from", from.Addresses.Cluster)
	err = p.Peers.Stream(ctx, from.Addresses.Cluster, method, request, func(message []byte) error {
		stall.Reset(Stall)
		return r.take(message)
	})
	if err = errors.Join(err, r.finish(err == nil)); err != nil {
		return nil, errors.Join(err, r.fs.RemoveAll(r.dir))
	}
	p.Logger.Info("the clone has arrived", "bytes", r.bytes, "after", time.Since(began).Round(time.Millisecond).String())
	return r.clone, nil
}

// cloneReceiver writes the messages of a clone to files.
type cloneReceiver struct {
	fs    vfs.FS
	dir   string
	clone *datadir.Clone
	rest  []vfs.Extent // files that are not begun
	file  vfs.File
	left  int64 // of file
	bytes int64
}

func (r *cloneReceiver) take(message []byte) error {
	if r.clone == nil {
		return r.begin(message)
	}
	size := int64(len(message) - crc32.Size) // A message is a checksum and a piece of the current file.
	fitsFile := r.file != nil && size > 0 && size <= r.left
	if !fitsFile || binary.BigEndian.Uint32(message) != crc32.Checksum(message[crc32.Size:], castagnoli) {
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
	c := &datadir.Clone{}
	if err := json.Unmarshal(head, c); err != nil {
		return errs.New(errs.Corrupt, "the clone's list of files: %w", err)
	}
	for _, f := range c.Files {
		if folder, _, _ := strings.Cut(filepath.Clean(f.Path), "/"); !filepath.IsLocal(f.Path) || !slices.Contains(datadir.CloneFolders, folder) || f.Size < 0 {
			return errs.New(errs.Corrupt, "the clone has a file %q, which is not part of a database", f.Path)
		}
	}
	for _, folder := range datadir.CloneFolders { // an empty one replaces the node's too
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
