package he

import (
	"encoding/binary"
	"encoding/hex"

	"github.com/jeroenrinzema/psql-wire/codes"
	"github.com/zeebo/xxh3"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/expr"
)

// kind says what a ciphertext holds. It is the byte after the magic.
type kind uint8

const (
	valueKind   kind = 1 + iota // one integer, for sums: a seed and one polynomial
	sumKind                     // the sum of `count` integers: two polynomials
	columnKind                  // `count` integers, for comparisons: a seed and one polynomial
	lessKind                    // for `count` pairs whether the first is less: two polynomials
	equalKind                   // for `count` pairs whether they are equal: two polynomials
	kindsBehind                 // no kind
)

var kindNames = [...]string{valueKind: "a value for sums", sumKind: "a sum", columnKind: "values for comparisons",
	lessKind: "the result of he_lt", equalKind: "the result of he_eq"}

func (k kind) String() string { return kindNames[k] }

func (k kind) scheme() *scheme {
	if k == valueKind || k == sumKind {
		return sums
	}
	return comparisons
}

// seeded kinds are fresh from the client: their second polynomial is derived from a seed.
func (k kind) seeded() bool { return k == valueKind || k == columnKind }

func (k kind) maxCount() uint32 {
	switch k {
	case valueKind:
		return 1
	case sumKind:
		return MaxAddends
	}
	return MaxPacked
}

// keyID identifies a key. It is not secret.
type keyID [8]byte

func (id keyID) String() string { return hex.EncodeToString(id[:]) }

// ciphertext is an encoded ciphertext that has been checked, but for its coefficients, which are checked as they are read.
//
//	0   "MHE", version 1
//	4   kind
//	5   id of the key, 8 bytes
//	13  count, big-endian: of addends or of packed values
//	17  seed of the second polynomial, 32 bytes, where the kind is seeded
//	..  the first polynomial, and the second where there is no seed: coefficients of scheme.width bytes, little-endian
//	..  xxh3 of all before, big-endian
type ciphertext struct {
	kind  kind
	key   keyID
	count uint32
	bytes string // all of it
}

const (
	magic      = expr.EncryptedPrefix
	headerSize = 17
	sumSize    = 8 // of the checksum
)

// size is the length of a ciphertext of kind k.
func (k kind) size() int {
	p := k.scheme().polynomialBytes()
	if k.seeded() {
		return headerSize + len(seed{}) + p + sumSize
	}
	return headerSize + 2*p + sumSize
}

func notOne(detail string, args ...any) error {
	return errs.SQL(codes.InvalidBinaryRepresentation, "this is not an encrypted value, or it is damaged").WithDetail(detail, args...)
}

// parse reads untrusted bytes. It allocates nothing and verifies the checksum.
func parse(b string) (ciphertext, error) {
	c := ciphertext{bytes: b}
	if len(b) < headerSize || b[:len(magic)] != magic {
		return c, notOne("Encrypted values are created by `miracledb he encrypt` and begin with \\x%x.", magic)
	}
	c.kind = kind(b[4])
	if c.kind < valueKind || c.kind >= kindsBehind {
		return c, notOne("It is of kind %d, which this version does not know.", c.kind)
	}
	if len(b) != c.kind.size() {
		return c, notOne("It has %d bytes; %s has %d.", len(b), c.kind, c.kind.size())
	}
	end := len(b) - sumSize
	if binary.BigEndian.Uint64([]byte(b[end:])) != xxh3.HashString(b[:end]) {
		return c, notOne("Its checksum does not match.")
	}
	copy(c.key[:], b[5:])
	c.count = binary.BigEndian.Uint32([]byte(b[13:headerSize]))
	if c.count == 0 || c.count > c.kind.maxCount() {
		return c, notOne("It claims %d values, and at most %d are possible.", c.count, c.kind.maxCount())
	}
	return c, nil
}

// polynomials returns the checked coefficients.
func (c ciphertext) polynomials() (c0, c1 polynomial, err error) {
	s := c.kind.scheme()
	c0, c1 = make(polynomial, s.coefficients()), make(polynomial, s.coefficients())
	return c0, c1, c.read(c0, c1)
}

// read puts the checked coefficients into c0 and c1.
func (c ciphertext) read(c0, c1 polynomial) error {
	s, body := c.kind.scheme(), c.bytes[headerSize:len(c.bytes)-sumSize]
	if !c.kind.seeded() {
		if err := s.read(c0, body[:s.polynomialBytes()]); err != nil {
			return err
		}
		return s.read(c1, body[s.polynomialBytes():])
	}
	var from seed
	copy(from[:], body)
	s.expand(from, c1)
	return s.read(c0, body[len(from):])
}

func (s *scheme) read(p polynomial, b string) error {
	for i, q := range s.q {
		for j := range 1 << s.logN {
			at := i<<s.logN + j
			c := b[at*s.width:][:s.width]
			v := uint64(c[0]) | uint64(c[1])<<8 | uint64(c[2])<<16 | uint64(c[3])<<24 | uint64(c[4])<<32 | uint64(c[5])<<40
			if s.width == 7 {
				v |= uint64(c[6]) << 48
			}
			if v >= q {
				return notOne("Coefficient %d is %d, not below %d.", at, v, q)
			}
			p[at] = v
		}
	}
	return nil
}

// encode writes a ciphertext; from is used by seeded kinds, c1 by the others.
func encode(k kind, key keyID, count uint32, from seed, c0, c1 polynomial) []byte {
	b := make([]byte, 0, k.size())
	b = append(append(append(b, magic...), byte(k)), key[:]...)
	b = binary.BigEndian.AppendUint32(b, count)
	if k.seeded() {
		b = append(b, from[:]...)
		c1 = nil
	}
	var word [8]byte
	for _, p := range []polynomial{c0, c1} {
		for _, v := range p {
			binary.LittleEndian.PutUint64(word[:], v)
			b = append(b, word[:k.scheme().width]...)
		}
	}
	return binary.BigEndian.AppendUint64(b, xxh3.Hash(b))
}
