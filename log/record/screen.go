package record

import (
	"context"

	"github.com/miracledb/miracledb/log"
)

// Screen returns the leading batches of a read that a client may get. It fails with errs.Denied if that excludes the first.
type Screen func(ctx context.Context, p log.Partition, batches []byte) ([]byte, error)
