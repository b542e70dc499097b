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
	// maxPacks bounds the number of pack files that hold the pieces of one circuit's state. When it is reached, the next checkpoint reuses
	// only the pack with the most bytes in use, and writes the other pieces again.
	maxPacks = 64
	// rewriteEvery is the number of checkpoints after which all pieces are written again, so that damage to an old pack
	// does not persist.
	rewriteEvery = 1000
)

// piece locates one chunk of a circuit's serialized state: a range of bytes in the file Pack, with its checksum.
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

// pieces describes the serialized state of one circuit in one checkpoint, as an ordered list of chunks. The files that hold the chunks (packs)
// are in the folder dir.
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

// pieceWriter splits a circuit's serialized state into content-defined chunks, called pieces. It writes each piece to one new file, called a
// pack, unless the map known already has a piece with the same checksum. It implements processors.Splicer.
type pieceWriter struct {
	fs vfs.FS
	// pieces lists the pieces of the new checkpoint so far. previous is the last checkpoint's folder of pack files, which may be reused. known
	// has the reusable pieces and the newly written pieces, by checksum.
	pieces
	previous   string
	known      map[[2]uint64]piece
	pack       vfs.File // the new pack file; nil before the first new piece, and after finish
	name       string   // the name of the new pack file
	size       int64    // the size of the new pack file
	unfinished []byte   // the bytes of the unfinished piece
	hash       uint64
	// syncsEarly makes the writer sync its file at intervals, because each sync of the log also waits for all data in the disk's write cache.
	// It is set only while no view waits for the writer. synced is the file's size at the last such sync.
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

// Store saves the bytes that write produces, but does not add them to the checkpoint's list of pieces. It returns the checksums of their
// pieces, with which Splice can add them to the list later. Store, Has and Splice implement processors.Splicer.
func (w *pieceWriter) Store(write func(io.Writer) error) (processors.Saved, error) {
	if err := w.endPiece(); err != nil {
		return nil, err
	}
	// The new pieces are collected in an empty list, and the checkpoint's own list is put back at the end.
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

// find returns the pieces whose checksums are listed in name, which is a result of Store. It returns nil if any piece is no longer available.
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

// Has reports whether the bytes that an earlier call of Store has saved are still available for Splice.
func (w *pieceWriter) Has(s processors.Saved) bool { return w.find(s) != nil }

// Splice adds the bytes that an earlier call of Store has saved to the checkpoint, without writing them again.
func (w *pieceWriter) Splice(s processors.Saved) error {
	err := w.endPiece()
	w.list = append(w.list, w.find(s)...)
	return err
}

// countLiveBytes returns, for each pack file, how many of its bytes belong to pieces in p.list.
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

// findReusable returns the pieces that the next checkpoint can reuse by linking their pack files. A pack is reused if at least half of its
// bytes are in use, or if at least half of the bytes of all packs together are in use. The second rule avoids dropping a pack needlessly: if
// the saved copy of an operator's partition loses one piece, the whole partition must be serialized again.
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

// beginNext returns the writer for the circuit's next checkpoint after p, with its files in the folder dir. The writer reuses the files of p
// where it can, except that it writes all pieces again every rewriteEvery checkpoints.
func (p pieces) beginNext(fs vfs.FS, dir string) *pieceWriter {
	if p.age >= rewriteEvery {
		p = pieces{}
	}
	return &pieceWriter{fs: fs, pieces: pieces{dir: dir, age: p.age + 1}, previous: p.dir, known: p.findReusable(fs), name: rand.Text() + ".pack"}
}

// finish syncs the file with the new pieces, and links the previous checkpoint's files that hold reused pieces into the new folder.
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

// discard removes the file with the new pieces, unless finish has completed it. w may be nil.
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
