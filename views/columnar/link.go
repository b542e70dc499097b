package columnar

import "github.com/miracledb/miracledb/internal/vfs"

// Link creates a copy of the store's durable state in the new directory dir, by linking the manifest and the files that it names. It also
// calls meanwhile, during which that state does not change, so that the caller can copy other stores as of the same moment.
func (s *Store) Link(dir string, meanwhile func() error) error {
	if err := s.Damage(); err != nil {
		return err
	}
	s.flushing.Lock() // No flush may remove a file of the manifest while the links are made.
	defer s.flushing.Unlock()
	if err := meanwhile(); err != nil {
		return err
	}
	m, err := readManifest(s.fs, s.opts.Dir)
	if err != nil {
		return err
	}
	var paths []string
	for _, r := range m.Relations {
		for _, stored := range r.Segments {
			g := s.newSegment(r.ID, stored.Number, nil, stored.Rows)
			paths = append(paths, g.path)
			if r.Keyed {
				paths = append(paths, g.keyPath)
			} else if stored.Appends != nil {
				paths = append(paths, g.appendsPath)
			}
		}
		if r.Deleted != nil {
			paths = append(paths, s.deletedPath(r.ID, r.Deleted.Number))
		}
	}
	if err := vfs.LinkInto(s.fs, s.fs.PathJoin(dir, s.fs.PathBase(s.dir)), paths...); err != nil {
		return err
	}
	return vfs.LinkInto(s.fs, dir, s.fs.PathJoin(s.opts.Dir, manifestName))
}
