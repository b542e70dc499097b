//go:build !linux

package appender

import (
	"errors"

	"github.com/miracledb/miracledb/internal/vfs"
)

// Other systems write everything through their cache.

func isOnDevice(vfs.File) bool { return false }

func setDirect(vfs.File) error { return errors.ErrUnsupported }

func dropPages(vfs.File, int64, int64) {}
