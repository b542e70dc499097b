package session

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"slices"
	"sort"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/RoaringBitmap/roaring/v2"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/duck"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/rows"
)

const (
	// imageRows is the size of an image's records: what the engine's table function takes at once.
	imageRows = 2048
	// layerRatio is how many times larger a layer must be than the next one to stay apart from it.
	layerRatio = 4
	// leastLayer is the number of keys under which a layer is always merged with the next one.
	leastLayer = 256
	// imageIdle is how long an image is kept without a query.
	imageIdle = 10 * time.Minute
)

// imageSerial numbers layers and their sets of dead rows for the engine's cache.
var imageSerial atomic.Uint64

// images are the rows of views and temporary tables as Arrow records, for the analytical engine.
type images struct {
	mu struct {
		sync.Mutex
		byID map[relationID]*image
	}
}

// image is a relation's rows at one Position. The next image shares its layers: a change marks the old rows dead and adds a
// small layer, so only that layer is encoded and sent. Small layers are merged as in an LSM tree.
type image struct {
	// at is the heap's Position, changed that of the relation's last change.
	at, changed log.Position
	layers      []layer
	used        time.Time // guarded by images.mu
}

// layer is rows in the order of their keys.
type layer struct {
	duck.Inline
	keyBytes []byte
	// The key i is keyBytes[keyAt[i]:keyAt[i+1]]. Its rows are from rowAt[i] to rowAt[i+1]: several in a view with equal rows.
	keyAt []int
	rowAt []uint32
}

func (l *layer) keys() int { return len(l.keyAt) - 1 }

func (l *layer) key(i int) []byte { return l.keyBytes[l.keyAt[i]:l.keyAt[i+1]] }

// of gives the rows that r has of a relation, which changed last at a Position. history is the store whose undo records say what
// has changed; nil: there are none. The records live as long as somebody holds them.
func (im *images) of(ctx context.Context, r heap.Reader, history *heap.Store, rel *catalog.Relation, changed log.Position) ([]duck.Inline, error) {
	im.mu.Lock()
	have := im.mu.byID[rel.ID]
	im.mu.Unlock()
	if have == nil || have.changed != changed {
		next := &image{at: r.Position(), changed: changed}
		b := newLayerBuilder(ctx, rel)
		var keys [][]byte
		var err error
		if next.layers, keys = have.without(history, rel, next.at); len(next.layers) == 0 {
			err = b.addAll(r)
		} else {
			err = b.addKeys(r, keys)
		}
		if err != nil {
			return nil, err
		}
		next.layers = append(next.layers, b.finish())
		have = next
	}
	im.keep(rel.ID, have)
	inline := make([]duck.Inline, len(have.layers))
	for i, l := range have.layers {
		inline[i] = l.Inline
	}
	return inline, nil
}

// keep notes the use of an image, and drops those that are idle.
func (im *images) keep(id relationID, used *image) {
	im.mu.Lock()
	defer im.mu.Unlock()
	if im.mu.byID == nil {
		im.mu.byID = map[relationID]*image{}
	}
	if old := im.mu.byID[id]; old == nil || old.changed.Less(used.changed) {
		im.mu.byID[id] = used
	}
	used.used = time.Now()
	maps.DeleteFunc(im.mu.byID, func(_ relationID, old *image) bool { return used.used.Sub(old.used) > imageIdle })
}

// forget drops the image of a relation that has gone.
func (im *images) forget(id relationID) {
	im.mu.Lock()
	defer im.mu.Unlock()
	delete(im.mu.byID, id)
}

var errMostChanged = errors.New("reading all rows is cheaper than reading the changes")

// without gives the layers that the image at a later Position shares, and the sorted keys whose rows they lack there. It gives
// no layers when all rows must be read, or when that is cheaper.
func (m *image) without(history *heap.Store, rel *catalog.Relation, at log.Position) (layers []layer, keys [][]byte) {
	if m == nil || history == nil || !m.at.Less(at) || m.layers[0].keys() < leastLayer {
		return nil, nil
	}
	err := history.Changes(rel.ID, m.at, at, func(d heap.Difference) error {
		if keys = append(keys, d.Key); len(keys)*layerRatio > m.layers[0].keys() {
			return errMostChanged
		}
		return nil
	})
	if err != nil { // also when the undo records are gone
		return nil, nil
	}
	layers = slices.Clone(m.layers)
	for i := range layers {
		layers[i].markDead(keys)
	}
	for ; len(layers) > 0; layers = layers[:len(layers)-1] {
		last := &layers[len(layers)-1]
		if last.keys() >= max(leastLayer, layerRatio*len(keys)) {
			break
		}
		for i := 0; i < last.keys() && len(layers) > 1; i++ {
			if last.Deleted.Rows == nil || !last.Deleted.Rows.Contains(last.rowAt[i]) {
				keys = append(keys, last.key(i))
			}
		}
	}
	if len(layers) > 0 && layers[0].mostlyDead() {
		return nil, nil
	}
	slices.SortFunc(keys, bytes.Compare)
	return layers, keys
}

func (l *layer) mostlyDead() bool {
	return l.Deleted.Rows != nil && 2*l.Deleted.Rows.GetCardinality() > uint64(l.rowAt[l.keys()])
}

// markDead marks the rows of some keys in a new set: older images keep theirs.
func (l *layer) markDead(keys [][]byte) {
	dead := roaring.New()
	for _, key := range keys {
		i, found := sort.Find(l.keys(), func(i int) int { return bytes.Compare(key, l.key(i)) })
		if found && (l.Deleted.Rows == nil || !l.Deleted.Rows.Contains(l.rowAt[i])) {
			dead.AddRange(uint64(l.rowAt[i]), uint64(l.rowAt[i+1]))
		}
	}
	if dead.IsEmpty() {
		return
	}
	if l.Deleted.Rows != nil {
		dead.Or(l.Deleted.Rows)
	}
	l.Deleted = duck.Deleted{Rows: dead, Version: imageSerial.Add(1)}
}

// layerBuilder makes a layer from the heap's keys and values, in the keys' order.
type layerBuilder struct {
	ctx     context.Context
	rel     *catalog.Relation
	builder *row.Builder
	layer   layer
}

func newLayerBuilder(ctx context.Context, rel *catalog.Relation) *layerBuilder {
	return &layerBuilder{ctx, rel, row.NewBuilder(nil, rel.RowSchema()), layer{keyAt: []int{0}, rowAt: []uint32{0}}}
}

func (b *layerBuilder) addAll(r heap.Reader) (err error) {
	it := r.Scan(b.rel.ID, nil, nil, false)
	for err == nil && it.Next() {
		err = b.add(it.Key(), it.Value())
	}
	return errors.Join(err, it.Err(), it.Close())
}

func (b *layerBuilder) addKeys(r heap.Reader, keys [][]byte) error {
	for _, key := range keys {
		value, found, err := r.Get(b.rel.ID, key)
		if found {
			err = b.add(key, value)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (b *layerBuilder) add(key, value []byte) (err error) {
	times := int64(1)
	if !b.rel.Keyed() {
		if times, value, err = heap.SplitWeight(value); err != nil || times <= 0 {
			return err
		}
	}
	values, err := rows.Decode(b.rel, value)
	if err != nil {
		return err
	}
	l := &b.layer
	l.rowAt = append(l.rowAt, l.rowAt[l.keys()]+uint32(times))
	l.keyBytes = append(l.keyBytes, key...)
	l.keyAt = append(l.keyAt, len(l.keyBytes))
	for ; times > 0 && err == nil; times-- {
		if b.builder.AppendRow(values); b.builder.Len() == imageRows {
			l.Records, err = append(l.Records, b.builder.NewRecord()), b.ctx.Err()
		}
	}
	return err
}

func (b *layerBuilder) finish() layer {
	if b.builder.Len() > 0 {
		b.layer.Records = append(b.layer.Records, b.builder.NewRecord())
	}
	if b.layer.keys() >= leastLayer { // a smaller one lasts until the next change, and is cheap to send
		b.layer.CacheKey = "layer" + strconv.FormatUint(imageSerial.Add(1), 10)
	}
	return b.layer
}
