package columnar

import "github.com/miracledb/miracledb/internal/errs"

// noteDamage returns err. If err is a Corrupt error, noteDamage first marks the segment as damaged, so that it is never again read or merged
// into another segment.
func (s *Store) noteDamage(g *segment, err error) error {
	if errs.Is(err, errs.Corrupt) {
		g.damage.CompareAndSwap(nil, &err)
		s.damage.CompareAndSwap(nil, &err)
	}
	return err
}

// tolerates reports whether the store keeps working after an error. It does so only for damage, and only with Options.TolerateDamage.
func (s *Store) tolerates(err error) bool { return s.opts.TolerateDamage && errs.Is(err, errs.Corrupt) }

// Damage returns the error of the first damaged segment that was found, or nil.
func (s *Store) Damage() error {
	if err := s.damage.Load(); err != nil {
		return *err
	}
	return nil
}

// Damage returns the error of a segment of the relation that is known to be damaged, or the error that kept the relation's changes from being
// applied, or nil. A caller that reads the segment files directly must check it first.
func (r *Relation) Damage() error {
	for _, g := range r.Segments {
		if err := g.segment.damage.Load(); err != nil {
			return *err
		}
	}
	return r.failure
}
