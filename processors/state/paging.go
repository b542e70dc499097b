package state

import (
	"encoding/binary"
	"math"
	"slices"

	"github.com/miracledb/miracledb/internal/errs"
)

// An ordered multiset (Ordered) that is too large to be read back from disk at once is evicted in pages. A page is a run of consecutive
// entries on disk. In the multiset, one entry called a stub replaces the page: it has the page's first key, and its count encodes the
// page's id. Runs of stubs become pages in turn, so the pages form a tree. A search or a traversal that meets a stub moves its page back
// into memory, except for a Scan.

const (
	// stubsBelow tells stubs from ordinary entries: a stub's count, which is math.MinInt64 plus the page's id, is below it.
	stubsBelow = math.MinInt64 / 2
	// The id of a page is a serial number, followed by levelBits bits with its height in the tree.
	levelBits = 6
	// A page has at least pageEntries entries, unless its run is shorter. Smaller pages would save little, because the stub repeats the
	// first key.
	pageEntries = 8
	pageBytes   = 1 << 10
	// recordPages is the size, in pages, up to which a multiset is evicted whole.
	recordPages = 16
	// nodeBytes is about what an entry takes in memory beside its key.
	nodeBytes = 40
)

// Pages has the pages of all multisets of one operator.
type Pages struct {
	cold Cold
	// serial is the highest serial number that is used or reserved, and unused how many of the last serialBlock numbers are left.
	serial, unused uint64
	bytes          int
}

// NewPages returns the pages in a part of an operator's evicted state.
func NewPages(c Cold) *Pages {
	p := &Pages{cold: c, bytes: min(pageBytes, max(c.largeKeyBytes/recordPages, 1))}
	c.Peek(nil, nil, func(key, _ []byte) bool {
		p.serial = ^binary.BigEndian.Uint64(key) >> levelBits
		return false
	})
	return p
}

// serialBlock is how many serial numbers are reserved at once.
const serialBlock = 1 << 20

// newSerial returns an unused serial number. The numbers of a block descend, so that the keys of consecutive pages ascend, and the Backing
// can store them without sorting and merging them.
func (p *Pages) newSerial() uint64 {
	if p.unused == 0 {
		p.serial += serialBlock
		p.unused = serialBlock
	}
	next := p.serial - serialBlock + p.unused
	p.unused--
	return next
}

// pageKey returns the key on disk of a stub's page. It inverts the id, so that NewPages finds the highest serial number in the first key.
func pageKey(stub int64) []byte {
	return binary.BigEndian.AppendUint64(nil, ^uint64(stub-math.MinInt64))
}

// levelOf returns the height of the page on disk that an entry with this count stands for, or 0 for an ordinary entry.
func levelOf(count int64) int {
	if count >= stubsBelow {
		return 0
	}
	return int(count & (1<<levelBits - 1))
}

// read returns the page on disk that a stub entry stands for. stub is that entry's count.
func (p *Pages) read(stub int64) []byte {
	page, err := p.cold.backing.Get(p.cold.fullKey(pageKey(stub)))
	if err == nil && page == nil {
		err = errs.New(errs.Unavailable, "a page is missing")
	}
	must(err)
	return page
}

// take reads a page and deletes it.
func (p *Pages) take(stub int64) []byte {
	page := p.read(stub)
	p.cold.Delete(pageKey(stub))
	return page
}

// drop deletes the page on disk that a stub entry stands for, and the pages to which that page refers.
func (p *Pages) drop(stub int64) {
	for page := p.take(stub); len(page) > 0; {
		var count int64
		count, _, page = decodeEntry(page)
		if count < stubsBelow {
			p.drop(count)
		}
	}
}

func appendEntryHead(dst []byte, count int64, length int) []byte {
	return binary.AppendVarint(binary.AppendVarint(dst, count), int64(length))
}

// decodeEntry reads the first of some encoded entries.
func decodeEntry(entries []byte) (count int64, key, rest []byte) {
	count, n := binary.Varint(entries)
	length, m := binary.Varint(entries[n:])
	entries = entries[n+m:]
	return count, entries[:length], entries[length:]
}

// pack writes each run of encoded entries below a level to pages of that level. It returns the entries with each page replaced by a stub,
// which is one entry that refers to the page, and their number.
func (p *Pages) pack(entries []byte, level int) (packed []byte, left int) {
	var ends []int // of the entries of a run that begins at start
	start := 0
	endRun := func() {
		for len(ends) > 0 {
			n, _ := slices.BinarySearch(ends, start+p.bytes)
			n = max(n, pageEntries)
			// A short remainder joins the last page. Otherwise a full page would split again at each insertion.
			if 2*n > len(ends) {
				n = len(ends)
			}
			packed = p.appendPage(packed, entries[start:ends[n-1]], n, level)
			start, ends = ends[n-1], ends[n:]
			left++
		}
	}
	for rest := entries; len(rest) > 0; {
		var count int64
		count, _, rest = decodeEntry(rest)
		end := len(entries) - len(rest)
		if levelOf(count) < level {
			ends = append(ends, end)
			continue
		}
		// A stub that is already at this level or above ends the run. As a run of its own, it is kept unchanged.
		endRun()
		ends = append(ends, end)
		endRun()
	}
	endRun()
	return packed, left
}

// appendPage writes n entries as a page, and appends to dst the entry that refers to that page (its stub). A single entry needs no page,
// and is appended itself.
func (p *Pages) appendPage(dst, entries []byte, n, level int) []byte {
	if n == 1 {
		return append(dst, entries...)
	}
	stub := math.MinInt64 + int64(p.newSerial()<<levelBits) + int64(level)
	p.cold.Put(pageKey(stub), entries)
	_, first, _ := decodeEntry(entries)
	return append(appendEntryHead(dst, stub, len(first)), first...)
}

// Attach tells the multisets where their pages are.
func (o *Ordered) Attach(p *Pages) { o.pages = p }

// Reset frees all multisets. Their pages stay, so each multiset must have been saved by AppendSet.
func (o *Ordered) Reset() { *o = Ordered{pages: o.pages} }

// AppendSet appends the counts and keys of a multiset, and a zero. After Attach it writes most of a large multiset to pages. A Commit and
// a Reset must then follow.
func (o *Ordered) AppendSet(dst []byte, root uint32) []byte {
	// The lowest pages of a very large multiset are written during the traversal, so that the multiset is not in memory twice.
	const unpackedPages = 256
	start, count := len(dst), 0
	unpacked, packedCount := start, 0 // The first packedCount entries, which end at dst[unpacked], have been packed.
	o.each(root, func(n uint32) {
		dst = o.AppendKey(appendEntryHead(dst, o.nodes[n].count, o.KeyLen(n)), n)
		count++
		if o.pages != nil && len(dst)-unpacked > unpackedPages*o.pages.bytes && count-packedCount >= 4*pageEntries {
			packed, left := o.pages.pack(dst[unpacked:], 1)
			dst = append(dst[:unpacked], packed...)
			unpacked, packedCount = len(dst), packedCount+left
			count = packedCount
		}
	})
	for level := 1; o.pages != nil && count > 1 && len(dst)-start > recordPages*o.pages.bytes; level++ {
		var packed []byte
		packed, count = o.pages.pack(dst[start:], level)
		dst = append(dst[:start], packed...)
	}
	return append(dst, 0)
}

// each calls f for all nodes in order, and reads no page.
func (o *Ordered) each(t uint32, f func(n uint32)) {
	for ; t != 0; t = o.nodes[t].right {
		o.each(o.nodes[t].left, f)
		f(t)
	}
}

// Exceeds reports whether the keys that a multiset has in memory take more than so many bytes. It stops counting at that limit.
func (o *Ordered) Exceeds(root uint32, bytes int) bool { return o.subtractKeys(root, bytes) < 0 }

func (o *Ordered) subtractKeys(t uint32, bytes int) int {
	for ; t != 0 && bytes >= 0; t = o.nodes[t].right {
		bytes = o.subtractKeys(o.nodes[t].left, bytes) - o.KeyLen(t)
	}
	return bytes
}

// MeanKeyLen returns the mean length of the keys that a multiset has in memory, each as often as it occurs. A page counts as one key.
func (o *Ordered) MeanKeyLen(root uint32) float64 {
	var bytes, keys float64
	o.each(root, func(n uint32) {
		count := float64(max(o.nodes[n].count, 1))
		bytes += count * float64(o.KeyLen(n))
		keys += count
	})
	return bytes / max(keys, 1)
}

// ReadSet adds the multiset that AppendSet has written at the start of b.
func (o *Ordered) ReadSet(b []byte) (root uint32, rest []byte) {
	root, rest = o.readEntries(b)
	return root, rest[1:]
}

// readEntries makes a tree of the entries up to a zero or the end.
func (o *Ordered) readEntries(entries []byte) (root uint32, rest []byte) {
	for rest = entries; len(rest) > 0 && rest[0] != 0; {
		var count int64
		var key []byte
		count, key, rest = decodeEntry(rest)
		root = o.merge(root, o.newNode(prefixOf(key), key, count))
	}
	return root, rest
}

func (o *Ordered) isStub(n uint32) bool { return o.nodes[n].count < stubsBelow && o.pages != nil }

// loadPage reads into memory the page on disk that a stub node stands for. The stub's node becomes the page's first entry, which may be a stub
// again. The other entries form a subtree, which loadPage attaches directly after that node in the order, and returns. No other node moves, so
// the roots and the traversals in progress stay valid.
func (o *Ordered) loadPage(stub uint32) (others uint32) {
	page, before := o.pages.take(o.nodes[stub].count), o.live
	count, _, rest := decodeEntry(page)
	o.nodes[stub].count = count
	others, _ = o.readEntries(rest)
	link := &o.nodes[stub].right
	for *link != 0 {
		link = &o.nodes[*link].left
	}
	*link = others
	o.pages.cold.chargeMemory(len(page) + nodeBytes*(o.live-before))
	return others
}

// seek returns the nodes around a key. next is the first node at or above the key. below is the last node below the key, or 0 if the key
// itself has a node.
func (o *Ordered) seek(t uint32, key []byte) (below, next uint32) {
	for prefix := prefixOf(key); t != 0; {
		switch c := o.compare(prefix, key, t); {
		case c < 0:
			next, t = t, o.nodes[t].left
		case c > 0:
			below, t = t, o.nodes[t].right
		default:
			return 0, t
		}
	}
	return below, next
}

// OpenAround reads from disk the pages that may have entries on both sides of a key.
func (o *Ordered) OpenAround(root uint32, key []byte) {
	for o.pages != nil {
		below, _ := o.seek(root, key)
		if below == 0 || !o.isStub(below) {
			return
		}
		o.loadPage(below)
	}
}

// Peek returns the least key at or above from, or nil. It reads no page, and known is false if it would have to.
func (o *Ordered) Peek(root uint32, from []byte) (key []byte, known bool) {
	below, next := o.seek(root, from)
	if next != 0 {
		key = o.AppendKey(nil, next)
	}
	return key, below == 0 || !o.isStub(below)
}
