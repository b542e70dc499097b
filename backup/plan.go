package backup

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sort"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
)

// plan is a target found in a backup, and the way there.
type plan struct {
	manifest *Manifest
	blocks   []Block // of all its appends
	// at and time are the last append's. moment tells which changes beside the appends have happened.
	at     log.Position
	time   time.Time
	moment log.Stamp

	// base is the backup whose snapshot is installed, files are its files; nil: the log is replayed from its beginning.
	base       *Manifest
	files      []File
	image      *Image // set instead of files for a branch
	covered    *Covered
	history    log.History // at the moment
	incomplete bool
	warnings   []string
}

func (p *plan) appends() uint64 {
	if p.at.IsZero() {
		return 0
	}
	return p.at.Sequence - p.manifest.From.Sequence + 1
}

func (p *plan) hasLog() bool { return p.base != nil && p.base.Snapshot.Log }

// installed is the sequence up to which the snapshot has the log.
func (p *plan) installed() uint64 {
	if !p.hasLog() {
		return 0
	}
	return p.base.Snapshot.At.Sequence
}

// replay returns the blocks with the appends after the installed ones, up to the target.
func (p *plan) replay() []Block {
	if p.installed() == p.at.Sequence {
		return nil
	}
	from := sort.Search(len(p.blocks), func(i int) bool { return p.blocks[i].Last.Sequence > p.installed() })
	for from > 0 && p.blocks[from-1].Last == p.blocks[from].First { // it begins with the rest of an append
		from--
	}
	return p.blocks[from:sort.Search(len(p.blocks), func(i int) bool { return p.blocks[i].First.Sequence > p.at.Sequence })]
}

func (p *plan) fileBlocks() []Block {
	blocks := (&Index{Files: p.files}).blocks()
	if p.base != nil {
		blocks = append(blocks, p.base.Snapshot.Blocks...)
	}
	return blocks
}

// latest is the moment of a backup's newest position, with every change that it has recorded there.
func (m *Manifest) latest() log.Stamp {
	return log.Stamp{After: m.To.Sequence, Time: time.Unix(1<<40, 0)}
}

// planner looks for a target among the backups of a repository.
type planner struct {
	*RestoreOptions
	lists *blockLists
	all   []*Manifest // newest first
	// offsets remembers where a search by offsets ended, for the other backups of the same blocks.
	offsets map[string]*plan
}

// plan finds the newest backup that has the target whole, or asks only the named one. Errors: NotFound (none has), Conflict (timelines
// compete), Corrupt (a manifest that it needs is damaged).
func (o *RestoreOptions) plan(ctx context.Context) (*plan, error) {
	r, err := readRepository(ctx, o.Store)
	if err != nil {
		return nil, err
	}
	whole, damaged := r.all, slices.Concat(r.damaged, r.broken)
	candidates := whole
	if o.Backup != "" {
		candidates = slices.DeleteFunc(slices.Clone(whole), func(m *Manifest) bool { return m.ID != o.Backup })
		damaged = slices.DeleteFunc(damaged, func(d damagedManifest) bool { return d.id != o.Backup })
	}
	switch {
	case len(candidates) > 0:
	case len(damaged) > 0:
		return nil, damageOf(damaged)
	case o.Backup != "":
		return nil, errs.New(errs.NotFound, "there is no backup %s in %s", o.Backup, o.Store.URL())
	default:
		return nil, errs.New(errs.NotFound, "there are no backups in %s", o.Store.URL()).WithHint("Check the address of the repository.")
	}
	q := &planner{RestoreOptions: o, lists: newBlockLists(o.Store), all: whole, offsets: map[string]*plan{}}
	p, err := q.choose(ctx, candidates)
	if errs.Is(err, errs.NotFound) && len(damaged) > 0 {
		return nil, damageOf(damaged)
	}
	if err != nil {
		return nil, err
	}
	short := newerDamage(damaged, p.manifest.ID)
	if short != nil && !o.AllowIncomplete {
		return p, short
	}
	if c := p.manifest.chain; c != nil && c.damage != nil {
		short = c.damage
	}
	if short != nil && o.Target.Latest {
		p.incomplete, p.warnings = true, append(p.warnings, "later commits may be lost: "+short.Error())
	}
	return p, nil
}

// newerDamage refuses a backup when one that was made after it cannot be read: that one may reach further.
func newerDamage(damaged []damagedManifest, id string) error {
	damaged = slices.DeleteFunc(slices.Clone(damaged), func(d damagedManifest) bool { return d.id < id })
	if err := damageOf(damaged); err != nil {
		return errs.New(errs.KindOf(err), "%w", err).WithHint("To restore from it anyway, name backup %s explicitly.", id)
	}
	return nil
}

// choose tries the backups of the preferred timeline, then those of the others that are no rehearsals.
func (q *planner) choose(ctx context.Context, backups []*Manifest) (*plan, error) {
	main, rivals := preferred(backups)
	order := []*Manifest{main}
	for _, own := range []bool{true, false} {
		for _, m := range backups {
			if m != main && !q.Target.Latest && own == (m.timeline() == main.timeline()) && !m.rehearses(main) {
				order = append(order, m)
			}
		}
	}
	var first *plan
	var missing, refusal error
	for _, m := range order {
		p, err := q.locate(ctx, m)
		if errs.Is(err, errs.NotFound) {
			missing = cmp.Or(missing, err)
			continue
		}
		if err == nil && first == nil {
			first, err = p, q.checkRivals(ctx, p, append(rivals, main))
		}
		if err != nil {
			return nil, err
		}
		if p.at.Epoch != first.at.Epoch || m.timelineAt(p.at.Sequence) != first.manifest.timelineAt(first.at.Sequence) {
			continue // another server's state at that time or offset
		}
		if q.Target.Point != "" && p.at != first.at {
			continue // an earlier point of that name
		}
		if err := q.route(ctx, p, false); !errs.Is(err, errs.NotFound) {
			return p, err
		} else if refusal == nil {
			refusal = err
		}
	}
	// An older format may be all that is left of a log that had lost records.
	if first != nil && (q.AllowIncomplete || q.Target.Latest && main.format < manifestFormat) {
		return first, q.route(ctx, first, true)
	}
	return nil, cmp.Or(refusal, missing)
}

// checkRivals refuses a target that means another append on a timeline that competes with the plan's.
func (q *planner) checkRivals(ctx context.Context, p *plan, rivals []*Manifest) error {
	for _, m := range rivals {
		if len(rivals) == 1 || m.timeline() == p.manifest.timeline() {
			continue
		}
		other, err := q.locate(ctx, m)
		if errs.Is(err, errs.NotFound) {
			continue
		}
		if err != nil {
			return err
		}
		if other.at != p.at || m.timelineAt(p.at.Sequence) != p.manifest.timelineAt(p.at.Sequence) {
			return ambiguous(p.manifest, m)
		}
	}
	return nil
}

// locate finds the target among the appends of a backup. Errors: NotFound.
func (q *planner) locate(ctx context.Context, m *Manifest) (p *plan, err error) {
	p = &plan{manifest: m}
	if p.blocks, err = q.stitch(ctx, m); err != nil {
		return nil, errs.New(errs.KindOf(err), "backup %s: %w", m.ID, err)
	}
	switch {
	case q.Target.Latest:
		p.at, p.time, p.moment = m.To.Position, m.ToTime, log.Stamp{After: m.To.Sequence, Time: m.Covered}
	case q.Target.Point != "":
		err = p.findPoint(q.Target.Point)
		p.moment = log.Stamp{After: p.at.Sequence, Time: p.time}
	case len(q.Target.Offsets) > 0:
		err = q.locateOffsets(ctx, p)
		p.moment = log.Stamp{After: p.at.Sequence, Time: p.time}
	default:
		if err = p.findTime(ctx, q.Store, q.Target.Time); err == nil {
			err = q.checkAlive(ctx, p)
		}
		p.moment = log.Stamp{After: p.at.Sequence, Time: q.Target.Time.UTC()}
	}
	return p, err
}

func (q *planner) locateOffsets(ctx context.Context, p *plan) error {
	limits, err := p.manifest.limits(q.Target.Offsets)
	if err != nil {
		return err
	}
	key := fmt.Sprint(p.manifest.timeline(), p.blocks[0].SHA256, limits)
	if found := q.offsets[key]; found != nil && !p.manifest.To.Less(found.at) {
		p.at, p.time = found.at, found.time
		return nil
	}
	if err := p.findOffsets(ctx, q.Store, limits, q.Progress); err != nil {
		return err
	}
	q.offsets[key] = p
	return nil
}

// checkAlive refuses a time between the moment that a restore went back to and the start of the copy. The copy did not exist then,
// and its parent may have gone on.
func (q *planner) checkAlive(ctx context.Context, p *plan) error {
	t, m := q.Target.Time, p.manifest
	var from, to time.Time
	if i := slices.IndexFunc(m.Forks, func(f log.Fork) bool { return f.At.After == p.at.Sequence }); i >= 0 {
		from, to = m.Forks[i].At.Time, cmp.Or(m.Forks[i].Resumed, m.Covered)
	} else if p.at.Epoch < m.To.Epoch { // an earlier release may have restored here
		next, _, err := p.appendAt(ctx, q.Store, p.at.Sequence+1)
		if err != nil || next.Position.Epoch == p.at.Epoch {
			return err
		}
		from, to = p.time, next.Time
	}
	if from.IsZero() || !t.After(from) {
		return nil
	}
	return errs.New(errs.NotFound, "backup %s is of a copy that was restored to %s and started at %s; no backup has the original at %s", m.ID, instant(from), instant(to), instant(t)).
		WithHint("Choose a time outside that range.")
}
