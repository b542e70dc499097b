package backup

import (
	"context"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
)

// This file keeps an Archiver in step with the register, which is the repository's record of whose history (timeline) is the live one: that
// of the original database, or of a restored copy.

// claimRepository enters the log's timeline in the register. The caller holds a.mu.
func (a *Archiver) claimRepository(ctx context.Context, r *inventory) error {
	o := &a.mu.backup
	a.mu.register = r.register
	err := r.register.update(ctx, o.Store, func(g *register) (bool, error) { return g.claim(r, timelineOf(o.Log), a.o.Keep, a.now()), nil })
	if err == nil {
		err = r.register.repair(ctx, o.Store)
	}
	a.publishStanding()
	return err
}

// followRegister learns of a change by another server, and marks a superseded timeline that still takes writes. The caller holds a.mu.
func (a *Archiver) followRegister(ctx context.Context) error {
	o := &a.mu.backup
	defer a.publishStanding()
	_, err := o.Store.Stat(ctx, registerObject(a.mu.register.Number+1))
	if err == nil {
		var g *register
		if g, err = readRegister(ctx, o.Store); err == nil {
			a.mu.register = g
		}
	}
	if err != nil && !errs.Is(err, errs.NotFound) {
		return err
	}
	return a.mu.register.update(ctx, o.Store, func(g *register) (bool, error) {
		own := g.find(timelineOf(o.Log))
		if own == nil || own == g.live() || own.Retired || own.Overlaps || countRecords(a.mu.chain.Topics) <= own.Records {
			return false, nil
		}
		own.Overlaps = true
		return true, nil
	})
}

func (a *Archiver) publishStanding() {
	g, s := a.mu.register, Standing{Timeline: TimelineOf(a.o.Backup.Log)}
	own, live := g.find(timelineOf(a.o.Backup.Log)), g.live()
	switch {
	case own == nil:
	case own.Retired:
		s.Retired = true
	case own != live:
		s.SupersededBy = TimelineName(live.Timeline)
	default:
		for _, c := range g.Claims {
			if c.Overlaps && !c.Retired && c.Timeline != own.Timeline {
				s.Rival = TimelineName(c.Timeline)
			}
		}
	}
	a.status.change(func() { a.status.Standing = s })
}

// Standing is what the repository records about an Archiver's timeline. All names are those of TimelineName.
type Standing struct {
	Timeline string
	// SupersededBy is the live timeline, if that is another one.
	SupersededBy string
	// Rival is a superseded timeline that has taken writes since.
	Rival   string
	Retired bool
}

// hold returns the log's hold for the repository, which is the log's own memory of how far the repository reached.
func (a *Archiver) hold() (h log.Hold, ok bool) {
	if holder, is := a.o.Backup.Log.(log.Holder); is {
		for _, h := range holder.Holds() {
			if h.Repo == a.o.Backup.Store.URL() {
				return h, true
			}
		}
	}
	return h, false
}

// reaches reports whether some backup or archive has the appends up to a Position.
func (r *inventory) reaches(timeline string, at log.Position) bool {
	for _, m := range r.all {
		if m.Timeline == timeline && !m.To.Less(at) {
			return true
		}
	}
	return at.IsZero()
}

// noteLoss raises the alarm that the repository has lost a part of what was archived.
func (a *Archiver) noteLoss(now time.Time) {
	var before time.Time
	a.status.change(func() { before, a.status.Restarted = a.status.Restarted, now })
	if now.Sub(before) > longestRetry*10 {
		a.notice("the archive was found emptied or damaged; earlier times may be lost")
	}
}

func (a *Archiver) notice(text string) {
	if a.o.Notice != nil {
		a.o.Notice(text)
	}
}
