package backup

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log/record"
)

// Level says how much Verify looks at; each includes the ones before.
type Level int

// The levels.
const (
	// Quick reads every manifest and looks for every block, by name and size.
	Quick Level = iota
	// Full reads every block, checks its digests and decodes every append and record batch.
	Full
	// Sandbox restores the newest backup into a temporary directory, checks its log, and starts it: see VerifyOptions.
	Sandbox
)

var levelNames = []string{"quick", "full", "sandbox"}

func (l Level) String() string { return levelNames[l] }

// ParseLevel reads a level's name. Errors: Invalid.
func ParseLevel(s string) (Level, error) {
	for i, name := range levelNames {
		if s == name {
			return Level(i), nil
		}
	}
	return 0, errs.New(errs.Invalid, "invalid verification level %.80q", s).WithHint("Use quick, full or sandbox.")
}

// Report is what Verify found.
type Report struct {
	Backups int `json:"backups"`
	// Blocks are those that some backup needs, Bytes their size as stored.
	Blocks int   `json:"blocks"`
	Bytes  int64 `json:"bytes"`
	// Unused are blocks that no backup needs, which Prune removes.
	Unused int `json:"unused"`
	// Restored is the backup that was restored in the sandbox, Position its end.
	Restored string   `json:"restored,omitempty"`
	Position Position `json:"position,omitzero"`
	// Relations is how many relations of the started copy were read, Compared how many of them equal their recorded digests.
	Relations int `json:"relations,omitempty"`
	Compared  int `json:"compared,omitempty"`
	// Faults say what is damaged: the object, the appends it holds, and the backups that need it.
	Faults []error `json:"-"`
	// Warnings name the objects that are stored twice, and of which only one copy is left.
	Warnings []string `json:"warnings,omitempty"`
}

// Verify checks a repository. Damage is in the Report; the error says that the check could not be done. progress may be nil; it receives the
// bytes done and their total.
func Verify(ctx context.Context, s Store, level Level, progress func(done, total int64)) (Report, error) {
	return VerifyWith(ctx, VerifyOptions{Store: s, Level: level, Progress: progress})
}

// VerifyOptions are the arguments of Verify, and what the sandbox needs to start a copy.
type VerifyOptions struct {
	Store    Store
	Level    Level
	Progress func(done, total int64)
	// Restore builds the copy. Default: this package's.
	Restore func(context.Context, RestoreOptions) (*Result, error)
	// Digest starts the copy with its clock stopped at a time, and returns the digests of its relations. Default: it is not started.
	Digest func(ctx context.Context, data string, now time.Time) ([]Digest, error)

	reads func(*Block) bool // chooses the blocks that level Full reads; nil: all
}

// verifyRounds bounds how often a check begins again because backups were pruned while it ran.
const verifyRounds = 10

// VerifyWith is Verify with options.
func VerifyWith(ctx context.Context, o VerifyOptions) (Report, error) {
	if o.Progress == nil {
		o.Progress = func(int64, int64) {}
	}
	if o.Restore == nil {
		o.Restore = Restore
	}
	v, err := verifyObjects(ctx, o)
	if err == nil {
		err = v.checkCopies(ctx)
	}
	if err != nil {
		return v.Report, err
	}
	if whole := v.repository.all; o.Level >= Sandbox && len(whole) > 0 && len(v.Faults) == 0 {
		m, _ := preferred(whole)
		if m.chain != nil { // its base has the digests
			err = v.sandbox(ctx, &o, m.chain.base)
		}
		if err == nil {
			err = v.sandbox(ctx, &o, m)
		}
	}
	return v.Report, err
}

// verifyObjects checks the manifests and blocks. It takes no lock, so what a prune removes meanwhile looks like damage: faults count
// only if the list of backups has not changed, and otherwise it checks again. No round reads a block that an earlier one found whole.
func verifyObjects(ctx context.Context, o VerifyOptions) (v *verifying, err error) {
	whole := map[string]bool{}
	for range verifyRounds {
		v = &verifying{store: o.Store, progress: o.Progress, needed: map[string]*needed{}, bad: map[string]*needed{}, whole: whole}
		if err := v.checkObjects(ctx, &o); err != nil || len(v.Faults) == 0 {
			return v, err
		}
		now, _, err := readManifests(ctx, o.Store)
		if err != nil || slices.EqualFunc(now, v.repository.backups, func(a, b *Manifest) bool { return a.ID == b.ID }) {
			return v, err
		}
	}
	return v, nil
}

func (v *verifying) checkObjects(ctx context.Context, o *VerifyOptions) (err error) {
	if v.repository, err = readRepository(ctx, v.store); err != nil {
		return err
	}
	for _, d := range v.repository.faults() {
		v.fault(d.err)
	}
	v.Faults, v.Backups = append(v.Faults, v.repository.lostSnapshots()...), len(v.repository.backups)
	lists := newBlockLists(v.store)
	for _, m := range v.repository.all {
		blocks, err := lists.all(ctx, m)
		var x *Index
		if err == nil {
			x, err = m.index(ctx, v.store)
		}
		if errs.Is(err, errs.Corrupt) {
			v.fault(errs.New(errs.Corrupt, "backup %s: %w", m.ID, err))
			continue
		}
		if err != nil {
			return err
		}
		v.need(m, blocks, true, "")
		v.need(m, m.Snapshot.blocks(), false, "")
		for _, f := range x.Files {
			v.need(m, f.Blocks, false, f.Name)
		}
	}
	if err := v.presence(ctx); err != nil || o.Level < Full {
		return err
	}
	return v.contents(ctx, o.reads)
}

// checkCopies warns of a key or a register that has lost one of its two objects.
func (v *verifying) checkCopies(ctx context.Context) error {
	if e, ok := v.store.(*encrypted); ok {
		first, second, err := readKeyObjects(ctx, e.Store)
		if err != nil {
			return err
		}
		if !bytes.Equal(first, second) {
			v.Warnings = append(v.Warnings, fmt.Sprintf("one of the objects %s and %s is missing or damaged; the next backup writes it again", keyObject, keyCopyObject))
		}
	}
	g := v.repository.register
	if g.Number == 0 || g.damage != nil {
		return nil
	}
	for _, name := range []string{registerObject(g.Number), registerObject(g.Number) + copySuffix} {
		if _, err := readRegisterObject(ctx, v.store, name, g.Number); errs.Is(err, errs.Corrupt) {
			v.Warnings = append(v.Warnings, fmt.Sprintf("the object %s is missing or damaged; an archiving server writes it again", name))
		} else if err != nil {
			return err
		}
	}
	return nil
}

// needed is a block with the first backup that names it, and how many do.
type needed struct {
	block   *Block
	backup  string
	backups int
	last    *Manifest
	missing bool
	appends bool // it holds appends, not files
	// timeline is that of the first backup. file and offset are where that backup has a block of a file.
	timeline, file string
	offset         int64
}

type verifying struct {
	Report
	store    Store
	progress func(done, total int64)
	needed   map[string]*needed
	order    []*needed
	// bad are the damaged blocks and whole those that were read, by their objects' names.
	bad        map[string]*needed
	whole      map[string]bool
	repository *inventory
}

func (v *verifying) fault(err error) { v.Faults = append(v.Faults, err) }

// damage reports a block.
func (v *verifying) damage(n *needed, err error) {
	v.bad[n.block.object()] = n
	others := ""
	if n.backups > 1 {
		others = fmt.Sprintf(" and %d more", n.backups-1)
	}
	v.fault(errs.New(errs.KindOf(err), "%w; backup %s%s cannot be restored past it", err, n.backup, others))
}

func (v *verifying) need(m *Manifest, blocks []Block, appends bool, file string) {
	offset := int64(0)
	for i := range blocks {
		b := &blocks[i]
		n := v.needed[b.object()]
		if n == nil {
			n = &needed{block: b, backup: m.ID, appends: appends, timeline: m.Timeline, file: file, offset: offset}
			v.needed[b.object()] = n
			v.order = append(v.order, n)
			v.Blocks++
			v.Bytes += b.Size
		}
		offset += b.Raw
		if n.last != m {
			n.backups, n.last = n.backups+1, m
		}
	}
}

// blockSizes lists the blocks of a store, by their objects' names.
func blockSizes(ctx context.Context, s Store) (map[string]int64, error) {
	sizes := map[string]int64{}
	for _, folder := range []string{blockFolder, archiveBlockFolder} {
		objects, err := s.List(ctx, folder)
		if err != nil {
			return nil, err
		}
		for _, o := range objects {
			sizes[o.Name] = o.Size
		}
	}
	return sizes, nil
}

// present looks for the block among blockSizes. Errors: Corrupt.
func (b *Block) present(sizes map[string]int64) error {
	switch size, ok := sizes[b.object()]; {
	case !ok:
		return errs.New(errs.Corrupt, "%v is missing", b)
	case size != b.Size:
		return errs.New(errs.Corrupt, "%v has %d bytes, want %d", b, size, b.Size)
	}
	return nil
}

func (v *verifying) presence(ctx context.Context) error {
	sizes, err := blockSizes(ctx, v.store)
	if err != nil {
		return err
	}
	for _, n := range v.order {
		if err := n.block.present(sizes); err != nil {
			n.missing = true
			v.damage(n, err)
		}
		delete(sizes, n.block.object())
	}
	for name := range sizes {
		if strings.HasPrefix(name, blockFolder) {
			v.Unused++
		}
	}
	return nil
}

func (v *verifying) contents(ctx context.Context, reads func(*Block) bool) error {
	var blocks []Block
	for _, n := range v.order {
		if !n.missing && !v.whole[n.block.object()] && (reads == nil || reads(n.block)) {
			blocks = append(blocks, *n.block)
		}
	}
	done := int64(0)
	for c := range fetchAll(ctx, v.store, blocks) {
		err := c.err
		if err == nil && v.needed[c.block.object()].appends {
			err = c.block.visit(c.raw, checkBatches)
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if errs.Is(err, errs.Unavailable) && v.store.Leased() { // a store that is down says nothing about its objects
			return err
		}
		if err != nil {
			v.damage(v.needed[c.block.object()], err)
		}
		v.whole[c.block.object()] = err == nil
		done += c.block.Size
		if v.progress != nil {
			v.progress(done, v.Bytes)
		}
	}
	return nil
}

// checkBatches parses every record batch of an append.
func checkBatches(it item) error {
	for i := range it.entry.Batches {
		for rest := it.entry.Batches[i].Batch; len(rest) > 0; {
			var err error
			if _, rest, err = record.Parse(rest); err != nil {
				return errs.New(errs.Corrupt, "append %v: %w", it.entry.Position, err)
			}
		}
	}
	return nil
}
