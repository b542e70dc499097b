package columnar

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	stdfs "io/fs"
	"slices"

	"github.com/klauspost/compress/zstd"
	"github.com/zeebo/xxh3"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/vfs"
)

// manifest describes the durable state of the store: it lists the relations and their files. Each flush replaces it atomically, by writing it
// under a temporary name, syncing it, renaming it and syncing the directory.
type manifest struct {
	// Seed is the seed with which this store hashes the keys of rows.
	Seed uint64 `json:"seed"`
	// Position is the store's Position at the flush. A relation that is not listed had no rows at that Position.
	Position delta.Position `json:"position"`
	// NextFile is greater than the number of every file that the store has created, so that no file name is reused.
	NextFile  uint64             `json:"next_file"`
	Relations []manifestRelation `json:"relations"`
}

// manifestRelation is the manifest's entry for one relation.
type manifestRelation struct {
	ID    delta.RelationID `json:"id"`
	Keyed bool             `json:"keyed,omitempty"`
	// Position is the Position up to which the listed segments contain the relation's changes.
	Position delta.Position    `json:"position"`
	Schemas  [][]manifestField `json:"schemas"` // the schemas that segments refer to; the last is the relation's current schema
	Segments []manifestSegment `json:"segments"`
	// Deleted is the file with the bitmaps of the segments' deleted rows, or nil if there are no such rows.
	Deleted *manifestFile `json:"deleted,omitempty"`
	// Unfinished is not zero if a relation without keys was flushed in the middle of a large append, the one that follows Position. It is the
	// number of that append's rows that were flushed. A replay skips that many rows of the append (part.go).
	Unfinished int64 `json:"unfinished,omitempty"`
	// Mark is a Position that the store keeps for its caller. It is the RelationChange.Mark of the relation's last change.
	Mark delta.Position `json:"mark,omitzero"`
	// History says how far back the changes of a relation without keys can be read. It is nil for a keyed relation, and in an entry from a
	// release that did not record which append brought each row.
	History *History `json:"history,omitempty"`
	// Derived is nil unless the relation is an append-only materialized view.
	Derived *Derived `json:"derived,omitempty"`
}

// manifestSegment is the manifest's entry for one Parquet segment. Schema is an index into manifestRelation.Schemas.
type manifestSegment struct {
	Number uint64   `json:"number"`
	Schema int      `json:"schema"`
	Rows   int64    `json:"rows"`
	Data   fileSum  `json:"data"`
	Keys   *fileSum `json:"keys,omitempty"`
	// Appends describes the file that says which append brought each row. It is nil for a keyed relation.
	Appends *appendsFile `json:"appends,omitempty"`
	// Arrivals says when the rows of a stream or an append-only view arrived, which decides when they expire.
	Arrivals arrivals `json:"arrivals,omitempty"`
}

type manifestFile struct {
	Number uint64 `json:"number"`
	fileSum
}

// The manifest file consists of manifestMagic, a version byte, 3 zero bytes, the length of the body as a uint64, the body (JSON), and an XXH3
// checksum of all preceding bytes. The integers are little-endian.
const (
	manifestMagic   = "MDBM"
	manifestVersion = 1
	// derivedVersion is the format version of a manifest that lists append-only views. It keeps earlier releases from opening the store,
	// because they would show those views as empty.
	derivedVersion = 2
	// compressedVersion is the version of a manifest with a compressed body. A body of at least minCompressedBodyBytes bytes may be compressed,
	// because each flush lists all relations again, and most of that text is repetitive.
	compressedVersion      = 3
	minCompressedBodyBytes = 16 << 10
	manifestHeader         = 16
	// manifestMax limits the size of the body. 64 MiB are enough to list about 400,000 segments.
	manifestMax = 64 << 20
)

func encodeManifest(m *manifest) ([]byte, error) {
	body, err := json.Marshal(m)
	if err != nil {
		return nil, errs.New(errs.Internal, "columnar: manifest: %w", err)
	}
	if err := limit.Check("the size of the columnar manifest", int64(len(body)), manifestMax); err != nil {
		return nil, err
	}
	b := append(make([]byte, 0, manifestHeader+len(body)+8), manifestMagic...)
	version := byte(manifestVersion)
	if slices.ContainsFunc(m.Relations, func(r manifestRelation) bool { return r.Derived != nil }) {
		version = derivedVersion
	}
	if len(body) >= minCompressedBodyBytes {
		version = compressedVersion
		body = compress(nil, body)
	}
	b = append(b, version, 0, 0, 0)
	b = binary.LittleEndian.AppendUint64(b, uint64(len(body)))
	b = append(b, body...)
	return binary.LittleEndian.AppendUint64(b, xxh3.Hash(b)), nil
}

func decodeManifest(b []byte) (*manifest, error) {
	if len(b) < manifestHeader+8 || string(b[:4]) != manifestMagic {
		return nil, errors.New("it is not a manifest")
	}
	if b[4] < manifestVersion || b[4] > compressedVersion {
		return nil, fmt.Errorf("it has version %d, this program reads %d to %d", b[4], manifestVersion, compressedVersion)
	}
	if n := binary.LittleEndian.Uint64(b[8:]); n > manifestMax || int(n) != len(b)-manifestHeader-8 {
		return nil, fmt.Errorf("it has %d bytes for a body of %d", len(b), n)
	}
	end := len(b) - 8
	if got, want := xxh3.Hash(b[:end]), binary.LittleEndian.Uint64(b[end:]); got != want {
		return nil, fmt.Errorf("its checksum is %016x, %016x was written", got, want)
	}
	body, err := expandBody(b[4], b[manifestHeader:end])
	if err != nil {
		return nil, err
	}
	m := &manifest{}
	if err := json.Unmarshal(body, m); err != nil {
		return nil, err
	}
	for _, r := range m.Relations {
		for _, s := range r.Segments {
			hasSchema := 0 <= s.Schema && s.Schema < len(r.Schemas)
			hasValidRows := 0 <= s.Rows && s.Rows <= maxSegmentRows
			if !hasSchema || !hasValidRows || s.Number >= m.NextFile || r.Keyed != (s.Keys != nil) {
				return nil, fmt.Errorf("segment %d of relation %d is invalid", s.Number, r.ID)
			}
		}
		if len(r.Schemas) == 0 {
			return nil, fmt.Errorf("relation %d has no schema", r.ID)
		}
	}
	return m, nil
}

// expandBody returns the JSON in a manifest's body, which it decompresses if the format version requires that.
func expandBody(version byte, body []byte) ([]byte, error) {
	if version != compressedVersion {
		return body, nil
	}
	decoder, err := zstd.NewReader(nil, zstd.WithDecoderMaxMemory(manifestMax), zstd.WithDecoderConcurrency(1))
	if err != nil {
		return nil, err
	}
	defer decoder.Close()
	return decoder.DecodeAll(body, nil)
}

const manifestName = "manifest"

// readManifest reads and validates the manifest in dir. It returns nil and no error if there is no manifest.
func readManifest(fs vfs.FS, dir string) (*manifest, error) {
	path := fs.PathJoin(dir, manifestName)
	f, err := fs.Open(path)
	if errors.Is(err, stdfs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, damageError(path, err)
	}
	defer f.Close()
	// The limit is one byte more than the largest valid file, with its checksum of 8 bytes, so that a longer file fails the check of its size.
	b, err := io.ReadAll(io.LimitReader(f, manifestMax+manifestHeader+9))
	if err != nil {
		return nil, damageError(path, err)
	}
	m, err := decodeManifest(b)
	if err != nil {
		return nil, damageError(path, err)
	}
	return m, nil
}

// writeManifest replaces the manifest atomically. The files that it names must be durable already. After an error, the result tried is true
// if the old manifest may have been replaced nevertheless. Every step that needs a file descriptor or disk space precedes the rename, so a
// shortage of either leaves the old manifest in place.
func writeManifest(fs vfs.FS, dir string, m *manifest) (tried bool, err error) {
	b, err := encodeManifest(m)
	if err != nil {
		return false, err
	}
	next := fs.PathJoin(dir, manifestName+".new")
	f, err := createChecksumWriter(fs, next)
	if err != nil {
		return false, fileError("create", next, err)
	}
	_, err = f.Write(b)
	if _, err = finishFile(f, err); err != nil {
		return false, fileError("write", next, err)
	}
	d, err := fs.OpenDir(dir)
	if err != nil {
		return false, fileError("open", dir, err)
	}
	if err = fs.Rename(next, fs.PathJoin(dir, manifestName)); err == nil {
		err = d.Sync()
	}
	if cerr := d.Close(); err == nil {
		err = cerr
	}
	return true, err
}
