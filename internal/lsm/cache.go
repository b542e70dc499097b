package lsm

import (
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/internal/workers"
)

// Cache has the blocks, the open files and the filter of keys (filter.go) that several Maps share.
type Cache struct {
	blocks *pebble.Cache
	files  *pebble.FileCache
	layout Layout
	filter atomic.Pointer[filter]
	// maps counts the Maps that were opened.
	maps atomic.Uint64
}

// CacheSizes are the sizes of the parts of a Cache.
type CacheSizes struct {
	Blocks, Filter limit.Bytes
	// Files is the number of files that stay open; 0: a tenth of the process's descriptors, within the bounds below.
	Files int
}

// A search for many keys visits all files of a Map in turn, so it opens most of them again if fewer stay open. That costs more than the
// search itself. Each open file takes about a kilobyte of memory.
const leastOpenFiles, mostOpenFiles = 200, 4000

// NewCache returns an empty Cache. All its Maps have one Layout.
func NewCache(sizes CacheSizes, layout Layout) *Cache {
	if sizes.Files == 0 {
		sizes.Files = min(max(vfs.Descriptors()/10, leastOpenFiles), mostOpenFiles)
	}
	shards := max(min(workers.Cores(), sizes.Files/leastOpenFiles), 1)
	c := &Cache{blocks: pebble.NewCache(int64(sizes.Blocks)), files: pebble.NewFileCache(shards, sizes.Files), layout: layout}
	c.filter.Store(newFilter(sizes.Filter, 0))
	return c
}

// Close frees the Cache once its Maps are closed.
func (c *Cache) Close() {
	c.files.Unref()
	c.blocks.Unref()
}

// OpenMap is the package's OpenMap for a Map that is read by key, and written in long ascending runs. The Map's own memory holds only its
// writes. A read of a missing key is cheap as long as the filter has some bits for each key. Only the writer may read, and only
// with Get, Find and Scan.
func (c *Cache) OpenMap(fs vfs.FS, dir string, memory limit.Bytes, checkpoint ...string) (*Map, error) {
	return openMap(fs, dir, memory, c, checkpoint)
}
