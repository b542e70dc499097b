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

// DuckDB, the analytical engine, normally reads the column store. A temporary table, or a materialized view without a copy in that store, is
// passed to it as an image instead: a copy of the relation's rows as Arrow records in memory. This file builds images, and caches each one
// until its relation changes.

const (
	// imageRows is the number of rows in each Arrow record of an image, which is as many as DuckDB's table function takes at once.
	imageRows = 2048
	// minCachedRows is the number of rows from which DuckDB caches an image. A smaller image is sent again with each query.
	minCachedRows = 256
	// imageIdle is how long an unused image stays in the cache.
	imageIdle = 10 * time.Minute
	// One image may take 1/imageShare of the memory for queries. The share is small because sending an image to DuckDB makes two more copies
	// of it.
	imageShare = 4
	// The cache has room for keptImages images of the greatest size.
	keptImages = 2
)

var errLargeImage = &duck.Unsupported{Reason: "a relation that is not in the column store is too large for an image in memory"}

// imageSerial generates the unique keys under which DuckDB caches images, the in-memory copies of relations.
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

// image is a copy of a relation's rows as Arrow records, for DuckDB. The field changed is the Position of the relation's last change in the
// copy.
type image struct {
	duck.Inline
	nan      []int // the decimal columns that have a NaN, which DuckDB cannot represent
	changed  log.Position
	size     limit.Bytes
	lastUsed time.Time // guarded by imageCache.mu
}

// fill gives DuckDB's source src an in-memory copy (an image) of a relation's rows, which it reads from r. The argument changed is the
// Position of the relation's last change, and a cached image with that Position is reused. The image needs no release, since it is freed
// when nothing refers to it.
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

// keep caches an image, unless the cache has a newer one for the relation, and marks it as used. It then evicts the images that have been
// unused for imageIdle, and the least recently used ones while the cache is too large.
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
		// A relation without a key stores equal rows once, together with their count.
		if !rel.Keyed() {
			times, encoded, err = heap.SplitWeight(encoded)
		}
		if err == nil {
			values, err = rows.DecodeBorrowed(rel, encoded, values)
		}
		for ; times > 0 && err == nil; times-- {
			// The size of a row in Arrow is estimated as its encoded bytes plus 8 bytes for each value.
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
	// DuckDB caches only an image that has a key. An image with a full record is always large enough for one.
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
