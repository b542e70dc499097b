package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
)

// A timeline is the history of the original database or of one restored copy, and several may share a repository. The timeline whose server
// was the last to begin archiving is live, unless an operator has retired it. The earlier timelines are superseded.

const (
	// registerFolder has every version of the register, numbered densely. Each is stored twice.
	registerFolder = "timelines/"
	copySuffix     = ".copy"
	// OriginalTimeline is what commands call the timeline that no restore began.
	OriginalTimeline = "original"
)

// register is the repository's record of which timeline is live, and of what a prune must keep.
type register struct {
	Number uint64 `json:"number"`
	// Claims are in the order in which their servers began to archive.
	Claims []claim `json:"timelines"`

	// damage is set when both objects of the newest version are unreadable. Claims are then those of an earlier version.
	damage error
}

// claim is the register's entry for one timeline.
type claim struct {
	Timeline string `json:"timeline"`
	// Archives is false for a timeline that has only been retired.
	Archives bool `json:"archives,omitempty"`
	// Keep is how far back the timeline must stay restorable; 0: for ever.
	Keep time.Duration `json:"keep_ns,omitempty"`
	// Superseded is when another timeline took over, and Records how many records this one had then: see countRecords.
	Superseded time.Time `json:"superseded,omitzero"`
	Records    int64     `json:"records,omitempty"`
	// Overlaps is set by a superseded server that has archived more records. It tells the live server to raise an alarm.
	Overlaps bool `json:"overlaps,omitempty"`
	Retired  bool `json:"retired,omitempty"`
}

// TimelineName returns the name that commands use for a Summary's Timeline.
func TimelineName(timeline string) string { return cmp.Or(timeline, OriginalTimeline) }

// TimelineOf returns the TimelineName of a log.
func TimelineOf(l log.Log) string { return TimelineName(timelineOf(l)) }

func registerObject(number uint64) string {
	return fmt.Sprintf("%s%0*d", registerFolder, numberDigits, number)
}

// find returns the entry of a timeline, or nil.
func (g *register) find(timeline string) *claim {
	if i := slices.IndexFunc(g.Claims, func(c claim) bool { return c.Timeline == timeline }); i >= 0 {
		return &g.Claims[i]
	}
	return nil
}

// live returns the newest claim that is not retired, or nil.
func (g *register) live() *claim {
	for i := range slices.Backward(g.Claims) {
		if c := &g.Claims[i]; c.Archives && !c.Retired {
			return c
		}
	}
	return nil
}

// readRegister reads the newest version. A repository without one has an empty register.
func readRegister(ctx context.Context, s Store) (*register, error) {
	objects, err := s.List(ctx, registerFolder)
	if err != nil {
		return nil, err
	}
	newest := &register{}
	for _, o := range slices.Backward(objects) {
		number, err := strconv.ParseUint(strings.TrimSuffix(strings.TrimPrefix(o.Name, registerFolder), copySuffix), 10, 64)
		if err != nil { // a temporary file
			continue
		}
		newest.Number = max(newest.Number, number)
		g, err := readRegisterObject(ctx, s, o.Name, number)
		switch {
		case err == nil && number == newest.Number:
			return g, nil
		case err == nil:
			newest.Claims = g.Claims
			return newest, nil
		case !errs.Is(err, errs.Corrupt):
			return nil, err
		case newest.damage == nil:
			newest.damage = errs.New(errs.Corrupt, "the record of timelines, %s: %w", o.Name, err)
		}
	}
	return newest, nil
}

func readRegisterObject(ctx context.Context, s Store, name string, number uint64) (*register, error) {
	data, err := getWhole(ctx, s, name, maxManifest)
	if err != nil {
		return nil, err
	}
	env, err := decodeEnvelope(data)
	if err != nil { // also an unknown format, which one changed bit can cause: the copy decides
		return nil, errs.New(errs.Corrupt, "%w", err)
	}
	g := &register{}
	if err := json.Unmarshal(env.Manifest, g); err != nil || g.Number != number {
		return nil, errs.New(errs.Corrupt, "it is not version %d of the record", number)
	}
	return g, nil
}

// update applies change to the register and stores the next version, unless change reports that nothing is to be done. If another
// writer was faster, it reads that version and calls change again.
func (g *register) update(ctx context.Context, s Store, change func(*register) (bool, error)) error {
	for range lostRaces {
		next := &register{Number: g.Number + 1, Claims: slices.Clone(g.Claims)}
		if changed, err := change(next); err != nil || !changed && g.damage == nil {
			return err
		}
		data, err := encodeEnvelope(archiveFormat, next)
		if err == nil {
			err = s.Create(ctx, registerObject(next.Number), data)
		}
		if err == nil {
			*g = *next
			return s.Put(ctx, registerObject(next.Number)+copySuffix, data)
		}
		if !errs.Is(err, errs.Exists) {
			return err
		}
		if next, err = readRegister(ctx, s); err != nil {
			return err
		}
		*g = *next
	}
	return errs.New(errs.Unavailable, "another server keeps changing the record of timelines in %s", s.URL())
}

// repair rewrites whichever of the version's two objects is missing or damaged.
func (g *register) repair(ctx context.Context, s Store) error {
	if g.Number == 0 || g.damage != nil {
		return nil
	}
	data, err := encodeEnvelope(archiveFormat, g)
	for _, name := range []string{registerObject(g.Number), registerObject(g.Number) + copySuffix} {
		if err != nil {
			break
		}
		if _, err = readRegisterObject(ctx, s, name, g.Number); errs.Is(err, errs.Corrupt) {
			err = s.Put(ctx, name, data)
		}
	}
	return err
}

// claim enters a timeline that begins to archive, and so makes it live. A timeline that has an entry only updates what it keeps: a
// restart must not give an abandoned server the repository back. It reports whether the register has changed.
func (g *register) claim(r *inventory, timeline string, keep time.Duration, now time.Time) bool {
	if own := g.find(timeline); own != nil {
		changed := own.Keep != keep || !own.Archives
		own.Keep, own.Archives = keep, true
		return changed
	}
	if former := g.live(); former != nil {
		former.Superseded, former.Records, former.Overlaps = now, r.recordsOf(former.Timeline), false
	}
	// An earlier release archived without a claim, and its window is not known: see PruneOptions.window. Its copies of this timeline get
	// no entry: one of them may be the real server.
	for _, m := range slices.Backward(r.backups) {
		copied := slices.ContainsFunc(m.Forks, func(f log.Fork) bool { return f.Timeline == timeline }) || timeline == ""
		if m.Archive != nil && m.Timeline != timeline && !copied && g.find(m.Timeline) == nil {
			g.Claims = append(g.Claims, claim{Timeline: m.Timeline, Archives: true, Superseded: now, Records: r.recordsOf(m.Timeline)})
		}
	}
	g.Claims = append(g.Claims, claim{Timeline: timeline, Archives: true, Keep: keep})
	return true
}

// countRecords counts the records that clients have written, definitions included. The appends of an idle server do not change it.
func countRecords(topics []Topic) (n int64) {
	for _, t := range topics {
		if t.internal() && t.Name != log.CatalogTopic {
			continue
		}
		for _, r := range t.Partitions {
			n += r.End
		}
	}
	return n
}

func (r *inventory) recordsOf(timeline string) (n int64) {
	for _, m := range r.all {
		if m.Timeline == timeline {
			n = max(n, countRecords(m.Topics))
		}
	}
	return n
}

// Retire marks a timeline as abandoned, or with undo takes the mark back. A restore then uses the timeline only for the history that
// the live one descends from, or when one of its backups is named. It returns the timeline that a restore to the newest position
// follows from then on. Errors: NotFound, Invalid (no other timeline would be left).
func Retire(ctx context.Context, s Store, name string, undo bool) (follows string, err error) {
	r, err := readRepository(ctx, s)
	if err != nil {
		return "", err
	}
	timeline := name
	if name == OriginalTimeline {
		timeline = ""
	}
	err = r.register.update(ctx, s, func(g *register) (bool, error) {
		if len(r.all) == 0 || g.find(timeline) == nil && !slices.ContainsFunc(r.all, func(m *Manifest) bool { return m.Timeline == timeline }) {
			return false, errs.New(errs.NotFound, "%s has no timeline %.80q", s.URL(), name).WithHint("`miracledb backup list` shows the timelines.")
		}
		remains := func(m *Manifest) bool {
			c := g.find(m.Timeline)
			return m.Timeline != timeline && (c == nil || !c.Retired)
		}
		if !undo && !slices.ContainsFunc(r.all, remains) {
			return false, errs.New(errs.Invalid, "timeline %s cannot be retired: %s has no backup of another one", name, s.URL())
		}
		if g.find(timeline) == nil {
			g.Claims = append(g.Claims, claim{Timeline: timeline})
		}
		c := g.find(timeline)
		changed := c.Retired == undo
		c.Retired = !undo
		if undo && !c.Archives {
			g.Claims = slices.DeleteFunc(g.Claims, func(c claim) bool { return c.Timeline == timeline })
		}
		return changed, nil
	})
	if err != nil {
		return "", err
	}
	r.noteStandings()
	main, _ := preferred(r.all)
	return TimelineName(main.Timeline), nil
}
