package checkpoint

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"syscall"

	"github.com/zeebo/xxh3"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/views/catalog"
)

// A checkpoint is a folder with one file for each circuit, and a manifest, which has the Position and the files' checksums. The folder is
// renamed to its final name once it is complete. It loses its manifest only while it is being removed in favor of a newer checkpoint. Earlier
// releases wrote the manifest after the rename.
const (
	manifestName    = "manifest.json"
	manifestVersion = 1
)

type manifest struct {
	Version  int               `json:"version"`
	Epoch    uint32            `json:"epoch"`
	Sequence uint64            `json:"sequence"`
	Files    map[string]uint64 `json:"files"` // name → xxh3 of the contents
	// Definitions maps the name of a circuit's file to the definitions of relations that the circuit was compiled with, and that the catalog
	// has since replaced.
	Definitions map[string][]*catalog.Relation `json:"definitions,omitempty"`
	// Time is the log's time at the Position, in Unix microseconds.
	Time    int64       `json:"time,omitempty"`
	Streams ivm.Streams `json:"streams,omitempty"`
	// Progress maps the name of a circuit's file to the event times from which its state can be rebuilt without the file (Circuit.Progress).
	Progress map[string][]byte `json:"progress,omitempty"`

	// isLegacy says that a release up to 0.20261228 has written the checkpoint. Those releases remove the file of a view that stops, so a
	// missing file is no damage.
	isLegacy bool
}

// isLegacyRemoval reports whether err only says that a circuit's file is missing from the checkpoint of an earlier release, which removes such
// files on purpose.
func (m *manifest) isLegacyRemoval(err error) bool {
	return m.isLegacy && errors.Is(err, os.ErrNotExist)
}

func (m *manifest) position() log.Position { return log.Position{Epoch: m.Epoch, Sequence: m.Sequence} }

// folder returns the name of the checkpoint's folder.
func (m *manifest) folder() string { return fmt.Sprintf("%d-%d", m.Epoch, m.Sequence) }

// folderPattern matches the results of folder.
const folderPattern = "[0-9]*-[0-9]*"

// write writes and syncs the manifest in the temporary folder dir, which completes the checkpoint there. The file has one line of JSON, and a
// second line with its checksum.
func (m *manifest) write(fs vfs.FS, dir string) error {
	text, err := json.Marshal(m)
	if err != nil {
		return err
	}
	_, err = writeSummed(fs, fs.PathJoin(dir, manifestName), func(w io.Writer) error {
		_, err := fmt.Fprintf(w, "%s\n%s", text, sumLine(text))
		return err
	})
	if err != nil {
		return err
	}
	return vfs.SyncDir(fs, dir)
}

// sumLine returns the checksum line that follows a manifest's line of JSON.
func sumLine(text []byte) string { return fmt.Sprintf("%016x\n", xxh3.Hash(text)) }

// readManifest returns the manifest in a folder, or nil if the folder is not a complete checkpoint. It reports damage as a Corrupt error.
func readManifest(fs vfs.FS, dir string) (*manifest, error) {
	path := fs.PathJoin(dir, manifestName)
	f, err := fs.Open(path)
	if errors.Is(err, os.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	all, err := io.ReadAll(f)
	if err = errors.Join(err, f.Close()); err != nil {
		return nil, err
	}
	text, sum, _ := bytes.Cut(all, []byte("\n"))
	m := &manifest{isLegacy: len(sum) == 0} // Releases up to 0.20261228 wrote no checksum line.
	if !m.isLegacy && string(sum) != sumLine(text) {
		return nil, errs.New(errs.Corrupt, "checkpoint %s: its checksum does not match", path)
	}
	if err := json.Unmarshal(text, m); err != nil {
		return nil, errs.New(errs.Corrupt, "checkpoint %s: %w", path, err)
	}
	if m.Version != manifestVersion || m.folder() != fs.PathBase(dir) {
		return nil, errs.New(errs.Corrupt, "checkpoint %s: it has version %d and position %v", path, m.Version, m.position())
	}
	return m, nil
}
