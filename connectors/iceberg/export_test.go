package iceberg

import (
	"time"

	"github.com/miracledb/miracledb/internal/vfs"
)

// AnswerWithin lowers the timeout of new connections until the returned function is called.
func AnswerWithin(d time.Duration) (restore func()) {
	old := answerTimeout
	answerTimeout = d
	return func() { answerTimeout = old }
}

// KeepSnapshots lowers the bound on snapshots until the returned function is called.
func KeepSnapshots(n int) (restore func()) {
	old := keepSnapshots
	keepSnapshots = n
	return func() { keepSnapshots = old }
}

// RenameThrough replaces the file system that renames a local catalog's files until the returned function is called.
func RenameThrough(fs vfs.FS) (restore func()) {
	old := folderFS
	folderFS = fs
	return func() { folderFS = old }
}
