package row

import (
	"net/netip"
	"strconv"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
)

// The network address types (PostgreSQL 8.9).
const (
	CIDR OID = 650
	Inet OID = 869
)

func init() {
	d := Descriptor{Kind: KindExtended, JSON: JSONString, Traits: Portable | TextKey, arrow: arrowText,
		text: textCodec{parseNetwork, appendNetwork}, binary: binaryCodec{receiveNetwork, sendNetwork}, extended: &extension{Inet, validNetwork}}
	d.OID, d.Samples = Inet, []string{"255.0.0.0/0", "0.0.0.0", "9.0.0.1", "10.0.0.0/8", "10.200.0.1/8", "10.0.0.0/9", "10.0.0.1", "255.255.255.255",
		"::/0", "::", "::1", "::1.2.3.4", "::ffff:10.0.0.1/120", "2001:db8::1/64", "ffff:ffff:ffff:ffff:ffff:ffff:ffff:ffff"}
	register(d)
	d.OID, d.Samples = CIDR, []string{"0.0.0.0/0", "9.0.0.0/8", "10.0.0.0/8", "10.0.0.0/9", "10.0.0.1/32", "::/0", "::1/128", "2001:db8::/32"}
	register(d)
}

// NewNetwork makes an inet or cidr of a valid prefix, whose address may have host bits. The bytes are in the order in which PostgreSQL
// compares: the address's length, the network, the mask's length, the address.
func NewNetwork(p netip.Prefix) Value {
	var buf [2 + 2*16]byte
	b := append(buf[:0], byte(p.Addr().BitLen()/8))
	b = append(appendAddress(b, p.Masked().Addr()), byte(p.Bits()))
	return Value{kind: KindExtended, a: int32(Inet), s: string(appendAddress(b, p.Addr()))}
}

// Network is the value of an inet or cidr.
func (v Value) Network() netip.Prefix {
	size := int(v.s[0])
	var b [16]byte
	copy(b[:], v.s[2+size:])
	addr, _ := netip.AddrFromSlice(b[:size])
	return netip.PrefixFrom(addr, int(v.s[1+size]))
}

func appendAddress(dst []byte, a netip.Addr) []byte {
	b := a.As16()
	return append(dst, b[16-a.BitLen()/8:]...)
}

func validNetwork(s string) bool {
	// NewNetwork describes the bytes. The first is the length of the address, and the mask's length follows the network.
	isIPv4 := len(s) == 10 && s[0] == 4 && s[5] <= 32
	isIPv6 := len(s) == 34 && s[0] == 16 && s[17] <= 128
	return (isIPv4 || isIPv6) && NewNetwork(Value{s: s}.Network()).s == s
}

func parseNetwork(_ Format, t Type, s string) (Value, error) {
	address, mask, masked := strings.Cut(s, "/")
	var p netip.Prefix
	bits, ok := -1, true
	if masked {
		bits, ok = smallDecimal(mask)
	}
	switch {
	case !ok:
	case strings.Contains(address, ":"):
		if a, err := netip.ParseAddr(address); err == nil && a.Zone() == "" && (len(mask) < 2 || mask[0] != '0') {
			if !masked {
				bits = 128
			}
			p = netip.PrefixFrom(a, bits)
		}
	case t.OID == CIDR:
		p = abbreviatedNetwork(address, bits)
	default:
		p = abbreviatedHost(address, bits)
	}
	switch {
	case !p.IsValid():
		return Null, syntaxError(t.String(), s)
	case t.OID == CIDR && p != p.Masked():
		return Null, errs.SQL(codes.InvalidTextRepresentation, "invalid cidr value: \"%s\"", s).WithDetail(hostBits)
	}
	return NewNetwork(p), nil
}

const hostBits = "Value has bits set to right of mask."

// smallDecimal reads digits as a number up to 255.
func smallDecimal(s string) (int, bool) {
	n, err := strconv.ParseUint(s, 10, 8)
	return int(n), err == nil
}

// octets reads up to four numbers between dots. n is 0 for anything else.
func octets(s string) (b [4]byte, n int) {
	for part := range strings.SplitSeq(s, ".") {
		x, ok := smallDecimal(part)
		if !ok || n == len(b) {
			return b, 0
		}
		b[n], n = byte(x), n+1
	}
	return b, n
}

// abbreviatedHost reads the IPv4 address of an inet. It may omit the octets that its mask does not cover whole.
func abbreviatedHost(s string, bits int) netip.Prefix {
	b, n := octets(strings.TrimSuffix(s, "."))
	if bits < 0 {
		bits = 32
	}
	if n == 0 || n < bits/8 {
		return netip.Prefix{}
	}
	return netip.PrefixFrom(netip.AddrFrom4(b), bits)
}

// abbreviatedNetwork reads the IPv4 address of a cidr, in decimal or hexadecimal. Without a mask it takes that of the address's class, or a
// longer one that covers the given octets.
func abbreviatedNetwork(s string, bits int) netip.Prefix {
	b, n := octets(s)
	if len(s) > 2 && len(s) <= 10 && equalFold(s[:2], "0x") {
		if x, err := strconv.ParseUint((s[2:] + "0000000")[:8], 16, 32); err == nil {
			b, n = [4]byte{byte(x >> 24), byte(x >> 16), byte(x >> 8), byte(x)}, (len(s)-1)/2
		}
	}
	if n == 0 {
		return netip.Prefix{}
	}
	if bits < 0 {
		bits = 8 * n
		switch {
		case b[0] >= 240:
			bits = 32
		case b[0] == 224 && n == 1:
			bits = 4
		case b[0] >= 224:
		case b[0] >= 192:
			bits = max(bits, 24)
		case b[0] >= 128:
			bits = max(bits, 16)
		}
	}
	return netip.PrefixFrom(netip.AddrFrom4(b), bits)
}

// AppendHost appends an address as PostgreSQL writes it. Unlike RFC 5952, it ends in IPv4's notation when exactly its first 96 bits are zero.
func AppendHost(dst []byte, a netip.Addr) []byte {
	if b := a.As16(); a.Is6() && [12]byte(b[:]) == [12]byte{} && b[12]|b[13] != 0 {
		return netip.AddrFrom4([4]byte(b[12:])).AppendTo(append(dst, "::"...))
	}
	return a.AppendTo(dst)
}

func appendNetwork(_ Format, dst []byte, t Type, v Value) []byte {
	p := v.Network()
	dst = AppendHost(dst, p.Addr())
	if t.OID == Inet && p.IsSingleIP() {
		return dst
	}
	return strconv.AppendInt(append(dst, '/'), int64(p.Bits()), 10)
}

// The address families of the binary format.
const (
	wireIPv4 = 2
	wireIPv6 = 3
)

func sendNetwork(dst []byte, t Type, v Value) []byte {
	p := v.Network()
	family := byte(wireIPv6)
	if p.Addr().Is4() {
		family = wireIPv4
	}
	return appendAddress(append(dst, family, byte(p.Bits()), byte(b2i(t.OID == CIDR)), byte(p.Addr().BitLen()/8)), p.Addr())
}

func receiveNetwork(t Type, b []byte) (Value, error) {
	invalid := func(part string) *errs.Error {
		return errs.SQL(codes.InvalidBinaryRepresentation, "invalid %sexternal \"%s\" value", part, t)
	}
	if len(b) < 4 {
		return Null, badBinary(t)
	}
	size := 4
	if b[0] == wireIPv6 {
		size = 16
	}
	switch {
	case b[0] != wireIPv4 && b[0] != wireIPv6:
		return Null, invalid("address family in ")
	case int(b[1]) > 8*size:
		return Null, invalid("bits in ")
	case int(b[3]) != size:
		return Null, invalid("length in ")
	case len(b) != 4+size:
		return Null, badBinary(t)
	}
	addr, _ := netip.AddrFromSlice(b[4:])
	p := netip.PrefixFrom(addr, int(b[1]))
	if t.OID == CIDR && p != p.Masked() {
		return Null, invalid("").WithDetail(hostBits)
	}
	return NewNetwork(p), nil
}
