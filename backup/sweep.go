package backup

import (
	"context"
	"encoding/json"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
)

const (
	// unusedFolder has the lists of objects that a prune has found unused, where a lease cannot rule out another writer.
	unusedFolder = "unused/"
	// unusedGrace is how long such an object stays. A writer that was paused for less and names it then, keeps it.
	unusedGrace = 24 * time.Hour
	// requestsAtOnce is how many small requests run in parallel.
	requestsAtOnce = 16
)

type unusedList struct {
	Time    time.Time `json:"time"`
	Objects []string  `json:"objects"`
}

// sweep removes unused objects: at once from a store with a real lock, and otherwise once they have been listed for unusedGrace.
func (o *PruneOptions) sweep(ctx context.Context, unused []Object, p *Pruned) error {
	due, fresh, spent := unused, []string(nil), []string(nil)
	if o.Store.Leased() {
		var since map[string]time.Time
		var err error
		if since, spent, err = readUnused(ctx, o.Store, o.Clock.Now()); err != nil {
			return err
		}
		due = nil
		for _, obj := range unused {
			at, listed := since[obj.Name]
			if listed && o.Clock.Now().Sub(at) >= unusedGrace {
				due = append(due, obj)
				continue
			}
			p.Pending += obj.Size
			if !listed {
				fresh = append(fresh, obj.Name)
			}
		}
	}
	var names []string
	for _, obj := range due {
		names = append(names, obj.Name)
		if strings.HasSuffix(obj.Name, blockSuffix) {
			p.Blocks, p.Bytes = p.Blocks+1, p.Bytes+obj.Size
		}
	}
	if err := o.remove(ctx, names...); err != nil {
		return err
	}
	if err := o.remove(ctx, spent...); err != nil || len(fresh) == 0 || o.DryRun {
		return err
	}
	data, err := json.Marshal(unusedList{o.Clock.Now().UTC(), fresh})
	if err != nil {
		return err
	}
	return o.Store.Put(ctx, unusedFolder+newID(o.Clock.Now())+".json", data)
}

// readUnused returns when each object was listed, and the lists that have served their purpose after this prune.
func readUnused(ctx context.Context, s Store, now time.Time) (since map[string]time.Time, spent []string, err error) {
	lists, err := s.List(ctx, unusedFolder)
	if err != nil {
		return nil, nil, err
	}
	since = map[string]time.Time{}
	for _, obj := range lists {
		data, err := getWhole(ctx, s, obj.Name, maxIndex)
		if err != nil && !errs.Is(err, errs.Corrupt) {
			return nil, nil, err
		}
		var l unusedList
		if json.Unmarshal(data, &l) != nil {
			l = unusedList{} // its objects are listed again
		}
		if now.Sub(l.Time) >= unusedGrace {
			spent = append(spent, obj.Name)
		}
		for _, name := range l.Objects {
			since[name] = l.Time
		}
	}
	return since, spent, nil
}

// findLeftovers returns the blocks of an object store by their public digests, so that a backup does not upload again what an interrupted
// one has. It leaves out the blocks that have been listed as unused for half of unusedGrace: a prune may soon delete those.
func findLeftovers(ctx context.Context, s Store, now time.Time) (map[string]string, error) {
	if !s.Leased() { // a file that a killed writer has left may not be durable, and writing it again is cheap
		return nil, nil
	}
	objects, err := s.List(ctx, blockFolder)
	if err != nil {
		return nil, err
	}
	since, _, err := readUnused(ctx, s, now)
	leftovers := map[string]string{}
	for _, obj := range objects {
		digest, _, suffixed := strings.Cut(path.Base(obj.Name), "-")
		if at, listed := since[obj.Name]; suffixed && strings.HasSuffix(obj.Name, blockSuffix) && (!listed || now.Sub(at) < unusedGrace/2) {
			leftovers[digest] = obj.Name
		}
	}
	return leftovers, err
}

// remove deletes objects, as long as the lock is held.
func (o *PruneOptions) remove(ctx context.Context, names ...string) error {
	if o.DryRun {
		return nil
	}
	done := int64(0)
	for part := range slices.Chunk(names, 16*requestsAtOnce) {
		if err := o.Store.Held(ctx); err != nil {
			return err
		}
		if err := inParallel(ctx, len(part), func(ctx context.Context, i int) error { return o.Store.Delete(ctx, part[i]) }); err != nil {
			return err
		}
		done += int64(len(part))
		if o.Progress != nil {
			o.Progress(done, int64(len(names)))
		}
	}
	return nil
}

// inParallel calls f for 0 to n-1, and returns the first error.
func inParallel(ctx context.Context, n int, f func(ctx context.Context, i int) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var workers sync.WaitGroup
	for w := range min(n, requestsAtOnce) {
		workers.Go(func() {
			for i := w; i < n && ctx.Err() == nil; i += requestsAtOnce {
				if err := f(ctx, i); err != nil {
					cancel(err)
				}
			}
		})
	}
	workers.Wait()
	return context.Cause(ctx)
}
