package backup

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
)

// PruneOptions say which backups stay. The newest always does, and so does the one that a restore to the newest position uses.
// The snapshots of an archive stay for as long as its server has recorded in the repository, whatever Keep and OlderThan say.
type PruneOptions struct {
	Store Store
	// Keep is how many of the newest stay; 0: no such rule.
	Keep int
	// OlderThan removes only backups older than it; 0: no such rule. With both, a backup goes when both say so.
	OlderThan time.Duration
	// Reach is the window of an archive for which the repository records none; 0: it is not known, and its snapshots stay.
	Reach time.Duration
	// ShortenArchive applies Keep and OlderThan to the snapshots of archives too.
	ShortenArchive bool
	// DryRun finds what would go and removes nothing.
	DryRun bool
	// Clock supplies the time for computing ages. The default is the system clock.
	Clock clock.Clock
	// Progress receives the number of objects deleted and their total. It may be nil.
	Progress func(done, total int64)

	latest *Manifest
}

// Pruned is what went, or would go.
type Pruned struct {
	Backups []string `json:"backups"`
	Blocks  int      `json:"blocks"`
	Bytes   int64    `json:"bytes"`
	// Pending is the size of the unused objects that stay in an object store until a prune a day later.
	Pending int64 `json:"pending,omitempty"`
	// Protected counts the snapshots that only the window of an archive has kept.
	Protected int  `json:"protected,omitempty"`
	DryRun    bool `json:"dry_run,omitempty"`
}

// Prune removes backups, and the blocks that no backup names any more: manifests first, so that one that is there can
// always be restored. With neither rule it removes unnamed blocks only.
//
// Errors: Unavailable (another writer), Corrupt (a manifest cannot be read, so it is not known what it needs; nothing
// was removed).
func Prune(ctx context.Context, o PruneOptions) (p Pruned, err error) {
	if o.Keep < 0 || o.OlderThan < 0 {
		return p, errs.New(errs.Invalid, "prune: keep %d, older than %v", o.Keep, o.OlderThan)
	}
	if o.Clock == nil {
		o.Clock = clock.System{}
	}
	p.DryRun = o.DryRun
	if !o.DryRun {
		release, lockErr := o.Store.Lock(ctx)
		if lockErr != nil {
			return p, lockErr
		}
		defer func() { err = errors.Join(err, release()) }()
	}
	r, err := readRepository(ctx, o.Store)
	if err != nil {
		return p, err
	}
	aged, unknown := o.splitDamaged(r)
	if err := damageOf(unknown); err != nil {
		return p, errs.New(errs.KindOf(err), "nothing was removed: %w", err).WithHint("Remove what cannot be read by hand, and prune again.")
	}
	doomed := o.doomed(r, &p)
	named, err := o.named(ctx, r.backups, doomed)
	if err != nil {
		return p, errs.New(errs.KindOf(err), "nothing was removed: %w", err).WithHint("Run backup verify.")
	}
	if err := o.removeEndedChains(ctx, r, doomed); err != nil {
		return p, err
	}
	for _, m := range aged {
		if err := o.remove(ctx, m.object()); err != nil {
			return p, err
		}
		p.Backups = append(p.Backups, m.ID)
	}
	for _, m := range slices.Backward(r.backups) { // the oldest first, so that what is left has no hole
		if !doomed[m] {
			continue
		}
		if err := o.remove(ctx, m.object()); err != nil {
			return p, err
		}
		p.Backups = append(p.Backups, m.ID)
	}
	slices.Reverse(p.Backups)
	unused, err := o.unused(ctx, named, spent(r, doomed))
	if err == nil {
		err = o.sweep(ctx, unused, &p)
	}
	return p, err
}

// named returns the objects that the backups which stay need.
func (o *PruneOptions) named(ctx context.Context, whole []*Manifest, doomed map[*Manifest]bool) (map[string]bool, error) {
	named, lists := map[string]bool{}, newBlockLists(o.Store)
	for _, m := range whole {
		if doomed[m] {
			continue
		}
		blocks, err := lists.all(ctx, m)
		if err != nil {
			return nil, err
		}
		x, err := m.index(ctx, o.Store)
		if err != nil {
			return nil, err
		}
		named[m.indexObject()] = true
		for j := range m.Lists {
			named[m.Lists[j].object()] = true
		}
		for _, b := range slices.Concat(blocks, m.Snapshot.blocks(), x.blocks()) {
			named[b.object()] = true
		}
	}
	return named, nil
}

// unused lists the objects that are not named.
func (o *PruneOptions) unused(ctx context.Context, named map[string]bool, spent func(name string) bool) (unused []Object, err error) {
	for _, folder := range []string{listFolder, blockFolder, archiveFolder, archiveBlockFolder} {
		objects, err := o.Store.List(ctx, folder)
		if err != nil {
			return nil, err
		}
		archived := folder == archiveFolder || folder == archiveBlockFolder
		unused = append(unused, slices.DeleteFunc(objects, func(obj Object) bool { return named[obj.Name] || archived && !spent(obj.Name) })...)
	}
	return unused, nil
}

// goes reports whether Keep and OlderThan remove m, which is the i-th newest backup, counted from 0.
func (o *PruneOptions) goes(i int, m *Manifest) bool {
	if i == 0 || m == o.latest || o.Keep == 0 && o.OlderThan == 0 {
		return false
	}
	return i >= o.Keep && o.Clock.Now().Sub(m.Created) >= o.OlderThan
}
