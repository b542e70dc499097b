package vfs

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
)

// AwaitRemoval waits until some files, which their last readers remove, no longer exist.
func AwaitRemoval(ctx context.Context, in FS, paths []string) error {
	for len(paths) > 0 {
		if _, err := in.Stat(paths[0]); errors.Is(err, fs.ErrNotExist) {
			paths = paths[1:]
		} else {
			clock.Sleep(ctx, 20*time.Millisecond)
			if err != nil || ctx.Err() != nil {
				return cmp.Or(err, ctx.Err())
			}
		}
	}
	return nil
}

// Matching returns the paths of a directory's files whose names match a pattern of filepath.Match.
func Matching(in FS, dir, pattern string) (paths []string, _ error) {
	names, err := in.List(dir)
	for _, name := range names {
		if ok, _ := filepath.Match(pattern, name); ok {
			paths = append(paths, in.PathJoin(dir, name))
		}
	}
	return paths, err
}
