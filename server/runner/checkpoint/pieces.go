package checkpoint

import (
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/zeebo/xxh3"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/processors"
)

// The checkpoint of a large circuit is split into pieces by content-defined chunking, and the pieces are stored in
// files called packs. A piece that the previous checkpoint also has is not written again: its pack is linked into the
// new checkpoint.
const (
	minPieceBytes, maxPieceBytes = 64 << 10, 1 << 20
	// boundaryMask selects 16 bits of the rolling hash, so a piece ends on average 64 KiB after it has reached minPieceBytes.
	boundaryMask = 0xffff << 48
	// maxPacks bounds the number of packs of one circuit. When it is reached, only the pack with the most live bytes is
	// reused.
	maxPacks = 64
	// rewriteEvery is the number of checkpoints after which all pieces are written again, so that damage to an old pack
	// does not persist.
	rewriteEvery = 1000
)

// piece is a part of a circuit's checkpoint.
type piece struct {
	Pack   string    `json:"pack"`
	Offset int64     `json:"offset"`
	Length int       `json:"length"`
	Sum    [2]uint64 `json:"sum"`
}

func sumOf(b []byte) [2]uint64 {
	sum := xxh3.Hash128(b)
	return [2]uint64{sum.Hi, sum.Lo}
}

// pieces describes one checkpoint of a circuit: a list of pieces, whose packs are in the folder dir.
type pieces struct {
	dir  string
	list []piece
	// age counts the checkpoints since all pieces were last written.
	age int
}

// gear is the table of the rolling hash. Its values affect only how many pieces two checkpoints share.
var gear = func() (table [256]uint64) {
	for i := range table {
		table[i] = xxh3.Hash([]byte{byte(i)})
	}
	return table
}()

// pieceWriter splits its input into pieces, and writes each piece that is not in known to a new pack.
// It implements processors.Splicer.
type pieceWriter struct {
	fs vfs.FS
	// pieces is the new checkpoint so far, and previous is the folder with the packs that it may reuse.
	pieces
	previous   string
	known      map[[2]uint64]piece
	pack       vfs.File // nil before the first new piece, and after finish
	name       string   // of the new pack
	size       int64    // of the new pack
	unfinished []byte   // the bytes of the unfinished piece
	hash       uint64
	// syncsEarly makes the writer sync its pack as it goes, because each sync of the log also waits for all that is in the disk's write cache.
	// It is set only while no view waits for the writer. synced is the pack's size at the last such sync.
	syncsEarly bool
	synced     int64
}

func (w *pieceWriter) Write(b []byte) (int, error) {
	for rest := b; len(rest) > 0; {
		n := min(max(minPieceBytes-len(w.unfinished), 0), len(rest)) // No piece ends before its minimum size, so these bytes are not hashed.
		room := min(maxPieceBytes-len(w.unfinished), len(rest))
		isBoundary := false
		hash := w.hash
		for ; n < room && !isBoundary; n++ {
			hash = hash<<1 + gear[rest[n]]
			isBoundary = hash&boundaryMask == 0
		}
		w.unfinished = append(w.unfinished, rest[:n]...)
		w.hash = hash
		rest = rest[n:]
		if isBoundary || len(w.unfinished) == maxPieceBytes {
			if err := w.endPiece(); err != nil {
				return 0, err
			}
		}
	}
	return len(b), nil
}

// endPiece ends the unfinished piece, and writes it unless a piece with the same checksum is known.
func (w *pieceWriter) endPiece() (err error) {
	if len(w.unfinished) == 0 {
		return nil
	}
	sum := sumOf(w.unfinished)
	p, ok := w.known[sum]
	if !ok {
		p = piece{Pack: w.name, Offset: w.size, Length: len(w.unfinished), Sum: sum}
		w.known[sum] = p
		w.size = w.size + int64(p.Length)
		err = w.writeToPack(w.unfinished)
	}
	w.list = append(w.list, p)
	w.unfinished = w.unfinished[:0]
	w.hash = 0
	return err
}

func (w *pieceWriter) writeToPack(b []byte) (err error) {
	if w.pack == nil {
		if err := w.fs.MkdirAll(w.dir, 0o700); err != nil {
			return err
		}
		pack, err := w.fs.Create(w.fs.PathJoin(w.dir, w.name), "checkpoint")
		if err != nil {
			return err
		}
		w.pack = pack
	}
	if _, err := w.pack.Write(b); err != nil {
		return err
	}
	if !w.syncsEarly || w.size-w.synced < vfs.WriteOutPiece {
		return nil
	}
	w.synced = w.size
	return w.pack.SyncData()
}

// Store stores what write produces as pieces, without adding them to the checkpoint, and returns their checksums. Splice adds them later.
// It implements processors.Splicer, as do Has and Splice.
func (w *pieceWriter) Store(write func(io.Writer) error) (processors.Saved, error) {
	if err := w.endPiece(); err != nil {
		return nil, err
	}
	written := w.list
	w.list = nil
	defer func() { w.list = written }()
	if err := write(w); err != nil {
		return nil, err
	}
	if err := w.endPiece(); err != nil {
		return nil, err
	}
	var name processors.Saved
	for _, p := range w.list {
		name = binary.LittleEndian.AppendUint64(name, p.Sum[0])
		name = binary.LittleEndian.AppendUint64(name, p.Sum[1])
	}
	return name, nil
}

// find returns the pieces that a result of Store refers to, or nil if any of them is not known. Such a result is a list of checksums.
func (w *pieceWriter) find(name processors.Saved) (stored []piece) {
	const sumBytes = 16
	for ; len(name) >= sumBytes; name = name[sumBytes:] {
		p, ok := w.known[[2]uint64{binary.LittleEndian.Uint64(name), binary.LittleEndian.Uint64(name[8:])}]
		if !ok {
			return nil
		}
		stored = append(stored, p)
	}
	return stored
}

// Has reports whether all pieces of a result of Store are still available.
func (w *pieceWriter) Has(s processors.Saved) bool { return w.find(s) != nil }

// Splice adds the pieces of a result of Store to the checkpoint, without writing them again.
func (w *pieceWriter) Splice(s processors.Saved) error {
	err := w.endPiece()
	w.list = append(w.list, w.find(s)...)
	return err
}

// countLiveBytes returns, for each pack, how many of its bytes the checkpoint uses.
func (p *pieces) countLiveBytes() map[string]int64 {
	bytes, seen := map[string]int64{}, map[[2]uint64]bool{}
	for _, one := range p.list {
		if !seen[one.Sum] {
			bytes[one.Pack] += int64(one.Length)
			seen[one.Sum] = true
		}
	}
	return bytes
}

// findReusable returns the pieces in the packs that are worth linking into the next checkpoint. A pack is worth it if at least half of its
// bytes are in use, or if half of the bytes of all packs together are. The second rule exists because the saved copy of an operator's
// partition must be stored again as a whole if it loses one piece.
func (p *pieces) findReusable(fs vfs.FS) map[[2]uint64]piece {
	known, live := map[[2]uint64]piece{}, p.countLiveBytes()
	var maxLive, used, total int64
	sizes := map[string]int64{}
	for name, bytes := range live {
		if info, err := fs.Stat(fs.PathJoin(p.dir, name)); err == nil {
			sizes[name] = info.Size()
			maxLive = max(maxLive, bytes)
			used += bytes
			total += info.Size()
		}
	}
	kept := map[string]bool{}
	for name, size := range sizes {
		isHalfUsed := 2*live[name] >= size || 2*used >= total
		isWithinMaxPacks := len(live) < maxPacks || live[name] == maxLive
		kept[name] = isHalfUsed && isWithinMaxPacks
	}
	for _, one := range p.list {
		if kept[one.Pack] {
			known[one.Sum] = one
		}
	}
	return known
}

// beginNext returns the writer of the checkpoint that succeeds p, in the folder dir. It reuses packs of p where it can.
func (p pieces) beginNext(fs vfs.FS, dir string) *pieceWriter {
	if p.age >= rewriteEvery {
		p = pieces{}
	}
	return &pieceWriter{fs: fs, pieces: pieces{dir: dir, age: p.age + 1}, previous: p.dir, known: p.findReusable(fs), name: rand.Text() + ".pack"}
}

// finish makes the new pack durable, and links the reused packs.
func (w *pieceWriter) finish() error {
	err := w.endPiece()
	if err == nil {
		err = w.fs.MkdirAll(w.dir, 0o700)
	}
	if w.pack != nil {
		err = errors.Join(err, vfs.WriteOut(w.pack, 0, w.size), w.pack.Sync(), w.pack.Close())
		w.pack = nil
	}
	for name := range w.countLiveBytes() {
		if name != w.name && err == nil {
			err = vfs.LinkInto(w.fs, w.dir, w.fs.PathJoin(w.previous, name))
		}
	}
	if err != nil {
		return err
	}
	return vfs.SyncDir(w.fs, w.dir)
}

// discard removes the new pack unless it is finished. w may be nil.
func (w *pieceWriter) discard() error {
	if w == nil || w.pack == nil {
		return nil
	}
	_ = w.pack.Close() // The pack is removed next, so a failure to close it loses nothing.
	w.pack = nil
	if err := w.fs.Remove(w.fs.PathJoin(w.dir, w.name)); err != nil {
		return err
	}
	return vfs.SyncDir(w.fs, w.dir)
}

// movedTo returns the pieces of the finished checkpoint with dir as their folder, so that the next checkpoint can reuse them. The caller
// is responsible for moving their files (packs) there. The result is empty if w is nil.
func (w *pieceWriter) movedTo(dir string) pieces {
	if w == nil {
		return pieces{}
	}
	return pieces{dir: dir, list: w.list, age: w.age}
}

func (p *pieces) size() (n int64) {
	for _, one := range p.list {
		n += int64(one.Length)
	}
	return n
}

// pieceReader reads the concatenation of pieces, and verifies the checksum of each piece first. Its errors are Corrupt.
type pieceReader struct {
	fs vfs.FS
	pieces
	current bytes.Reader
	buffer  []byte
}

func (r *pieceReader) Read(b []byte) (int, error) {
	for r.current.Len() == 0 {
		if len(r.list) == 0 {
			return 0, io.EOF
		}
		if err := r.load(r.list[0]); err != nil {
			return 0, errs.New(errs.Corrupt, "checkpoint %s: %w", r.fs.PathJoin(r.dir, r.list[0].Pack), err)
		}
		r.list = r.list[1:]
	}
	return r.current.Read(b)
}

func (r *pieceReader) load(p piece) error {
	f, err := r.fs.Open(r.fs.PathJoin(r.dir, p.Pack))
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }() // it was only read
	if r.buffer == nil {
		r.buffer = make([]byte, maxPieceBytes)
	}
	b := r.buffer[:min(p.Length, maxPieceBytes)]
	if _, err := io.ReadFull(io.NewSectionReader(f, p.Offset, int64(len(b))), b); err != nil {
		return fmt.Errorf("it is cut short or unreadable: %v", err)
	}
	if sumOf(b) != p.Sum {
		return errors.New("its checksum does not match")
	}
	r.current.Reset(b)
	return nil
}
