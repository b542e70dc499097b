package columnar

import "github.com/miracledb/miracledb/internal/errs"

// noteDamage remembers a Corrupt error of a segment, and returns it. The segment is not read or merged into another segment again.
func (s *Store) noteDamage(g *segment, err error) error {
	if errs.Is(err, errs.Corrupt) {
		g.damage.CompareAndSwap(nil, &err)
		s.damage.CompareAndSwap(nil, &err)
	}
	return err
}

// tolerates reports whether the store continues after an error: see Options.TolerateDamage.
func (s *Store) tolerates(err error) bool { return s.opts.TolerateDamage && errs.Is(err, errs.Corrupt) }

// Damage returns the error of the first damaged segment that was found, or nil.
func (s *Store) Damage() error {
	if err := s.damage.Load(); err != nil {
		return *err
	}
	return nil
}

// Damage returns the error of a segment of the relation that is known to be damaged, or nil. A caller that reads the files directly checks
// it first.
func (r *Relation) Damage() error {
	for _, g := range r.Segments {
		if err := g.segment.damage.Load(); err != nil {
			return *err
		}
	}
	return r.failure
}
