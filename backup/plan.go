package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
)

// This file plans a restore: it finds the target among the backups, and chooses a route, which is a snapshot with the blocks of appends to
// replay after it. Each restore begins a timeline, and a repository may have several (timeline.go). main is the newest backup of the
// preferred timeline. A rehearsal is a restored copy that was only a test.

// plan is a restore target, located in a backup, with the snapshot and the blocks that lead to it.
type plan struct {
	manifest *Manifest
	blocks   []Block // of all its appends
	// at and time are the last append's. moment tells which changes beside the appends have happened.
	at     log.Position
	time   time.Time
	moment log.Stamp
	// leftOut describes the records at or before a target by offsets that are not restored, because their append goes beyond it.
	leftOut []string

	// base is the backup whose snapshot is installed, files are its files; nil: the log is replayed from its beginning.
	base       *Manifest
	files      []File
	kept       map[string]bool // the files that an earlier attempt has installed
	image      *Image          // set instead of files for a branch
	covered    *Covered
	history    log.History // at the moment
	incomplete bool
	// detoured is the damage for which a newer snapshot than base was passed over.
	detoured error
	warnings []string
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
	// damaged says that any damage is known, in damage or in a manifest or segment.
	damaged        bool
	wholeSnapshots map[*Manifest]bool
	// lostSuccessor is set when the live timeline has no whole backup.
	lostSuccessor error
}

// plan finds the newest backup that has the target whole, or asks only the named one. It avoids the blocks in o.damage, and adds the
// damage that it meets. Errors: NotFound (none has), Conflict (timelines compete), Corrupt (every route has damage).
func (o *RestoreOptions) plan(ctx context.Context) (*plan, error) {
	for {
		known := len(o.damage)
		p, err := o.planOnce(ctx)
		if err == nil || len(o.damage) == known { // otherwise a detour may help, and the range in a refusal has changed
			return p, err
		}
	}
}

func (o *RestoreOptions) planOnce(ctx context.Context) (*plan, error) {
	r, err := readRepository(ctx, o.Store)
	if err != nil {
		return nil, err
	}
	q := &planner{RestoreOptions: o, lists: newBlockLists(o.Store), offsets: map[string]*plan{}, wholeSnapshots: map[*Manifest]bool{}}
	if q.damaged = len(o.damage)+len(r.damaged)+len(r.broken) > 0; q.damaged {
		if err := r.addDetours(ctx, o.Store); err != nil {
			return nil, err
		}
	}
	q.all = r.all
	candidates, damaged, err := o.candidates(r)
	if err != nil {
		return nil, err
	}
	main, _ := preferred(candidates)
	if main.dismissed() && o.Backup == "" && o.Timeline == "" {
		q.lostSuccessor = r.lossOfLive()
	}
	p, err := q.choose(ctx, candidates)
	if err == nil {
		err = q.checkReach(p, r.withoutDismissed(damaged, main))
	} else if errs.Is(err, errs.NotFound) && len(damaged) > 0 {
		if err = damageOf(damaged); o.AllowIncomplete && o.Backup == "" && errs.Is(err, errs.Corrupt) { // the target may lie behind the damage
			if earlier, failure := q.salvage(ctx, main, o.Target.Time); earlier != nil && failure == nil {
				p, err = earlier, nil
			}
		}
	}
	if errs.Is(err, errs.Corrupt) {
		return nil, q.refuseDamaged(ctx, main, err)
	}
	if err != nil {
		return nil, err
	}
	for _, err := range r.bypassed {
		o.damage.note(err)
	}
	for _, text := range o.damage.texts() {
		p.warnings = append(p.warnings, "the restore avoided damage: "+text)
	}
	if q.lostSuccessor != nil && p.incomplete {
		p.warnings = append(p.warnings, q.lostSuccessor.Error())
	}
	if at := p.at.Sequence; o.Target.Time.IsZero() && p.manifest.timelineAt(at) != main.timelineAt(at) {
		p.warnings = append(p.warnings, fmt.Sprintf("the target is on timeline %s, and not in the history of timeline %s, which a restore to the newest position follows",
			TimelineName(p.manifest.timelineAt(at)), TimelineName(main.Timeline)))
	}
	return p, nil
}

// candidates returns the backups that the options allow, and the damaged ones that they would allow.
func (o *RestoreOptions) candidates(r *inventory) (whole []*Manifest, damaged []damagedManifest, err error) {
	whole, damaged = slices.Clone(r.all), slices.Concat(r.damaged, r.broken)
	if o.Backup != "" {
		whole = slices.DeleteFunc(whole, func(m *Manifest) bool { return m.ID != o.Backup })
		damaged = slices.DeleteFunc(damaged, func(d damagedManifest) bool { return d.id != o.Backup })
	}
	if i := slices.IndexFunc(whole, func(m *Manifest) bool { return TimelineName(m.Timeline) == o.Timeline }); i >= 0 {
		own := whole[i]
		whole = slices.DeleteFunc(whole, func(m *Manifest) bool {
			return m.Timeline != own.Timeline && (!own.descends(m) || m.Covered.After(own.began()) && m.claim == nil)
		})
		for _, m := range whole {
			if m.Timeline == own.Timeline {
				m.State = Live
			} else if m.claim != nil {
				m.State = Retired
			}
		}
	}
	switch {
	case len(whole) == 0 && len(damaged) > 0:
		return nil, nil, errs.New(errs.KindOf(damaged[0].err), "%w. The repository can restore no time from it", damageOf(damaged))
	case len(whole) == 0 && o.Backup != "":
		return nil, nil, errs.New(errs.NotFound, "there is no backup %s in %s", o.Backup, o.Store.URL())
	case len(whole) == 0:
		return nil, nil, errs.New(errs.NotFound, "there are no backups in %s", o.Store.URL()).WithHint("Check the address of the repository.")
	case r.register.damage != nil && o.Timeline == "" && slices.ContainsFunc(whole, func(m *Manifest) bool { return m.Timeline != whole[0].Timeline }):
		return nil, nil, errs.New(errs.Corrupt, "the live timeline is not known: %w", r.register.damage).WithHint("Choose one with --backup ID.")
	}
	return whole, damaged, nil
}

// checkReach refuses the newest position when a manifest or segment that cannot be read may reach further. Any other target has been
// found, so such damage only causes a warning.
func (q *planner) checkReach(p *plan, damaged []damagedManifest) error {
	m := p.manifest
	var short []damagedManifest
	for _, d := range damaged {
		created, err := time.Parse(idTime, d.id[:min(len(d.id), len(idTime))])
		outlived := err == nil && !strings.Contains(d.id, "+") && m.chain != nil && !m.Covered.Before(created) // the archive went on after that backup
		switch {
		case d.id < m.ID:
		case errs.Is(d.err, errs.Corrupt) && (outlived || !q.Target.Latest):
			q.damage.note(d.err)
		default:
			short = append(short, d)
		}
	}
	err := damageOf(short)
	if err != nil && !q.AllowIncomplete {
		return errs.New(errs.KindOf(err), "%w; backup %s, which --backup can name, may end earlier", err, m.ID)
	}
	if m.chain != nil && m.chain.damage != nil {
		err = m.chain.damage
	}
	if err != nil && q.Target.Latest {
		p.incomplete, p.warnings = true, append(p.warnings, "later commits may be lost: "+err.Error())
	}
	return nil
}

// order returns the backups that may have the target: those of the preferred timeline, then those of the others that are no rehearsals.
func (q *planner) order(main *Manifest, backups []*Manifest) []*Manifest {
	order := []*Manifest{main}
	for _, own := range []bool{true, false} {
		for _, m := range backups {
			if m != main && own == (m.timeline() == main.timeline()) && !m.rehearses(main) && (!q.Target.Latest || own && m.To == main.To && q.damaged) {
				order = append(order, m)
			}
		}
	}
	return order
}

// choose returns the first route to the target that has neither a gap nor known damage.
func (q *planner) choose(ctx context.Context, backups []*Manifest) (*plan, error) {
	main, rivals := preferred(backups)
	var first *plan
	var missing, refusal, damage, succeeded error
	for _, m := range q.order(main, backups) {
		// A search that damage has stopped may have passed the target. Another timeline, or an earlier point, must not stand in for it.
		if damage != nil && first == nil && (m.timeline() != main.timeline() || q.Target.Point != "" && m.To != main.To) {
			continue
		}
		p, err := q.locate(ctx, m)
		if err == nil && !m.answers(main, p.moment.Time) {
			continue
		}
		// Only a time says on which side of the takeover a target lies: the lost timeline may have the same offsets and points.
		if err == nil && q.lostSuccessor != nil && (q.Target.Time.IsZero() || q.Target.Time.After(m.takeover())) {
			succeeded = q.lostSuccessor
			continue
		}
		if err == nil && first == nil {
			first, err = p, q.checkRivals(ctx, p, append(rivals, main))
			if err != nil {
				return nil, err
			}
		}
		if errs.Is(err, errs.NotFound) {
			missing = cmp.Or(missing, err)
			continue
		}
		if err == nil && !q.sameTarget(p, first) {
			continue
		}
		if err == nil {
			err = q.route(ctx, p, false)
		}
		switch {
		case errs.Is(err, errs.NotFound):
			refusal = cmp.Or(refusal, err)
		case errs.Is(err, errs.Corrupt):
			q.damage.note(err)
			damage = cmp.Or(damage, err)
		default:
			return p, err
		}
	}
	if known, ok := errors.AsType[*errs.Error](missing); ok && main.format >= manifestFormat && q.Target.Point == "" && cmp.Or(damage, refusal, succeeded) == nil {
		missing = errs.New(errs.NotFound, "%w. %s", missing, describePeriods(q.periodsOfTimeline(ctx, main))).WithHint("%s", known.Hint)
	}
	return q.chooseIncomplete(ctx, main, first, cmp.Or(damage, refusal, succeeded, missing))
}

// sameTarget reports whether two plans mean one append, and not another server's state at that time or an earlier point of that name.
func (q *planner) sameTarget(p, first *plan) bool {
	return p.at.Epoch == first.at.Epoch && p.manifest.timelineAt(p.at.Sequence) == first.manifest.timelineAt(first.at.Sequence) &&
		(q.Target.Point == "" || p.at == first.at)
}

// chooseIncomplete returns what is left of a target that no route has whole, if the options allow that, and otherwise failure.
func (q *planner) chooseIncomplete(ctx context.Context, main *Manifest, first *plan, failure error) (*plan, error) {
	// An older format may be all that is left of a log that had lost records.
	if first != nil && (q.AllowIncomplete || q.Target.Latest && main.format < manifestFormat) {
		if failure = q.route(ctx, first, true); failure == nil {
			return first, nil
		}
	}
	before := q.Target.Time
	if first != nil {
		before = first.moment.Time
	}
	if q.Target.Latest { // what damage hides may reach further than any backup that can be read
		before = main.latest().Time
	}
	if q.AllowIncomplete && errs.Is(failure, errs.Corrupt) {
		if p, err := q.salvage(ctx, main, before); p != nil || err != nil {
			return p, err
		}
	}
	return nil, failure
}

// checkRivals refuses a target that means another append on a timeline that competes with the plan's.
func (q *planner) checkRivals(ctx context.Context, p *plan, rivals []*Manifest) error {
	for _, m := range rivals {
		if len(rivals) == 1 || m.timeline() == p.manifest.timeline() {
			continue
		}
		other, err := q.locate(ctx, m)
		if errs.Is(err, errs.NotFound) && m.archived && !m.dismissed() && m.descends(p.manifest) && q.Target.Time.After(m.Covered) {
			return ambiguous(p.manifest, m) // the copy may be the real server, which had ended by then
		}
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
		p.at, p.time, p.leftOut = found.at, found.time, found.leftOut
	} else {
		if err := p.findOffsets(ctx, q.Store, limits, q.damage, q.Progress); err != nil {
			return err
		}
		q.offsets[key] = p
	}
	p.warnings = append(p.warnings, p.leftOut...)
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
