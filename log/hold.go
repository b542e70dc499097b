package log

import (
	"context"
	"time"
)

// A backup continues from the end of the previous backup in its repository, so the log must keep what was appended since. It does so with a
// pin (Log.Pin): a named Position after which no data is removed. The pin of a backup repository is called a hold.

// HoldPrefix, followed by a repository's URL, is the holder name of a pin (Log.Pin) that keeps what the next backup into that repository
// needs. Such a pin only keeps files: retention still advances the start offsets of partitions.
const HoldPrefix = "backup "

// TransientPrefix begins the holder name of a pin that does not survive a restart.
const TransientPrefix = "running "

// Hold keeps the log's files after a backup from being removed, so that the next backup into the same repository leaves no gap.
type Hold struct {
	Repo  string
	After Position
	// Since is the commit time of the first append that the hold keeps, or zero if there is none yet.
	Since time.Time
	// Bytes is the size of the segments that the hold keeps although their records have expired or their topic was dropped.
	Bytes int64
}

// Holder is a Log that keeps its records after a backup for the next one.
type Holder interface {
	// Holds lists the holds by repository.
	Holds() []Hold
	// Release ends the hold for a repository, durably. Errors: NotFound.
	Release(ctx context.Context, repo string) error
}

// TopicPinner is a Log whose pins can concern single topics.
type TopicPinner interface {
	// PinTopics is Pin for the records of some topics, each after its own Position. It replaces the pins of the holder's last call, and
	// leaves its pin of the whole log alone.
	PinTopics(holder string, after map[TopicID]Position)
}
