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

// The partial results of a view must come from the same Position in all shards. This file has the shards keep a snapshot (a version) at
// such a Position, and asks them which views have reached it. It then announces the new watermarks of those views in the log, and has their
// rows copied.

// survey is a shared cut, a Position at which all nodes have a version, that the shards keep open until the partial results of some views
// have been copied as of that cut. A slow view stays with its survey while the other views move on to later surveys, because the slow view
// might never reach the newest cut.
type survey struct {
	*dist.Team
	// groups have the views that are yet to be exchanged, and status is the shards' last answer about them.
	groups []group
	status map[delta.RelationID]dist.ViewStatus
	// awaited has the partitions that, at the cut, had records on their way to the log. Records that have arrived since then are not in the
	// status.
	awaited awaitedPartitions
	// through is nil unless the survey was started in order to copy rows after an announcement of watermarks. It is then the result of
	// findThrough for the earlier survey from which the watermarks came, because the input has taken effect only that far.
	through map[int64]log.Position
}

// beginSurvey has the shards keep their version at the newest shared cut open, and returns a survey of it that has no views yet.
func (e *exchange) beginSurvey(ctx context.Context) (*survey, error) {
	team, err := e.Shards.Convene(ctx, e.Versions, e.at)
	if err != nil {
		return nil, err
	}
	e.at = team.Version.At
	if team.Size() != e.shards {
		e.shards = team.Size()
		clear(e.copiedAt)
	}
	return &survey{Team: team, awaited: awaitedPartitions{offsets: maps.Clone(e.awaited.offsets)}}, nil
}

// resume continues the surveys that wait for slow views. A view starts over if its definition or the number of shards has changed.
func (e *exchange) resume(ctx context.Context) error {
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
		if err := e.advance(ctx, s, time.Nanosecond); err != nil { // The shards answer at once. With 0 they would wait for every view.
			return err
		}
	}
	return nil
}

// isBehind reports whether a view of g is in a survey that waits for slow views.
func (e *exchange) isBehind(g group) bool {
	return slices.ContainsFunc(e.pendingSurveys, func(s *survey) bool { return slices.ContainsFunc(s.groups, g.overlaps) })
}

// advance exchanges the views of a survey that have reached its cut in all shards. It keeps the survey for the others, or releases it.
// timeout is the lag from which a shard does not wait for a view.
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

// takeReady asks the shards for the status of the survey's views. It removes and returns the groups in which no view is behind.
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

// exchangeReady copies the shards' partial results of some groups of views. If their watermarks have moved, it first announces the
// watermarks in a new cut, and copies the rows in a survey of that cut.
func (e *exchange) exchangeReady(ctx context.Context, s *survey, ready []group) error {
	if s.through != nil {
		return e.copyViews(ctx, s, ready, s.through)
	}
	through, err := e.findThrough(s.Version)
	if err != nil {
		return err
	}
	list := e.findAnnouncements(s, ready)
	if list == nil || log.HasOlderMembers(e.Log) { // members of an earlier release would ignore announcements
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

// findAnnouncements returns the watermarks to announce for some groups, and sets e.waitsForTime if one of them waits for time to pass.
func (e *exchange) findAnnouncements(s *survey, ready []group) (all []ivm.Announcement) {
	for _, id := range findInShards(s.Version.Catalog, ready...) {
		if status := s.status[id]; status.Trouble.Stopped == "" { // a stopped view has not seen its shard's partitions
			list, waits := ivm.Announce(id, status.Times, s.Version.Catalog, s.Version.Time, s.awaited.has)
			all = append(all, list...)
			e.waitsForTime = e.waitsForTime || waits
		}
	}
	return all
}
