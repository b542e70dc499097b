package backup

import (
	"context"
	"errors"
	"slices"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
)

// This file connects backups with an archive, which is a base backup followed by a chain of segments with later appends. To fold is to
// create a new base that takes over the appends of those segments, after which a prune can eventually remove the segments.

// role is what a backup is to an archive.
type role int

const (
	_ role = iota // an ordinary backup
	// beginning is an ordinary backup at whose end a chain of segments begins.
	beginning
	// folding is a backup that takes over the appends of the segments since the previous base, but not the earlier history. A prune that
	// removes the backup therefore frees those appends.
	folding
)

// errBegun says that another server has begun the archive meanwhile.
var errBegun = errors.New("the archive has been begun")

// errUnfoldable is inside the error about a block that the next backup would take over.
var errUnfoldable = errors.New("the archive begins again with a full backup")

func timelineOf(l log.Log) string {
	if forks := l.History().Forks; len(forks) > 0 {
		return forks[len(forks)-1].Timeline
	}
	return ""
}

// beginChain numbers the chain that begins with m above every segment that there is.
func (o *CreateOptions) beginChain(m *Manifest, r *inventory) error {
	m.Archive = &Link{SHA256: hexSum([]byte(m.ID))}
	if c := r.chains[timelineOf(o.Log)]; c != nil {
		m.Archive.Number = c.highest
		if c.damage == nil && !o.Full {
			return errBegun
		}
	}
	return nil
}

// checkChain refuses a chain that this log does not continue.
func (o *CreateOptions) checkChain(ctx context.Context, c *chain) error {
	var entries []log.Entry
	var err error
	if o.Log.End().Sequence >= c.To.Sequence {
		if entries, err = o.Log.ReadFrom(ctx, c.Prior.Position, 1); err != nil && !errors.Is(err, log.ErrHistoryRemoved) {
			return err
		}
	}
	// The commit index keeps no exact time of an append whose records have all gone.
	if len(entries) > 0 && entries[0].Position == c.To.Position && (entries[0].Time.Equal(c.ToTime) || entries[0].Thinned && len(entries[0].Batches) == 0) {
		return nil
	}
	return errs.New(errs.Conflict, "the archive in %s has append %v of %s, which this server does not have: another server writes it, or this data directory is an older copy",
		o.Store.URL(), c.To, instant(c.ToTime)).WithHint("Give this server a repository of its own. Make copies with `miracledb restore` or `miracledb branch`.")
}

// fold makes m continue the chain of the log's timeline. Errors: Corrupt (the chain must be begun again), Conflict.
func (o *CreateOptions) fold(ctx context.Context, m *Manifest, x *Index, r *inventory) (*origin, error) {
	c := r.chains[timelineOf(o.Log)]
	if c == nil {
		return nil, errs.New(errs.Corrupt, "the archive in %s has been removed", o.Store.URL())
	}
	if c.damage != nil {
		return nil, c.damage
	}
	if err := o.checkChain(ctx, c); err != nil {
		return nil, err
	}
	prev, err := c.manifest(ctx, o.Store)
	if err != nil {
		return nil, err
	}
	// One block of the base stays, so that a backup has blocks although the log was idle.
	first := len(prev.Blocks) - len(c.blocks) - 1
	for first > 0 && prev.Blocks[first-1].Last == prev.Blocks[first].First {
		first--
	}
	prev.Blocks = prev.Blocks[max(first, 0):]
	var joined []Block
	from, err := o.inherit(ctx, m, prev)
	if err == nil {
		joined, err = o.join(ctx, m, c.blocks, from)
	}
	if errs.Is(err, errs.Corrupt) {
		return nil, errs.New(errs.Corrupt, "%w: %w", errUnfoldable, err)
	}
	if err != nil {
		return nil, err
	}
	m.Blocks = append(m.Blocks[:len(m.Blocks)-len(c.blocks)], joined...)
	m.beginAt(m.Blocks)
	m.Points = slices.DeleteFunc(m.Points, func(p Point) bool { return p.At.Less(m.From.Position) })
	from.topics = mergeDropped(from.topics, r.findEarliest())
	m.Archive, x.Archive = &c.Link, &LinkState{from.topics, c.History}
	return from, nil
}

// findEarliest returns the first append that any backup has; zero: that is not known. A restore to there may use the newest backup's topics.
func (r *inventory) findEarliest() log.Position {
	if len(r.damaged) > 0 || len(r.backups) == 0 {
		return log.Position{}
	}
	return slices.MinFunc(r.backups, func(a, b *Manifest) int { return a.From.Compare(b.From.Position) }).From.Position
}

// join packs each run of small blocks into full ones, so that a restore makes few requests.
func (o *CreateOptions) join(ctx context.Context, m *Manifest, blocks []Block, from *origin) ([]Block, error) {
	up := o.newUploads(ctx, from)
	defer up.stop()
	small := func(i int) bool {
		piece := i > 0 && blocks[i-1].Last == blocks[i].First || i+1 < len(blocks) && blocks[i].Last == blocks[i+1].First
		return blocks[i].Raw < int64(o.blockSize/4) && !piece
	}
	for i := 0; i < len(blocks); {
		end := i
		for end < len(blocks) && small(end) {
			end++
		}
		if end-i < 2 {
			up.reuse(blocks[i])
			i++
			continue
		}
		b := builder{size: o.blockSize, full: up.add}
		for e, err := range entries(up.ctx, o.Store, blocks[i:end], func(*Block) {}) {
			if err == nil {
				err = b.add(&e)
			}
			if err != nil {
				return nil, up.failure(err)
			}
		}
		if err := b.flush(); err != nil {
			return nil, up.failure(err)
		}
		i = end
	}
	return up.wait(m)
}
