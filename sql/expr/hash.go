package expr

import (
	"encoding/binary"
	"math/bits"
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file has hashtext and its relatives, with the values of a little-endian PostgreSQL. They are Bob Jenkins's lookup3 with another
// start and another last block, so no library of that hash computes them.

var hashNames = []string{"hashint2", "hashint4", "hashint8", "hashtext", "hashint4extended", "hashint8extended", "hashtextextended"}

// IsHash reports whether f is hashtext or one of its relatives, whose values depend on the version of the rules.
func (f *Func) IsHash() bool {
	return f.Routine == nil && !f.released && slices.Contains(hashNames, f.Name)
}

// CallsHash reports whether any part of an expression may call a function for which IsHash holds, also through a routine.
func CallsHash(e Expr) (found bool) {
	Walk(e, func(e Expr) bool {
		if c, ok := e.(*Call); ok {
			found = found || c.Func.IsHash() || c.Func.Routine != nil && c.Func.Routine.CallsHash
		}
		return !found
	})
	return found
}

// hashOf hashes a text or an integer. With a second argument, the seed, the result has 64 bits.
func hashOf(ctx *Ctx, args []row.Value) (row.Value, error) {
	if ctx.Predates(catalog.ExactSemantics) {
		return releasedHash(ctx, args)
	}
	var key string
	if args[0].Kind() == row.KindInt {
		// The upper half is 0 or all ones for a value that fits 32 bits, which therefore has one hash in all integer types.
		n := args[0].Int()
		key = string(binary.LittleEndian.AppendUint32(make([]byte, 0, 4), uint32(n^n>>32^n>>63)))
	} else {
		key = args[0].Str()
	}
	if len(args) == 1 {
		return row.NewInt(int64(int32(lookup3(key, 0)))), nil
	}
	return row.NewInt(int64(lookup3(key, uint64(args[1].Int())))), nil
}

const lookup3Block = 12

type lookup3State [3]uint32

func lookup3(key string, seed uint64) uint64 {
	start := 0x9e3779b9 + 3923095 + uint32(len(key))
	s := lookup3State{start, start, start}
	if seed != 0 {
		s[0] += uint32(seed >> 32)
		s[1] += uint32(seed)
		s.mix()
	}
	for ; len(key) >= lookup3Block; key = key[lookup3Block:] {
		s.add([lookup3Block]byte([]byte(key[:lookup3Block])))
		s.mix()
	}
	// The last block leaves the lowest byte of its third word empty.
	var last [lookup3Block]byte
	n := copy(last[:8], key)
	copy(last[9:], key[n:])
	s.add(last)
	for i, rotation := range [...]int{14, 11, 25, 16, 4, 14, 24} {
		x, y := &s[(i+2)%3], s[(i+1)%3]
		*x = (*x ^ y) - bits.RotateLeft32(y, rotation)
	}
	return uint64(s[1])<<32 | uint64(s[2])
}

func (s *lookup3State) add(block [lookup3Block]byte) {
	for i := range s {
		s[i] += binary.LittleEndian.Uint32(block[4*i:])
	}
}

func (s *lookup3State) mix() {
	for i, rotation := range [...]int{4, 6, 8, 16, 19, 4} {
		x, y, z := &s[i%3], s[(i+1)%3], &s[(i+2)%3]
		*x = (*x - *z) ^ bits.RotateLeft32(*z, rotation)
		*z += y
	}
}
