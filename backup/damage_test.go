package backup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/logtest"
)

// archived is a whole archive with several snapshots, and the log that it has.
type archived struct {
	*source
	archiver *Archiver
	raw      *Directory
	store    Store
	dir      string
	key      Key
	all      []log.Entry
}

func newArchive(t *testing.T, rng *rand.Rand, key Key, keep time.Duration) *archived {
	h := &archived{source: startSource(t), key: key}
	h.raw, h.dir = repository(t)
	a, b := h.fill(4)
	h.archiver = h.source.archiver(h.raw, keep)
	h.archiver.o.Backup.Key, h.archiver.o.Backup.blockSize, h.archiver.o.Backup.perList = key, 4<<10, 2
	must(t, h.archiver.step())
	for round := range 4 {
		for range 3 {
			h.more(a, b, 1+rng.IntN(5))
			must(t, h.archiver.step())
		}
		if round < 3 {
			h.append(b, 0, "not yet in a segment")
			must(t, h.archiver.Snapshot(ctx))
		}
	}
	var err error
	h.store, err = Unlock(ctx, h.raw, key, false)
	must(t, err)
	h.all = logtest.Entries(t, h, log.Position{})
	return h
}

func (h *archived) objects(t *testing.T) (names []string) {
	must(t, filepath.WalkDir(h.dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() && d.Name() != lockName {
			names = append(names, strings.TrimPrefix(path, h.dir+"/"))
		}
		return err
	}))
	return names
}

// routes lists, for each way to reach an append, the objects that it reads. It knows the format, and nothing of the planner.
func (h *archived) routes(t *testing.T, to uint64, latest bool) (routes [][]string) {
	backups, _, err := readManifests(ctx, h.store)
	must(t, err)
	slices.Reverse(backups)
	for i, base := range backups {
		if base.Snapshot.At.Sequence > to {
			break
		}
		x, err := base.index(ctx, h.store)
		must(t, err)
		objects := []string{base.indexObject()}
		for _, b := range x.blocks() {
			objects = append(objects, b.object())
		}
		with := func(objects []string, blocks []Block) []string {
			for _, b := range blocks {
				if b.Last.Sequence >= base.Snapshot.At.Sequence && b.First.Sequence <= to {
					objects = append(objects, b.object())
				}
			}
			return objects
		}
		for j, m := range backups[i:] {
			objects = with(append(objects, m.object()), blocksOf(t, h.store, m))
			for _, l := range m.Lists {
				objects = append(objects, l.object())
			}
			route := append(slices.Clone(objects), m.indexObject())
			if !latest && to <= m.To.Sequence {
				routes = append(routes, route)
			}
			for n := m.Archive.Number + 1; i+j >= len(backups)-2; n++ {
				s, err := decodeSegment(mustGet(t, h.store, segmentObject("", n)))
				must(t, err)
				if route = with(append(route, segmentObject("", n)), s.Blocks); s.To.Sequence >= to {
					routes = append(routes, route)
					break
				}
			}
		}
	}
	return routes
}

func mustGet(t *testing.T, s Store, name string) []byte {
	t.Helper()
	data, err := s.Get(ctx, name, maxManifest)
	must(t, err)
	return data
}

var instants = regexp.MustCompile(`\d{4}-\d\d-\d\dT[\d:.]+Z`)

// check restores one append of an archive in which one object is bad.
func (h *archived) check(t *testing.T, bad string, target Target, i int, routes [][]string) {
	t.Helper()
	store, err := Unlock(ctx, h.raw, h.key, false)
	must(t, err)
	r, data, err := tryRestore(t, store, target)
	whole := slices.ContainsFunc(routes, func(route []string) bool { return !slices.Contains(route, bad) })
	_, gone := os.Stat(filepath.Join(h.dir, bad))
	if err == nil {
		// Nothing can tell that the last segment is gone.
		if cutShort := gone != nil && bad == segmentObject("", h.archiver.mu.chain.Number); r.Incomplete || r.Position.Position != h.all[i].Position && !cutShort {
			t.Fatalf("%s, target %v: %+v, want %v", bad, target, r, h.all[i].Position)
		}
		same(t, data, upTo(h.all, r.Position.Position))
		return
	}
	_, ranges, named := strings.Cut(err.Error(), "The repository can restore ")
	if whole || !named {
		t.Fatalf("%s, target %v, a route is whole: %v: %v", bad, target, whole, err)
	}
	if _, err := os.Stat(data); err == nil {
		t.Fatalf("%s: the refusal leaves %s", bad, data)
	}
	for _, text := range instants.FindAllString(ranges, -1) {
		at, _ := time.Parse(time.RFC3339Nano, text)
		if _, _, again := tryRestore(t, store, Target{Time: at}); again != nil && errs.Is(err, errs.Corrupt) {
			t.Fatalf("%s: %v\nbut %v", bad, err, again)
		}
	}
}

// Any one object is damaged or deleted. Each restore is exact or names the times that can be restored, and it is exact if a route is whole.
func TestOneBadObject(t *testing.T) {
	seeds, most := uint64(2), 14
	if os.Getenv("MIRACLEDB_CONFORMANCE") != "" {
		seeds, most = 4, 1000
	}
	for seed := range seeds {
		rng := rand.New(rand.NewPCG(seed, 48))
		h := newArchive(t, rng, []Key{nil, testKey(1)}[seed/2%2^seed%2], []time.Duration{0, 25 * time.Second}[seed%2])
		names, first := h.objects(t), slices.IndexFunc(h.all, func(e log.Entry) bool { return !e.Time.Before(h.archiver.Status().From) })
		rng.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
		for _, bad := range names[:min(most, len(names))] {
			i, j, last := max(first, 3)+rng.IntN(len(h.all)-max(first, 3)), max(first, 3)+rng.IntN(len(h.all)-max(first, 3)), len(h.all)-1
			batch := h.all[j].Batches[0]
			topic, _ := h.TopicByID(batch.Partition.Topic)
			targets := []Target{{Time: h.all[i].Time}, {Offsets: []TargetOffset{{topic.Name, batch.Partition.Index, batch.BaseOffset + int64(batch.Records) - 1}}}, {Latest: true}}
			var routes [][][]string
			for k, at := range []int{i, j, last} {
				routes = append(routes, h.routes(t, h.all[at].Position.Sequence, targets[k].Latest))
			}
			path := filepath.Join(h.dir, bad)
			whole := mustRead(t, path)
			switch rng.IntN(3) {
			case 0:
				must(t, os.Remove(path))
			case 1:
				mustWrite(t, path, whole[:len(whole)/2])
			default:
				mustWrite(t, path, flip(whole, rng.IntN(len(whole))))
			}
			for k, at := range []int{i, j, last} {
				h.check(t, bad, targets[k], at, routes[k])
			}
			mustWrite(t, path, whole)
		}
	}
}

func TestIncompleteRestoreEndsBeforeAMissingBlock(t *testing.T) {
	h := newArchive(t, rand.New(rand.NewPCG(1, 1)), nil, 0)
	blocks := h.archiver.mu.chain.blocks
	missing := blocks[len(blocks)-1]
	must(t, h.store.Delete(ctx, missing.object()))
	data := t.TempDir()
	r, err := Restore(ctx, RestoreOptions{Store: h.store, Data: data, Target: Target{Latest: true}, AllowIncomplete: true})
	if err != nil || !r.Incomplete || r.Position.Sequence != missing.First.Sequence-1 || !strings.Contains(fmt.Sprint(r.Warnings), missing.SHA256) {
		t.Fatalf("%+v, %v", r, err)
	}
	same(t, data, upTo(h.all, r.Position.Position))
}

// The read-back of all shares finds each kind of object that the server can write again, and leaves a whole repository.
func TestReadBackRepairs(t *testing.T) {
	h := newArchive(t, rand.New(rand.NewPCG(2, 1)), testKey(1), 0)
	c := h.archiver.mu.chain
	segmentFile := c.index.Files[slices.IndexFunc(c.index.Files, func(f File) bool { return strings.HasSuffix(f.Name, ".log") && len(f.Blocks) > 1 })]
	backups, _, err := readManifests(ctx, h.store)
	must(t, err)
	for _, name := range []string{segmentFile.Blocks[0].object(), c.blocks[0].object(), blocksOf(t, h.store, backups[len(backups)-1])[0].object(), registerObject(1)} {
		path := filepath.Join(h.dir, name)
		mustWrite(t, path, flip(mustRead(t, path), 60))
	}
	must(t, errors.Join(h.raw.Delete(ctx, c.blocks[1].object()), h.raw.Delete(ctx, keyObject), h.raw.Delete(ctx, keyCopyObject)))
	for share := range 3 {
		must(t, h.archiver.ReadBack(ctx, share, 3))
	}
	store, err := Unlock(ctx, h.raw, h.key, false)
	must(t, err)
	if r := verify(t, store, Full); len(r.Faults) > 0 || r.Backups != len(backups) || h.archiver.Status().Damage != nil {
		t.Fatalf("%+v, %+v", r, h.archiver.Status())
	}
	_, err = readRegisterObject(ctx, store, registerObject(1), 1)
	must(t, err)

	// Nothing can replace an index. The newest state becomes restorable without it, and the alarm stays.
	must(t, h.raw.Delete(ctx, c.base.indexObject()))
	_ = h.archiver.ReadBack(ctx, 0, 3) // its snapshot fails, and so the archive begins again
	for h.archiver.step() != nil {
	}
	if r, _ := restore(t, store, Target{Latest: true}); r.Position.Position != h.End() || len(r.Warnings) > 0 && r.Detoured || h.archiver.Status().Damage == nil {
		t.Fatalf("%+v, %+v", r, h.archiver.Status())
	}
}

// An earlier release changes the key object and not its copy.
func TestAStaleCopyOfTheKeyOpensNothing(t *testing.T) {
	raw, _ := repository(t)
	store, err := Unlock(ctx, raw, testKey(1), true)
	must(t, err)
	stale := mustGet(t, raw, keyCopyObject)
	must(t, errors.Join(Rekey(ctx, store, testKey(2)), raw.Put(ctx, keyCopyObject, stale)))
	_, err = Unlock(ctx, raw, testKey(1), true)
	wantError(t, err, errs.Denied, "the key does not open")
	_, err = store.(*encrypted).repairKey(ctx) // a server that has run since before the change
	must(t, errors.Join(err, raw.Delete(ctx, keyObject)))
	_, err = Unlock(ctx, raw, testKey(2), false)
	must(t, err)
}

// observed is a store that calls a function before each read of a block.
type observed struct {
	Store
	reading func(name string) error
}

func (o observed) Get(ctx context.Context, name string, maxBytes int64) ([]byte, error) {
	if strings.HasSuffix(name, blockSuffix) {
		if err := o.reading(name); err != nil {
			return nil, err
		}
	}
	return o.Store.Get(ctx, name, maxBytes)
}

func TestRestoreResumes(t *testing.T) {
	h := newArchive(t, rand.New(rand.NewPCG(3, 1)), nil, 0)
	c, data := h.archiver.mu.chain, filepath.Join(t.TempDir(), "data")
	o := RestoreOptions{Data: data, Target: Target{Latest: true}}
	o.Store = observed{h.store, func(name string) error {
		if name == c.blocks[len(c.blocks)-1].object() {
			return errs.New(errs.Unavailable, "the store is down")
		}
		return nil
	}}
	_, err := Restore(ctx, o)
	wantError(t, err, errs.Unavailable, "the store is down")
	var again atomic.Int32
	o.Store = observed{h.store, func(name string) error {
		if slices.ContainsFunc(c.index.blocks(), func(b Block) bool { return b.object() == name }) {
			again.Add(1)
		}
		return nil
	}}
	o.Finish = func(string, *Result) error {
		_, err := Restore(ctx, RestoreOptions{Store: h.store, Data: data, Target: o.Target})
		wantError(t, err, errs.Exists, "is in progress")
		return nil
	}
	_, err = Restore(ctx, o)
	must(t, err)
	if same(t, data, h.all); int(again.Load()) >= len(c.index.blocks()) {
		t.Errorf("%d of %d blocks were read again", again.Load(), len(c.index.blocks()))
	}
}

func TestVerifyBesideAPrune(t *testing.T) {
	h := newArchive(t, rand.New(rand.NewPCG(4, 1)), nil, 0)
	var once atomic.Bool
	pruned := make(chan struct{})
	r := verify(t, observed{h.store, func(string) (err error) {
		if once.CompareAndSwap(false, true) {
			_, err = Prune(ctx, PruneOptions{Store: h.store, Keep: 1, ShortenArchive: true})
			close(pruned)
		}
		<-pruned
		return err
	}}, Full)
	if len(r.Faults) > 0 || r.Backups != 1 {
		t.Fatalf("%+v", r)
	}
}

// The manifest of a snapshot in the middle is lost. No refusal names a range that has its own target, and verify reports the hole.
func TestALostManifestInTheMiddle(t *testing.T) {
	h := newArchive(t, rand.New(rand.NewPCG(8, 1)), nil, 0)
	backups, _, err := readManifests(ctx, h.store)
	must(t, err)
	for _, lost := range backups[1 : len(backups)-1] {
		path := filepath.Join(h.dir, lost.object())
		whole := mustRead(t, path)
		must(t, os.Remove(path))
		if r := verify(t, h.store, Quick); len(r.Faults) != 1 || !strings.Contains(r.Faults[0].Error(), lost.ID) {
			t.Fatalf("%s is lost: %v", lost.ID, r.Faults)
		}
		for _, e := range h.all[3:] {
			r, err := Restore(ctx, RestoreOptions{Store: h.store, Data: t.TempDir(), Target: Target{Time: e.Time}, DryRun: true})
			if err == nil {
				if !r.Time.Equal(e.Time) || r.Incomplete {
					t.Fatalf("%v: %+v", e.Time, r)
				}
				continue
			}
			_, ranges, _ := strings.Cut(err.Error(), "The repository can restore ")
			for period := range strings.SplitSeq(ranges, ", and ") {
				if ends := instants.FindAllString(period, -1); len(ends) == 0 || ends[0] <= instant(e.Time) && instant(e.Time) <= ends[len(ends)-1] {
					t.Fatal(err)
				}
			}
		}
		mustWrite(t, path, whole)
	}
}

// A snapshot that follows few appends holds all appends since the last snapshot but one, so the manifest between them is not needed.
func TestARestoreStepsOverALostManifest(t *testing.T) {
	store, _ := repository(t)
	s := startSource(t)
	a, b := s.fill(4)
	archiver := s.archiver(store, 0)
	must(t, archiver.step())
	s.more(a, b, 2)
	at, want := s.clock.Now(), s.End()
	for range 2 {
		s.more(a, b, 2)
		must(t, errors.Join(archiver.step(), archiver.Snapshot(ctx)))
	}
	backups, _, err := readManifests(ctx, store)
	must(t, err)
	must(t, store.Delete(ctx, backups[1].object()))
	_, data := restore(t, store, Target{Time: at})
	same(t, data, upTo(logtest.Entries(t, s, log.Position{}), want))
}

func TestADamagedManifestLeavesTheWindow(t *testing.T) {
	h := newArchive(t, rand.New(rand.NewPCG(9, 1)), nil, time.Hour)
	backups, _, err := readManifests(ctx, h.store)
	must(t, err)
	path := filepath.Join(h.dir, backups[1].object())
	mustWrite(t, path, flip(mustRead(t, path), 200))
	wantError(t, h.archiver.Prune(ctx), errs.Corrupt, "nothing was removed")
	h.clock.Advance(2 * time.Hour)
	must(t, h.archiver.Prune(ctx))
	if r := verify(t, h.store, Full); len(r.Faults) > 0 || r.Backups != 1 {
		t.Fatalf("%+v", r)
	}
	_, data := restore(t, h.store, Target{Latest: true})
	same(t, data, h.all)
}

func TestVerifyWarnsOfALastCopy(t *testing.T) {
	h := newArchive(t, rand.New(rand.NewPCG(10, 1)), testKey(1), 0)
	if r := verify(t, h.store, Quick); r.Warnings != nil {
		t.Fatal(r.Warnings)
	}
	for _, name := range []string{keyObject, keyCopyObject, registerObject(1), registerObject(1) + copySuffix} {
		path := filepath.Join(h.dir, name)
		whole := mustRead(t, path)
		mustWrite(t, path, flip(whole, len(whole)-1))
		if r := verify(t, h.store, Quick); len(r.Warnings) != 1 || !strings.Contains(r.Warnings[0], name) || r.Faults != nil {
			t.Errorf("%s is damaged: %+v", name, r)
		}
		mustWrite(t, path, whole)
	}
}
