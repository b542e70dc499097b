package backup

import (
	"context"
	"encoding/json"
	"io/fs"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/log"
)

// Index is the part of a backup that grows with its data. It is an object of its own, because every command reads all manifests.
type Index struct {
	// Files are those of the snapshot.
	Files []File `json:"files,omitempty"`
	// Covered is set when the files that a restore may leave out are marked.
	Covered *Covered `json:"covered,omitempty"`
	// History is the log's when the backup was made.
	History log.History `json:"history"`
	// Digests are those of the relations at the manifest's To.
	Digests []Digest `json:"digests,omitempty"`
	// Archive is the state at the manifest's Archive.
	Archive *LinkState `json:"archive,omitempty"`
}

// File is one file of a snapshot.
type File struct {
	Name string `json:"name"` // relative to the data directory
	Size int64  `json:"size"`
	// Directory, Inode and Modified tell the next backup that the file has not changed. Directory is Image.Directory, or empty if the file was
	// so new that a further change might leave Modified as it is.
	Directory string    `json:"directory,omitempty"`
	Inode     uint64    `json:"inode"`
	Modified  time.Time `json:"modified"`
	// Standalone is set for a file that depends on no Position, such as a key: a restore takes it from a later snapshot if need be.
	Standalone bool `json:"standalone,omitempty"`
	// Covered is set for a file that holds nothing but the history of Index.Covered.
	Covered bool    `json:"covered,omitempty"`
	Blocks  []Block `json:"blocks,omitempty"`
}

// Digest is the row count and the order-independent hash of one relation.
type Digest struct {
	ID   uint64 `json:"id"`
	Name string `json:"name"`
	Rows int64  `json:"rows"`
	Hash string `json:"hash"`
	// Inexact is set when a replay may produce different rows, so a difference does not indicate damage.
	Inexact bool `json:"inexact,omitempty"`
}

// maxIndex bounds an Index, which takes about 40 MiB for each TiB of files.
const maxIndex = int64(limit.GiB)

func (x *Index) blocks() (all []Block) {
	for i := range x.Files {
		all = append(all, x.Files[i].Blocks...)
	}
	return all
}

func (m *Manifest) indexObject() string { return listFolder + m.Index + ".json" }

func (m *Manifest) putIndex(ctx context.Context, s Store, x *Index) error {
	data, err := json.Marshal(x)
	if err == nil {
		err = limit.Check("the index of a backup", int64(len(data)), maxIndex)
	}
	if err != nil {
		return err
	}
	m.Index = hexSum(data)
	return s.Put(ctx, m.indexObject(), data)
}

// index reads the backup's Index. That of an older format has the properties alone. Errors: Corrupt.
func (m *Manifest) index(ctx context.Context, s Store) (*Index, error) {
	if c := m.chain; c != nil {
		return &Index{Files: c.index.Files, History: c.History}, nil
	}
	if m.format < manifestFormat {
		return &Index{History: log.History{Properties: m.Properties, Unrecorded: log.Stamp{After: m.To.Sequence, Time: m.Covered}}}, nil
	}
	data, err := getWhole(ctx, s, m.indexObject(), maxIndex)
	if err != nil && !errs.Is(err, errs.Corrupt) {
		return nil, err
	}
	x := &Index{}
	if sum := hexSum(data); err == nil && sum != m.Index {
		err = errs.New(errs.Corrupt, "it is damaged: its SHA-256 is %s", sum)
	}
	if err == nil {
		err = x.decode(data)
	}
	if err != nil {
		return nil, errs.New(errs.Corrupt, "index %s: %w", m.Index, err)
	}
	return x, nil
}

func (x *Index) decode(data []byte) error {
	if err := json.Unmarshal(data, x); err != nil {
		return errs.New(errs.Corrupt, "invalid index: %w", err)
	}
	for i := range x.Files {
		f, size := &x.Files[i], int64(0)
		for j := range f.Blocks {
			if err := f.Blocks[j].validate(); err != nil {
				return err
			}
			size += f.Blocks[j].Raw
		}
		if !fs.ValidPath(f.Name) || size != f.Size {
			return errs.New(errs.Corrupt, "file %.200q has an invalid name, or blocks of %d bytes instead of %d", f.Name, size, f.Size)
		}
	}
	return nil
}
