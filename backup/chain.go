package backup

import (
	"context"
	"maps"
	"slices"
	"sort"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
)

// An archive is a base backup followed by a chain of numbered segments, each of which describes further appends (segment.go). The base's
// Link says after which segment the chain continues. Readers see the archive as one more backup, which is the base with the segments'
// appends added.

// chain is the archive of one timeline, from its newest backup with a Link on.
type chain struct {
	base  *Manifest // nil: there are segments without one
	index *Index    // of base
	Link
	LinkState
	// blocks and points are those of the segments after base.
	blocks []Block
	points []Point
	// highest is the highest number in use. damage says why the chain ends before it.
	highest uint64
	damage  error
}

// inventory is a repository as its manifests and segments describe it.
type inventory struct {
	// backups have a manifest; all also has the archives. Both are ordered newest first.
	backups, all []*Manifest
	damaged      []damagedManifest
	// broken are the damaged chains.
	broken []damagedManifest
	// bypassed is the damage that addDetours has found a way around.
	bypassed []error
	chains   map[string]*chain // by timeline
	register *register
}

// readRepository reads the manifests and the archives.
func readRepository(ctx context.Context, s Store) (r *inventory, err error) {
	r = &inventory{chains: map[string]*chain{}}
	// The segments are listed first: none is written before its backup, or deleted before two newer backups.
	objects, err := s.List(ctx, archiveFolder)
	if err != nil {
		return nil, err
	}
	if r.backups, r.damaged, err = readManifests(ctx, s); err != nil {
		return nil, err
	}
	if r.register, err = readRegister(ctx, s); err != nil {
		return nil, err
	}
	for _, m := range slices.Backward(r.backups) {
		if c := r.chains[m.Timeline]; m.Archive != nil && (c == nil || c.Number <= m.Archive.Number) {
			r.chains[m.Timeline] = &chain{base: m, Link: *m.Archive, highest: m.Archive.Number}
		}
	}
	for _, o := range objects {
		if timeline, number, ok := parseArchived(o.Name); ok && o.Name == segmentObject(timeline, number) {
			if r.chains[timeline] == nil {
				r.chains[timeline] = &chain{damage: errs.New(errs.Corrupt, "the backup that %s continues is missing", o.Name)}
			}
			r.chains[timeline].highest = max(r.chains[timeline].highest, number)
		}
	}
	r.all = slices.Clone(r.backups)
	for _, timeline := range slices.Sorted(maps.Keys(r.chains)) {
		if err := r.addChain(ctx, s, r.chains[timeline]); err != nil {
			return nil, err
		}
	}
	slices.SortStableFunc(r.all, func(a, b *Manifest) int { return b.Created.Compare(a.Created) })
	r.noteStandings()
	return r, nil
}

func (r *inventory) addChain(ctx context.Context, s Store, c *chain) error {
	if c.base == nil {
		r.broken = append(r.broken, damagedManifest{"archive", c.damage}) // it sorts after every id
		return nil
	}
	m, err := c.readAsBackup(ctx, s)
	if m != nil {
		m.placeAmong(r.backups)
		r.all = append(r.all, m)
	}
	if errs.Is(err, errs.Corrupt) {
		c.damage, err = errs.New(errs.Corrupt, "the archive after backup %s: %w", c.base.ID, err), nil
		r.broken = append(r.broken, damagedManifest{c.base.ID + "+damage", c.damage}) // it sorts after the archive's id
	}
	return err
}

// readAsBackup reads the segments and returns them as a backup; nil: there is none after the base. After damage it returns both the part
// before it and the error.
func (c *chain) readAsBackup(ctx context.Context, s Store) (*Manifest, error) {
	err := c.read(ctx, s)
	if c.Number == c.base.Archive.Number || err != nil && !errs.Is(err, errs.Corrupt) {
		return nil, err
	}
	m, invalid := c.manifest(ctx, s)
	if invalid != nil {
		return nil, invalid
	}
	return m, err
}

// placeAmong dates an archive before the backups of its timeline that reach further, and after the others.
func (m *Manifest) placeAmong(newestFirst []*Manifest) {
	for _, b := range slices.Backward(newestFirst) {
		if b.Timeline != m.Timeline {
			continue
		}
		if b.To.Sequence > m.To.Sequence {
			m.Created = b.Created.Add(-time.Nanosecond)
			return
		}
		if !m.Created.After(b.Created) {
			m.Created = b.Created.Add(time.Nanosecond)
		}
	}
}

// read adds the segments after the base, as far as they are whole.
func (c *chain) read(ctx context.Context, s Store) (err error) {
	if c.index, err = c.base.index(ctx, s); err != nil {
		return err
	}
	if c.index.Archive == nil {
		return errs.New(errs.Corrupt, "its index lacks the state of the archive")
	}
	c.LinkState = *c.index.Archive
	c.Topics = slices.Clone(c.Topics)
	for c.Number < c.highest {
		next := make([][]byte, min(c.highest-c.Number, 16*requestsAtOnce))
		failed := make([]error, len(next))
		if err := inParallel(ctx, len(next), func(ctx context.Context, i int) (err error) {
			next[i], err = getWhole(ctx, s, segmentObject(c.base.Timeline, c.Number+1+uint64(i)), maxManifest)
			if errs.Is(err, errs.Corrupt) {
				failed[i], err = err, nil
			}
			return err
		}); err != nil {
			return err
		}
		for i, data := range next {
			if failed[i] != nil {
				return failed[i]
			}
			if err := c.add(data); err != nil {
				return err
			}
		}
	}
	return nil
}

// add continues the chain with a stored segment. Errors: Corrupt, Unsupported.
func (c *chain) add(data []byte) error {
	s, err := decodeSegment(data)
	if err == nil {
		err = s.follows(&c.Link)
	}
	if err == nil {
		err = s.apply(&c.LinkState)
	}
	if err != nil {
		return errs.New(errs.KindOf(err), "%s: %w", segmentObject(c.base.Timeline, c.Number+1), err)
	}
	c.Link, c.SHA256 = s.Link, hexSum(data)
	c.blocks, c.points = append(c.blocks, s.Blocks...), append(c.points, s.Points...)
	return nil
}

// manifest returns the archive as a backup. It has no snapshot of its own: a restore finds that of the base.
func (c *chain) manifest(ctx context.Context, s Store) (*Manifest, error) {
	blocks, err := c.baseBlocks(ctx, s)
	if err != nil {
		return nil, err
	}
	m := &Manifest{Summary: c.base.Summary, Topics: c.Topics, Blocks: slices.Concat(blocks, c.blocks), Forks: c.History.Forks, format: archiveFormat, chain: c}
	m.ID, m.Continuous, m.Previous, m.Created = c.base.ID+"+archive", true, c.base.ID, c.Covered
	m.Prior, m.To, m.ToTime, m.Covered = c.Prior, c.To, c.ToTime, c.Covered
	m.Points = slices.DeleteFunc(slices.Clone(c.base.Points), func(p Point) bool { return c.base.Archive.To.Less(p.At.Position) })
	m.Points = append(m.Points, c.points...)
	m.NewBlocks, m.NewBytes = len(c.blocks), 0
	for i := range c.blocks {
		m.NewBytes += c.blocks[i].Size
	}
	m.beginAt(m.Blocks)
	return m, m.validate()
}

// baseBlocks are the blocks of the base up to its Link. The base may reach further, with appends that the segments have too.
func (c *chain) baseBlocks(ctx context.Context, s Store) ([]Block, error) {
	blocks, err := newBlockLists(s).all(ctx, c.base)
	return blocks[:sort.Search(len(blocks), func(i int) bool { return c.base.Archive.To.Less(blocks[i].Last.Position) })], err
}

// beginAt makes the summary describe blocks that end at m.To.
func (m *Manifest) beginAt(blocks []Block) {
	m.Raw, m.Stored = 0, 0
	if len(blocks) > 0 {
		m.From, m.FromTime, m.Appends = blocks[0].First, blocks[0].FirstTime, m.To.Sequence-blocks[0].First.Sequence+1
	}
	m.count(blocks)
}

// trimmed reports whether the backup lacks the beginning of the log.
func (m *Manifest) trimmed() bool { return m.From.Sequence > 1 }

// folded reports whether the backup is a snapshot of an archive that has only the appends since the snapshot Previous.
func (m *Manifest) folded() bool { return m.Archive != nil && m.trimmed() && m.Previous != "" }

// previous returns the backup that m continues. If the manifest of that snapshot is lost, it returns the archive's snapshot before it,
// whose appends may still reach those of m. nil: there is none, or it was pruned.
func previous(m *Manifest, newestFirst []*Manifest) *Manifest {
	i := slices.IndexFunc(newestFirst, func(b *Manifest) bool { return b.ID == m.Previous })
	if i < 0 && m.folded() {
		i = slices.IndexFunc(newestFirst, func(b *Manifest) bool { return b.Archive != nil && b.Timeline == m.Timeline && b.ID < m.Previous })
	}
	if i < 0 {
		return nil
	}
	return newestFirst[i]
}

// lostSnapshots returns an error for each manifest that is missing between two snapshots of an archive. A prune leaves no such hole.
func (r *inventory) lostSnapshots() (lost []error) {
	for _, m := range r.backups {
		damaged := slices.ContainsFunc(r.damaged, func(d damagedManifest) bool { return d.id == m.Previous })
		if b := previous(m, r.backups); b != nil && b.ID != m.Previous && !damaged {
			lost = append(lost, errs.New(errs.Corrupt, "the manifest of backup %s is missing, and with it times between backups %s and %s", m.Previous, b.ID, m.ID))
		}
	}
	return lost
}

// stitch returns the blocks of m, preceded by the blocks of earlier appends that its predecessors have. It changes m to begin at the first
// of those blocks.
func (q *planner) stitch(ctx context.Context, m *Manifest) ([]Block, error) {
	own, err := q.lists.all(ctx, m)
	if err != nil || !m.trimmed() {
		return own, err
	}
	parts, from := [][]Block{own}, m.From.Sequence
	for b, left := previous(m, q.all), len(q.all); b != nil && from > 1 && left > 0; b, left = previous(b, q.all), left-1 {
		blocks, err := q.lists.all(ctx, b)
		if err != nil && !errs.Is(err, errs.Corrupt) {
			return nil, err
		}
		n := sort.Search(len(blocks), func(i int) bool { return blocks[i].Last.Sequence >= from })
		if n == 0 || blocks[n-1].Last.Sequence+1 != from {
			continue
		}
		points := slices.DeleteFunc(slices.Clone(b.Points), func(p Point) bool { return p.At.Sequence >= from })
		parts, from, m.Points = append(parts, blocks[:n]), blocks[0].First.Sequence, append(points, m.Points...)
	}
	slices.Reverse(parts)
	m.Lists, m.Blocks = nil, slices.Concat(parts...)
	m.beginAt(m.Blocks)
	return m.Blocks, nil
}
