package route

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/duck"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/rows"
)

const (
	// imageRows is the size of an image's records: what the engine's table function takes at once.
	imageRows = 2048
	// minCachedRows is the number of rows under which an image is sent with each query.
	minCachedRows = 256
	// imageIdle is how long an image is kept without a query.
	imageIdle = 10 * time.Minute
	// An image may take 1/imageShare of the queries' memory. Sending it to the engine takes two more copies.
	imageShare = 4
	// The cache has room for keptImages images of the greatest size.
	keptImages = 2
)

var errLargeImage = &duck.Unsupported{Reason: "a relation without a copy by column is too large for an image in memory"}

// imageSerial numbers images for the engine's cache.
var imageSerial atomic.Uint64

// imageCache caches the images of relations. An image is a copy of a relation's rows as Arrow records in memory. The analytical engine reads
// temporary tables that way, and views that have no copy (mirror) in the column store.
type imageCache struct {
	// maxImageBytes bounds the size of one image.
	maxImageBytes limit.Bytes
	mu            struct {
		sync.Mutex
		byID map[delta.RelationID]*image
	}
}

// image has a relation's rows as of its last change, which was at the Position changed.
type image struct {
	duck.Inline
	nan      []int // the decimal columns that have a NaN, which DuckDB cannot represent
	changed  log.Position
	size     limit.Bytes
	lastUsed time.Time // guarded by images.mu
}

// fill gives src an image of the rows that r has of a relation. changed is the Position of the relation's last change, and a cached image of
// that Position is reused. The records are freed when nothing refers to them.
func (im *imageCache) fill(ctx context.Context, src *duck.Source, r heap.Reader, rel *catalog.Relation, changed log.Position) error {
	im.mu.Lock()
	have := im.mu.byID[rel.ID]
	im.mu.Unlock()
	if have == nil || have.changed != changed {
		have = &image{changed: changed}
		if err := have.read(ctx, r, rel, im.maxImageBytes); err != nil {
			return err
		}
	}
	im.keep(rel.ID, have)
	src.Inline, src.NaNColumns = []duck.Inline{have.Inline}, have.nan
	src.Widest = func(column int) (int64, int64) { return columnar.WidestOfRecords(have.Records, column) }
	return nil
}

// keep notes the use of an image, and drops those that are idle, and the least recently used ones that exceed the cache.
func (im *imageCache) keep(id delta.RelationID, used *image) {
	im.mu.Lock()
	defer im.mu.Unlock()
	if im.mu.byID == nil {
		im.mu.byID = map[delta.RelationID]*image{}
	}
	if old := im.mu.byID[id]; old == nil || old.changed.Less(used.changed) {
		im.mu.byID[id] = used
	}
	used.lastUsed = time.Now()
	maps.DeleteFunc(im.mu.byID, func(_ delta.RelationID, old *image) bool { return used.lastUsed.Sub(old.lastUsed) > imageIdle })
	var total limit.Bytes
	for _, kept := range im.mu.byID {
		total += kept.size
	}
	if total <= keptImages*im.maxImageBytes {
		return
	}
	byUse := func(a, b delta.RelationID) int { return im.mu.byID[a].lastUsed.Compare(im.mu.byID[b].lastUsed) }
	for _, oldest := range slices.SortedFunc(maps.Keys(im.mu.byID), byUse) {
		if total <= keptImages*im.maxImageBytes {
			break
		}
		total -= im.mu.byID[oldest].size
		delete(im.mu.byID, oldest)
	}
}

// forget drops the image of a relation that has gone.
func (im *imageCache) forget(id delta.RelationID) {
	im.mu.Lock()
	defer im.mu.Unlock()
	delete(im.mu.byID, id)
}

func (m *image) read(ctx context.Context, r heap.Reader, rel *catalog.Relation, room limit.Bytes) (err error) {
	b := row.NewBuilder(nil, rel.RowSchema())
	defer b.Release()
	var values row.Row
	it := r.Scan(rel.ID, nil, nil, false)
	for err == nil && it.Next() {
		times, encoded := int64(1), it.Value()
		if !rel.Keyed() { // Equal rows are stored once, with their number.
			times, encoded, err = heap.SplitWeight(encoded)
		}
		if err == nil {
			values, err = rows.DecodeBorrowed(rel, encoded, values)
		}
		for ; times > 0 && err == nil; times-- {
			m.size += limit.Bytes(len(encoded) + 8*len(values))
			if m.size > room {
				return errors.Join(asDeclined(errLargeImage), it.Close())
			}
			b.AppendRow(values)
			if b.Len() == imageRows {
				m.Records = append(m.Records, b.NewRecord())
				err = ctx.Err()
			}
		}
	}
	if len(m.Records) > 0 || b.Len() >= minCachedRows {
		m.CacheKey = "image" + strconv.FormatUint(imageSerial.Add(1), 10)
	}
	if b.Len() > 0 {
		m.Records = append(m.Records, b.NewRecord())
	}
	for _, rec := range m.Records {
		m.nan = columnar.AppendNaNColumns(m.nan, rec)
	}
	return errors.Join(err, it.Err(), it.Close())
}
