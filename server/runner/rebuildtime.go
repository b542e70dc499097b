package runner

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/catalog"
)

// Whether a stream's row is late depends on the time events in log.TimeTopic, which record when the server was stopped or waiting. This file
// finds the streams that a replay cannot process correctly, because the log has lost the time events for some of their records.

// LacksTime completes an error message about a stream that FindUntimed returns. It follows the stream's name.
const LacksTime = "lacks the events of " + log.TimeTopic + " that decided which of its rows were late"

// FindUntimed returns the streams for which a replay could not tell which rows were late. Such a stream has a watermark that decides the rows
// of a view, and has records older than the first remaining event in log.TimeTopic. Without the lost events, a replay would take a period in
// which the server was stopped or waiting as a period in which the stream was idle, and would drop punctual rows as late.
func FindUntimed(ctx context.Context, l log.Log) ([]delta.RelationID, error) {
	c, err := readLineage(ctx, l)
	if err != nil {
		return nil, err
	}
	return c.findUntimed(ctx)
}

func (c *lineage) findUntimed(ctx context.Context) (lost []delta.RelationID, _ error) {
	inputs := map[delta.RelationID]bool{}
	for _, rel := range c.relations {
		// Watermarks decide the rows of views with emit = 'on_window_close' (Final), and of those with temporal joins or late rows (Temporal).
		if rel.Final || rel.Temporal {
			c.markInputs(rel, inputs)
		}
	}
	if len(inputs) == 0 {
		return nil, nil
	}
	since, err := c.findTimeStart(ctx)
	if err != nil || since.IsZero() {
		return nil, err
	}
	for _, id := range slices.Sorted(maps.Keys(inputs)) {
		rel := c.relations[id]
		if rel.Kind == catalog.Stream && rel.Options["watermark"] != "" && c.mayHaveRecordsAt(rel.Topic, since) {
			lost = append(lost, id)
		}
	}
	return lost, nil
}

// findTimeStart returns the Position from which log.TimeTopic has all its events. It is zero if no event has been removed.
func (c *lineage) findTimeStart(ctx context.Context) (log.Position, error) {
	topic, _ := c.log.Topic(log.TimeTopic)
	p := log.Partition{Topic: topic.ID}
	bounds, _ := c.log.Bounds(p) // The bounds are zero if the server has never started.
	if bounds.End == 0 {
		return log.Position{}, nil
	}
	// If offset 0 can still be read, no event has been removed.
	_, err := c.log.Read(ctx, p, 0, log.ReadLimit{MaxBytes: 1, IncludeDeleted: true})
	if !errors.Is(err, log.ErrOffsetOutOfRange) {
		return log.Position{}, err
	}
	bounds, _ = c.log.Bounds(p) // In an external Kafka cluster, the read above has updated the start offset.
	// If all events have been removed, the topic is complete only from the log's end on.
	if bounds.Start >= bounds.End {
		return c.log.End(), nil
	}
	return c.log.PositionOf(p, bounds.Start)
}

// mayHaveRecordsAt reports whether a topic had received any record by the Position at. It returns true if the log cannot tell.
func (c *lineage) mayHaveRecordsAt(id log.TopicID, at log.Position) bool {
	topic, _ := c.log.TopicByID(id)
	for i := range topic.Partitions {
		if end, err := c.log.EndAt(log.Partition{Topic: id, Index: i}, at); err != nil || end > 0 {
			return true
		}
	}
	return false
}
