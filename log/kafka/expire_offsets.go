package kafka

import (
	"context"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log/group"
)

const (
	// offsetsRetention is how long committed offsets that nobody uses are kept unless the Options say otherwise
	// (offsets.retention.minutes=10080).
	offsetsRetention = 7 * 24 * time.Hour
	// offsetsCheckInterval is the interval of the search for expired offsets (offsets.retention.check.interval.ms=600000).
	offsetsCheckInterval = 10 * time.Minute
)

// expire calls expireOffsets and reports its error.
func (c *coordinator) expire(ctx context.Context) {
	if err := c.expireOffsets(ctx); err != nil && ctx.Err() == nil {
		c.report(errs.New(errs.KindOf(err), "kafka: expiring unused offsets, retrying in %v: %w", offsetsCheckInterval, err))
	}
}

// expireOffsets durably deletes the offsets that have been unused for the retention period (KIP-211). In a group without members, the
// period counts from the commit or from when the group became empty, whichever is later. In a group with members, only offsets of topics
// that no member subscribes to expire, counted from the commit. Offsets of dropped topics expire at once. After a failure, the next call
// tries again.
func (c *coordinator) expireOffsets(ctx context.Context) error {
	for _, g := range c.list() {
		err := c.deleteOffsets(ctx, g.Name, func(d group.Group, offsets []group.Offset) ([]group.Offset, error) {
			if c.mu.committing[d.Name] > 0 {
				return nil, nil // a transaction is about to commit newer offsets
			}
			return slices.DeleteFunc(offsets, c.unexpiredFilter(d)), nil
		})
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil && c.describe(g.Name).State != group.Dead {
			return err
		}
	}
	return nil
}

// unexpiredFilter reports which offsets of a group have not expired. The caller holds mu.
func (c *coordinator) unexpiredFilter(d group.Group) func(group.Offset) bool {
	limit := c.clock.Now().Add(-c.retention)
	var read []string
	known := false
	if d.State != group.Empty {
		read, known = c.subscriptions(d)
	}
	return func(o group.Offset) bool {
		topic, ok := c.log.Topic(o.Topic)
		isRecreated := o.TopicID != [16]byte{} && o.TopicID != topic.ID
		switch since := time.UnixMilli(o.Time); {
		case !ok || isRecreated:
			return false
		case d.State == group.Empty:
			return since.After(limit) || d.Emptied.After(limit)
		case !known || slices.Contains(read, o.Topic):
			return true
		default:
			return since.After(limit)
		}
	}
}
