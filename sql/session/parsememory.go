package session

import (
	"context"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/sql/parse"
)

// The trees of a text take up to a hundred times its size, and cannot spill. So long texts take turns, and one that can never fit is refused.

const (
	// shortText is the length below which a text is parsed at once.
	shortText = 64 << 10
	// maxParseFactor bounds the memory for one text, in multiples of Options.Memory.
	maxParseFactor = 4
)

// parse splits a text into its statements. Errors: those of parse.Parse, and 53200.
func (d *Database) parse(text string) ([]*parse.Statement, error) {
	if len(text) < shortText || limit.Bytes(len(text)) > limit.SQLText || d.o.Memory == nil {
		return d.shapes.Parse(text)
	}
	need, share := parse.EstimateMemory(text), d.o.Memory.Size
	if need > maxParseFactor*share {
		return nil, errs.SQL(codes.OutOfMemory, "out of memory: parsing this text needs about %v, and may take %v", need, maxParseFactor*share).
			WithHint("Send fewer rows or statements at once, use COPY, or start the server with a larger --memory.")
	}
	// A turn ends with the parsing, which waits for nothing, so the wait needs no cancellation and cannot fail.
	turn := int64(min(need, share))
	_ = d.parseMemory.Acquire(context.Background(), turn)
	defer d.parseMemory.Release(turn)
	return d.shapes.Parse(text)
}
