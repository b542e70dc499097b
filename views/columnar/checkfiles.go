package columnar

import (
	"context"

	"github.com/miracledb/miracledb/internal/vfs"
)

// CheckFiles verifies the files in dir, which holds a closed store or a copy that Store.Link has made. It checks the manifest, and the
// checksum of each listed file for which wanted returns true. Errors: Corrupt with the path.
func CheckFiles(ctx context.Context, fs vfs.FS, dir string, wanted func(path string) bool) error {
	s := &Store{fs: fs, dir: fs.PathJoin(dir, "segments")}
	m, err := readManifest(s.fs, dir)
	// A directory without a manifest gives neither a manifest nor an error, and has nothing to check.
	if m == nil {
		return err
	}
	sums := map[string]fileSum{}
	for _, r := range m.Relations {
		for _, stored := range r.Segments {
			g := s.newSegment(r.ID, stored.Number, nil, stored.Rows)
			sums[g.path] = stored.Data
			if stored.Keys != nil {
				sums[g.keyPath] = *stored.Keys
			}
			if stored.Appends != nil {
				sums[g.appendsPath] = stored.Appends.fileSum
			}
		}
		if r.Deleted != nil {
			sums[s.deletedPath(r.ID, r.Deleted.Number)] = r.Deleted.fileSum
		}
	}
	for path, sum := range sums {
		if ctx.Err() == nil && wanted(path) {
			if err := sum.verify(s.fs, path); err != nil {
				return err
			}
		}
	}
	return ctx.Err()
}
