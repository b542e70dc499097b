package exchange

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/dist"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/views/catalog"
)

// The partial results of a view must come from the same Position in all shards. This file makes the shards keep a snapshot at such a Position,
// and asks them which views have reached it. It then announces the new watermarks of those views in the log, and calls copyViews to copy their
// rows.

// survey holds a snapshot open in every shard, at one shared cut (a Position at which all nodes have a snapshot). It lasts until the partial
// results of its views have been copied as of that Position. A slow view stays with its survey while the other views move on to later surveys,
// because the slow view might never reach the newest cut.
type survey struct {
	*dist.Team
	// groups has the views whose results have yet to be copied. status is the shards' last report on those views.
	groups []group
	status map[delta.RelationID]dist.ViewStatus
	// awaited has the partitions that, when the survey began, had records on their way to the log. It is a copy from that time, because status
	// does not reflect the records that have arrived since.
	awaited awaitedPartitions
	// through has, for each view, the Position up to which its copied results will reflect its input. It is nil unless this survey follows an
	// announcement of watermarks. It then comes from the earlier survey that supplied those watermarks (see findThrough), because the input
	// has taken effect only up to that survey's Position.
	through map[int64]log.Position
}

// beginSurvey makes every shard hold a snapshot at the newest Position that all nodes can read. It returns a survey of those snapshots, to
// which the caller adds the views.
func (e *exchange) beginSurvey(ctx context.Context) (*survey, error) {
	team, err := e.Shards.Convene(ctx, e.Versions, e.at)
	if err != nil {
		return nil, err
	}
	e.at = team.Version.At
	// The keys of the copied rows contain the shard's number. After a change in the number of shards, all rows must therefore be compared.
	if team.Size() != e.shards {
		e.shards = team.Size()
		clear(e.copiedAt)
	}
	return &survey{Team: team, awaited: awaitedPartitions{offsets: maps.Clone(e.awaited.offsets)}}, nil
}

// resume copies the results of the slow views that have reached the snapshots kept for them in e.pendingSurveys. If a view's definition or the
// number of shards has changed, it removes the view's group from the survey, so that the group starts over at a newer Position.
func (e *exchange) resume(ctx context.Context) error {
	// Each survey is visited once. advance appends it to e.pendingSurveys again if some of its views are still behind.
	for range len(e.pendingSurveys) {
		s, now := e.pendingSurveys[0], e.Catalog.Current()
		e.pendingSurveys = e.pendingSurveys[1:]
		s.groups = slices.DeleteFunc(s.groups, func(g group) bool {
			return s.Size() != e.shards || slices.ContainsFunc(g, func(id delta.RelationID) bool { return s.Version.Catalog.Version(id) != now.Version(id) })
		})
		if len(s.groups) == 0 {
			s.Release()
			continue
		}
		// The smallest timeout makes the shards answer at once. With a timeout of 0 they would wait for every view.
		if err := e.advance(ctx, s, time.Nanosecond); err != nil {
			return err
		}
	}
	return nil
}

// isBehind reports whether a view in g still has results to be copied from an earlier snapshot, in e.pendingSurveys.
func (e *exchange) isBehind(g group) bool {
	return slices.ContainsFunc(e.pendingSurveys, func(s *survey) bool { return slices.ContainsFunc(s.groups, g.overlaps) })
}

// advance copies the results of the views that have reached the Position of s in all shards. If other views remain, it adds s to
// e.pendingSurveys, and otherwise releases s. A shard does not wait for a view that lags by timeout or more.
func (e *exchange) advance(ctx context.Context, s *survey, timeout time.Duration) error {
	ready, err := s.takeReady(ctx, e.Catalog, timeout)
	if err == nil {
		err = e.exchangeReady(ctx, s, ready)
	}
	if err == nil && len(s.groups) > 0 {
		e.pendingSurveys = append(e.pendingSurveys, s)
	} else {
		s.Release()
	}
	return err
}

// takeReady asks the shards for the status of the views in s.groups. It removes and returns each group all of whose views have reached the
// survey's Position in every shard.
func (s *survey) takeReady(ctx context.Context, c *catalog.Catalog, timeout time.Duration) (ready []group, err error) {
	snap := s.Version.Catalog
	request := dist.StatusRequest{Only: findInShards(snap, s.groups...), Patience: timeout}
	if len(request.Only) > 0 {
		if s.status, err = s.Status(ctx, c, request); err != nil {
			return nil, err
		}
	}
	var rest []group
	for _, g := range s.groups {
		if slices.ContainsFunc(findInShards(snap, g), func(id delta.RelationID) bool { return s.status[id].Behind }) {
			rest = append(rest, g)
		} else {
			ready = append(ready, g)
		}
	}
	s.groups = rest
	return ready, nil
}

// exchangeReady copies the shards' partial results of the views in ready. If the watermarks of those views have moved, it first announces the
// watermarks in a new record of the log. It then copies the rows as of that record's Position, so that they reflect the new watermarks.
func (e *exchange) exchangeReady(ctx context.Context, s *survey, ready []group) error {
	// This survey follows an announcement, so its watermarks are not announced a second time.
	if s.through != nil {
		return e.copyViews(ctx, s, ready, s.through)
	}
	through, err := e.findThrough(s.Version)
	if err != nil {
		return err
	}
	list := e.findAnnouncements(s, ready)
	if list == nil {
		return e.copyViews(ctx, s, ready, through)
	}
	at, err := e.appendCut(ctx, list)
	if err != nil {
		return err
	}
	e.at = at
	next, err := e.beginSurvey(ctx)
	if err != nil {
		return err
	}
	next.groups, next.through = ready, through
	return e.advance(ctx, next, slowAfter)
}

// findAnnouncements returns the new watermarks of the views in ready, computed from all shards' reports. It sets e.waitsForTime if the passing
// of time alone may move one of those watermarks.
func (e *exchange) findAnnouncements(s *survey, ready []group) (all []ivm.Announcement) {
	for _, id := range findInShards(s.Version.Catalog, ready...) {
		// A view that has stopped in a shard has not read that shard's partitions, so its watermark must not move.
		if status := s.status[id]; status.Trouble.Stopped == "" {
			list, waits := ivm.Announce(id, status.Times, s.Version.Catalog, s.Version.Time, s.awaited.has)
			all = append(all, list...)
			e.Holds.note(s.Version, id, status.Times)
			e.waitsForTime = e.waitsForTime || waits
		}
	}
	return all
}
