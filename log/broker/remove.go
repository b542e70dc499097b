package broker

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/segment"
)

// retire gives up the segments below the starts of their partitions that nobody who holds a pin has to see. Replay moves
// the starts again when the process ends before the snapshot.
func (f *flusher) retire() (gone segment.Retired) {
	starts, kept := f.removable(), f.kept()
	for p, start := range starts {
		if store := f.stores[p]; store != nil && start > 0 {
			gone = append(gone, store.Retire(start, kept)...)
		}
	}
	if len(gone) > 0 {
		f.removals.Add(1)
	}
	return gone
}

// purgeable are the dropped topics that nobody who holds a pin still has to see.
func (f *flusher) purgeable(c *checkpoint) map[log.TopicID]bool {
	gone := map[log.TopicID]bool{}
	lowest, pinned := f.pins.lowest()
	for _, d := range c.dropped {
		if !pinned || d.at.Sequence <= lowest.Sequence {
			gone[d.topic.ID] = true
		}
	}
	return gone
}

// each deletes segments one at a time.
func each(files segment.Retired) (remove []func() error) {
	for i := range files {
		remove = append(remove, files[i:i+1].Remove)
	}
	return remove
}

// later has files deleted that no snapshot names any more.
func (f *flusher) later(remove ...func() error) {
	f.mu.Lock()
	f.mu.toRemove = append(f.mu.toRemove, remove...)
	f.mu.Unlock()
	select {
	case f.removing <- struct{}{}:
	default:
	}
}

// remove deletes them one after the other: a terabyte takes minutes, in which nothing would be flushed. What fails is tried again with the
// next ones, what is left when ctx ends goes at the next start.
func (f *flusher) remove(ctx context.Context) {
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
		for _, remove := range files {
			if ctx.Err() != nil {
				return
			}
			if remove() != nil {
				failed = append(failed, remove)
			}
		}
		f.mu.Lock()
		f.mu.toRemove = append(failed, f.mu.toRemove...)
		f.mu.Unlock()
	}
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

// purge gives up the files of topics that the saved snapshot no longer names. The state forgets the topics once they have gone.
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
	f.later(each(files)...)
	f.later(func() error {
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

// forgetTopics lets dropped topics go that have no files any more.
func (d *durable) forgetTopics(gone map[log.TopicID]bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.mu.state.dropped = slices.DeleteFunc(d.mu.state.dropped, func(one droppedTopic) bool { return gone[one.topic.ID] })
}
