package journal

import (
	"encoding/binary"
	"hash/crc32"
)

// The versions of the format. A Journal writes plain entries and a Log replicated ones, into the same files.
const (
	fileVersion       = 1
	plainVersion      = 1
	replicatedVersion = 2
)

// Kind says what a replicated entry is.
type Kind uint8

// The kinds. Votes take no index, and neither do marks: empty entries that only record how far the journal is synced and committed.
const (
	KindData Kind = 1 + iota
	KindMembers
	kindVote
	kindMark
)

// Sizes in bytes. An entry begins on a multiple of alignment.
const (
	fileHeaderSize       = 4096 // one block, so that no entry shares a block with the header
	EntryHeaderSize      = 56
	replicatedHeaderSize = 64
	alignment            = 8
)

const (
	fileMagic  = "MDBJRNL\n"
	entryMagic = 0x4a45 // "JE"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// fileHeader begins each file.
type fileHeader struct {
	number      uint64
	salt        uint64
	firstIndex  uint64
	chain       uint32 // CRC of the entry before the first of this file
	previous    uint64 // number of the previous file, or 0
	previousEnd uint64 // offset of its end
}

func (h fileHeader) encode(p []byte) {
	clear(p[:fileHeaderSize])
	be := binary.BigEndian
	copy(p, fileMagic)
	be.PutUint32(p[8:], fileVersion)
	be.PutUint64(p[16:], h.number)
	be.PutUint64(p[24:], h.salt)
	be.PutUint64(p[32:], h.firstIndex)
	be.PutUint32(p[40:], h.chain)
	be.PutUint64(p[48:], h.previous)
	be.PutUint64(p[56:], h.previousEnd)
	be.PutUint32(p[12:], crc32.Checksum(p[16:fileHeaderSize], castagnoli))
}

func decodeFileHeader(p []byte) (h fileHeader, ok bool) {
	be := binary.BigEndian
	if len(p) < fileHeaderSize || string(p[:8]) != fileMagic {
		return h, false
	}
	storedVersion, checksum := be.Uint32(p[8:]), be.Uint32(p[12:])
	if storedVersion != fileVersion || checksum != crc32.Checksum(p[16:fileHeaderSize], castagnoli) {
		return h, false
	}
	return fileHeader{
		number:      be.Uint64(p[16:]),
		salt:        be.Uint64(p[24:]),
		firstIndex:  be.Uint64(p[32:]),
		chain:       be.Uint32(p[40:]),
		previous:    be.Uint64(p[48:]),
		previousEnd: be.Uint64(p[56:]),
	}, true
}

// entryHeader begins each entry; the payload and zeros up to the alignment follow.
type entryHeader struct {
	crc    uint32 // over everything after itself, payload included
	length uint32 // of the payload
	chain  uint32 // crc of the entry before
	salt   uint64
	term   uint64
	index  uint64
	// The journal was durable up to this file and offset when the entry was written.
	syncedFile, syncedOffset uint64
	kind                     Kind   // 0 for a plain entry
	commit                   uint64 // the highest index that was known to be committed
}

func (h entryHeader) size() int64 {
	if h.kind == 0 {
		return EntryHeaderSize
	}
	return replicatedHeaderSize
}

// alignedSize is the distance to the next entry.
func (h entryHeader) alignedSize() int64 { return aligned(h.size() + int64(h.length)) }

func (h entryHeader) takesIndex() bool { return h.kind < kindVote }

// nextIndex is the index of the entry that follows.
func (h entryHeader) nextIndex() uint64 {
	if h.takesIndex() {
		return h.index + 1
	}
	return h.index
}

// continues reports whether the entry is a valid successor at p: it names the CRC of the entry before (the chain), and has the next index.
// Only a replicated entry that takes an index may have a lower one, with which it replaces earlier entries.
func (h entryHeader) continues(p Place) bool {
	replacesEarlier := h.kind != 0 && h.takesIndex() && h.index < p.Index
	return h.chain == p.Chain && (h.index == p.Index || replacesEarlier)
}

// encode fills in p[4:h.size()]. The caller puts the CRC of those bytes and the payload into p[:4].
func (h entryHeader) encode(p []byte) {
	be := binary.BigEndian
	be.PutUint32(p[4:], h.length)
	be.PutUint16(p[8:], entryMagic)
	p[10], p[11] = byte(h.kind), plainVersion
	be.PutUint32(p[12:], h.chain)
	be.PutUint64(p[16:], h.salt)
	be.PutUint64(p[24:], h.term)
	be.PutUint64(p[32:], h.index)
	be.PutUint64(p[40:], h.syncedFile)
	be.PutUint64(p[48:], h.syncedOffset)
	if h.kind != 0 {
		p[11] = replicatedVersion
		be.PutUint64(p[56:], h.commit)
	}
}

// decodeHeader reads the header that begins p, and does not check the CRC.
func decodeHeader(p []byte) (h entryHeader, ok bool) {
	be := binary.BigEndian
	if len(p) < EntryHeaderSize || be.Uint16(p[8:]) != entryMagic {
		return h, false
	}
	h = entryHeader{
		crc:          be.Uint32(p),
		length:       be.Uint32(p[4:]),
		kind:         Kind(p[10]),
		chain:        be.Uint32(p[12:]),
		salt:         be.Uint64(p[16:]),
		term:         be.Uint64(p[24:]),
		index:        be.Uint64(p[32:]),
		syncedFile:   be.Uint64(p[40:]),
		syncedOffset: be.Uint64(p[48:]),
	}
	if h.kind == 0 {
		return h, p[11] == plainVersion
	}
	if p[11] != replicatedVersion || h.kind > kindMark || len(p) < replicatedHeaderSize {
		return h, false
	}
	h.commit = be.Uint64(p[56:])
	return h, true
}

// decodeEntry reads the entry at the start of p. ok is false unless its CRC matches.
func decodeEntry(p []byte) (h entryHeader, payload []byte, ok bool) {
	h, ok = decodeHeader(p)
	end := h.size() + int64(h.length)
	if !ok || end > int64(len(p)) || crc32.Checksum(p[4:end], castagnoli) != h.crc {
		return h, nil, false
	}
	return h, p[h.size():end:end], true
}

func aligned(n int64) int64 { return (n + alignment - 1) &^ (alignment - 1) }
