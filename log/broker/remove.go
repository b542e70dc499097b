package broker

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"slices"
	"strings"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/segment"
)

// A file may be deleted only after a durable snapshot no longer names it, because recovery opens every file that the snapshot names. At each
// checkpoint the flusher therefore first takes segments and dropped topics out of its state (retire, purgeableTopics), then saves the snapshot, and
// then queues the deletions (removeLater). A separate goroutine performs them (removeLoop).

// retire detaches and returns the segments that are below their partition's start offset and that no reader has pinned. It does not delete their
// files. If the process ends before the next snapshot, recovery moves the start offsets again.
func (f *flusher) retire() (gone segment.Retired) {
	for p, start := range f.removable() {
		if store := f.stores[p]; store != nil && start > 0 {
			gone = append(gone, store.Retire(start, f.removableThrough(p.Topic))...)
		}
	}
	if len(gone) > 0 {
		f.removals.Add(1)
	}
	return gone
}

// purgeableTopics returns the dropped topics whose files may be deleted, because no reader has pinned a Position before the drop.
func (f *flusher) purgeableTopics(c *checkpoint) map[log.TopicID]bool {
	gone := map[log.TopicID]bool{}
	for _, d := range c.dropped {
		if f.pins.havePassed(d) {
			gone[d.topic.ID] = true
		}
	}
	return gone
}

// removeFuncs returns one function for each file, which deletes it.
func removeFuncs(files segment.Retired) (remove []func() error) {
	for i := range files {
		remove = append(remove, files[i:i+1].Remove)
	}
	return remove
}

// removeLater queues the deletion of files that no snapshot names any more.
func (f *flusher) removeLater(remove ...func() error) {
	f.mu.Lock()
	f.mu.toRemove = append(f.mu.toRemove, remove...)
	f.mu.Unlock()
	select {
	case f.removing <- struct{}{}:
	default:
	}
}

// awaitRemovals waits until all queued deletions have been tried, and returns the error of one that has left its file behind.
func (f *flusher) awaitRemovals(ctx context.Context) error {
	tried := make(chan error, 1)
	// The queue runs in order, so this function, which deletes nothing, runs after all deletions that were queued before it.
	f.removeLater(func() error {
		tried <- f.removalFailure
		return nil
	})
	select {
	case err := <-tried:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// removeLoop runs the queued deletions of files in order, until ctx ends. It has its own goroutine, because deleting a terabyte takes minutes, and
// would block the flusher for that long. A failed deletion is retried when further deletions are queued. Files that remain at shutdown are deleted
// at the next start.
func (f *flusher) removeLoop(ctx context.Context) {
	for {
		select {
		case <-f.removing:
		case <-ctx.Done():
			return
		}
		f.mu.Lock()
		files := f.mu.toRemove
		f.mu.toRemove = nil
		f.mu.Unlock()
		var failed []func() error
		f.removalFailure = nil
		for _, remove := range files {
			if ctx.Err() != nil {
				return
			}
			if err := remove(); err != nil && !errors.Is(err, fs.ErrNotExist) {
				f.removalFailure = err
				failed = append(failed, remove)
			}
		}
		f.mu.Lock()
		f.mu.toRemove = append(failed, f.mu.toRemove...)
		f.mu.Unlock()
	}
}

// partitionDirName matches the name of a partition's directory: the topic id and the partition index, as Options.segments formats them.
var partitionDirName = regexp.MustCompile(`^[0-9a-f]{32}-[0-9]+$`)

// findUnclaimed lists in f.unclaimed the partition directories that the snapshot does not name, because they were created after it. The replay of
// the journal may divide their records among files differently than before the crash. Leftover files would then keep records that an erasure never
// reaches. Each such directory is therefore cleaned when the replay first writes to it, or else removed at the end of the replay.
func (f *flusher) findUnclaimed() error {
	names, err := f.opts.FS.List(f.dirs.partitions)
	if err != nil {
		return fmt.Errorf("log: %w", err)
	}
	f.unclaimed = map[string]bool{}
	for _, name := range names {
		if partitionDirName.MatchString(name) {
			f.unclaimed[f.opts.FS.PathJoin(f.dirs.partitions, name)] = true
		}
	}
	for p := range f.stores {
		delete(f.unclaimed, f.opts.segments(f.dirs, p).Dir)
	}
	return nil
}

// removeUnclaimed deletes the partition directories that neither the snapshot names nor the replay has written to. If a cluster member later
// applies more of its journal, it creates them again.
func (f *flusher) removeUnclaimed() error {
	for dir := range f.unclaimed {
		if err := f.opts.FS.RemoveAll(dir); err != nil {
			return fmt.Errorf("log: %w", err)
		}
	}
	f.unclaimed = nil
	return nil
}

// removeTopic deletes all that is left of a topic's files.
func (f *flusher) removeTopic(id log.TopicID) error {
	names, err := f.opts.FS.List(f.dirs.partitions)
	if err != nil {
		return fmt.Errorf("log: %w", err)
	}
	for _, name := range names {
		if strings.HasPrefix(name, id.String()+"-") {
			if err := f.opts.FS.RemoveAll(f.opts.FS.PathJoin(f.dirs.partitions, name)); err != nil {
				return fmt.Errorf("log: %w", err)
			}
		}
	}
	return nil
}

// purge queues the deletion of the dropped topics that the saved snapshot no longer names. The state forgets them once their files are gone.
func (f *flusher) purge(gone map[log.TopicID]bool) error {
	if len(gone) == 0 {
		return nil
	}
	var files segment.Retired
	for p, store := range f.stores {
		if !gone[p.Topic] {
			continue
		}
		f.durable.mu.Lock()
		delete(f.durable.mu.partitions, p)
		f.durable.mu.Unlock()
		dropped, err := store.Drop()
		if err != nil {
			return err
		}
		files = append(files, dropped...)
		delete(f.stores, p)
	}
	f.removals.Add(1)
	f.removeLater(removeFuncs(files)...)
	f.removeLater(func() error {
		for id := range gone {
			if err := f.removeTopic(id); err != nil {
				return err
			}
		}
		f.durable.forgetTopics(gone)
		return nil
	})
	return nil
}

// forgetTopics removes dropped topics from the state, once they have no files.
func (d *durable) forgetTopics(gone map[log.TopicID]bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.mu.state.dropped = slices.DeleteFunc(d.mu.state.dropped, func(one droppedTopic) bool { return gone[one.topic.ID] })
}
