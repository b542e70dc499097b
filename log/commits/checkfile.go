package commits

import (
	"bufio"
	"errors"
	"io"
	"io/fs"
	"strings"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
)

// CheckFile verifies the checksums of the slots in the first size bytes of a file that Index.Files has named, and of their overflow.
// Errors: Corrupt.
func CheckFile(in vfs.FS, path string, size int64) error {
	f, err := in.Open(path)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	// The overflow file of N.commits is N.more. It lists the batches of each append after the first, and may not exist.
	overflow, err := vfs.ReadFile(in, strings.TrimSuffix(path, "commits")+"more")
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	slots, slot := bufio.NewReaderSize(io.NewSectionReader(f, fileHeaderSize, size-fileHeaderSize), 1<<20), make([]byte, SlotSize)
	for at := int64(fileHeaderSize); at < size; at += SlotSize {
		var refs, more uint32
		if _, err = io.ReadFull(slots, slot); err == nil {
			_, refs, more, err = decodeSlot(slot)
		}
		if err == nil && refs > 1 {
			end := min(int(more)+overflowSize(int(refs)), len(overflow))
			_, err = decodeOverflow(overflow[min(int(more), end):end], nil)
		}
		if err != nil {
			return errs.New(errs.Corrupt, "%s is damaged at byte %d: %w", path, at, err)
		}
	}
	return nil
}
