package expr

import (
	"math/big"
	"net/netip"
	"strconv"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
)

// networks holds the functions and operators of inet and cidr (PostgreSQL 9.12). A cidr is implicitly cast to inet.
var networks = append(bytewiseDefs("inet"), []def{
	{"<<(inet,inet) bool", 0, networkTest(func(a, b netip.Prefix) bool { return a.Bits() > b.Bits() && b.Overlaps(a) })},
	{"<<=(inet,inet) bool", 0, networkTest(func(a, b netip.Prefix) bool { return a.Bits() >= b.Bits() && b.Overlaps(a) })},
	{">>(inet,inet) bool", 0, networkTest(func(a, b netip.Prefix) bool { return a.Bits() < b.Bits() && a.Overlaps(b) })},
	{">>=(inet,inet) bool", 0, networkTest(func(a, b netip.Prefix) bool { return a.Bits() <= b.Bits() && a.Overlaps(b) })},
	{"&&(inet,inet) bool", 0, networkTest(netip.Prefix.Overlaps)},
	{"inet_same_family(inet,inet) bool", 0, networkTest(sameFamily)},

	{"~(-,inet) inet", 0, networkOf(func(p netip.Prefix) netip.Prefix {
		return netip.PrefixFrom(mapBytes(p.Addr(), func(_ int, b byte) byte { return ^b }), p.Bits())
	})},
	{"&(inet,inet) inet", 0, networkBitwise("AND", func(a, b byte) byte { return a & b })},
	{"|(inet,inet) inet", 0, networkBitwise("OR", func(a, b byte) byte { return a | b })},
	{"+(inet,int8) inet", 0, func(a, n row.Value) (row.Value, error) { return networkOffset(a, n, (*big.Int).Add) }},
	{"+(int8,inet) inet", 0, func(n, a row.Value) (row.Value, error) { return networkOffset(a, n, (*big.Int).Add) }},
	{"-(inet,int8) inet", 0, func(a, n row.Value) (row.Value, error) { return networkOffset(a, n, (*big.Int).Sub) }},
	{"-(inet,inet) int8", 0, networkDistance},

	{"host(inet) text", 0, networkText(hostText)},
	{"text(inet) text", 0, networkText(func(p netip.Prefix) string { return hostText(p) + "/" + strconv.Itoa(p.Bits()) })},
	{"abbrev(inet) text", 0, func(v row.Value) (row.Value, error) { return row.NewText(v.Text(row.T(row.Inet))), nil }},
	{"abbrev(cidr) text", 0, networkText(abbreviateNetwork)},
	{"masklen(inet) int4", 0, func(v row.Value) (row.Value, error) { return row.NewInt(int64(v.Network().Bits())), nil }},
	{"family(inet) int4", 0, func(v row.Value) (row.Value, error) {
		if v.Network().Addr().Is4() {
			return row.NewInt(4), nil
		}
		return row.NewInt(6), nil
	}},

	{"cidr(inet) cidr", 0, networkOf(netip.Prefix.Masked)},
	{"network(inet) cidr", 0, networkOf(netip.Prefix.Masked)},
	{"netmask(inet) inet", 0, networkMask(0xff)},
	{"hostmask(inet) inet", 0, networkMask(0)},
	{"broadcast(inet) inet", 0, networkOf(func(p netip.Prefix) netip.Prefix {
		return netip.PrefixFrom(mapBytes(p.Addr(), func(i int, b byte) byte { return b | hostBits(p, i) }), p.Bits())
	})},
	{"set_masklen(inet,int4) inet", 0, setMaskLength(false)},
	{"set_masklen(cidr,int4) cidr", 0, setMaskLength(true)},
	{"inet_merge(inet,inet) cidr", 0, mergeNetworks},
}...)

func networkTest(f func(a, b netip.Prefix) bool) binaryFunc {
	return func(a, b row.Value) (row.Value, error) { return row.NewBool(f(a.Network(), b.Network())), nil }
}

func networkOf(f func(netip.Prefix) netip.Prefix) unaryFunc {
	return func(v row.Value) (row.Value, error) { return row.NewNetwork(f(v.Network())), nil }
}

func networkText(f func(netip.Prefix) string) unaryFunc {
	return func(v row.Value) (row.Value, error) { return row.NewText(f(v.Network())), nil }
}

func sameFamily(a, b netip.Prefix) bool { return a.Addr().Is4() == b.Addr().Is4() }

func hostText(p netip.Prefix) string { return string(row.AppendHost(nil, p.Addr())) }

// mapBytes returns the address of the same family that has f's result for each byte.
func mapBytes(a netip.Addr, f func(i int, b byte) byte) netip.Addr {
	bytes := a.AsSlice()
	for i, b := range bytes {
		bytes[i] = f(i, b)
	}
	a, _ = netip.AddrFromSlice(bytes)
	return a
}

// hostBits are the bits of an address's byte i that lie outside the mask.
func hostBits(p netip.Prefix, i int) byte { return 0xff >> max(p.Bits()-8*i, 0) }

// networkMask makes an address of the host bits, each byte XORed with flip.
func networkMask(flip byte) unaryFunc {
	return networkOf(func(p netip.Prefix) netip.Prefix {
		return netip.PrefixFrom(mapBytes(p.Addr(), func(i int, _ byte) byte { return hostBits(p, i) ^ flip }), p.Addr().BitLen())
	})
}

func differentSizes(verb string) error {
	return errs.SQL(codes.InvalidParameterValue, "cannot %s inet values of different sizes", verb)
}

func networkBitwise(name string, op func(a, b byte) byte) binaryFunc {
	return func(x, y row.Value) (row.Value, error) {
		a, b := x.Network(), y.Network()
		if !sameFamily(a, b) {
			return row.Null, differentSizes(name)
		}
		other := b.Addr().AsSlice()
		addr := mapBytes(a.Addr(), func(i int, c byte) byte { return op(c, other[i]) })
		return row.NewNetwork(netip.PrefixFrom(addr, max(a.Bits(), b.Bits()))), nil
	}
}

func addressNumber(p netip.Prefix) *big.Int { return new(big.Int).SetBytes(p.Addr().AsSlice()) }

func addressOutOfRange() error {
	return errs.SQL(codes.NumericValueOutOfRange, "result is out of range")
}

func networkOffset(v, offset row.Value, op func(z, x, y *big.Int) *big.Int) (row.Value, error) {
	p := v.Network()
	n := addressNumber(p)
	op(n, n, big.NewInt(offset.Int()))
	if n.Sign() < 0 || n.BitLen() > p.Addr().BitLen() {
		return row.Null, addressOutOfRange()
	}
	addr, _ := netip.AddrFromSlice(n.FillBytes(p.Addr().AsSlice()))
	return row.NewNetwork(netip.PrefixFrom(addr, p.Bits())), nil
}

// networkDistance subtracts IPv6 addresses modulo 2^128, as PostgreSQL does.
func networkDistance(x, y row.Value) (row.Value, error) {
	a, b := x.Network(), y.Network()
	if !sameFamily(a, b) {
		return row.Null, differentSizes("subtract")
	}
	n := addressNumber(a)
	n.Sub(n, addressNumber(b))
	if n.BitLen() == 128 {
		n.Sub(n, new(big.Int).Lsh(big.NewInt(int64(n.Sign())), 128))
	}
	if !n.IsInt64() {
		return row.Null, addressOutOfRange()
	}
	return row.NewInt(n.Int64()), nil
}

// setMaskLength takes -1 for the whole address. A cidr loses the bits outside the new mask.
func setMaskLength(cidr bool) binaryFunc {
	return func(v, length row.Value) (row.Value, error) {
		addr, bits := v.Network().Addr(), int(length.Int())
		if bits == -1 {
			bits = addr.BitLen()
		}
		p := netip.PrefixFrom(addr, bits)
		if !p.IsValid() {
			return row.Null, errs.SQL(codes.InvalidParameterValue, "invalid mask length: %d", bits)
		}
		if cidr {
			p = p.Masked()
		}
		return row.NewNetwork(p), nil
	}
}

// mergeNetworks returns the smallest network that includes both.
func mergeNetworks(x, y row.Value) (row.Value, error) {
	a, b := x.Network(), y.Network()
	if !sameFamily(a, b) {
		return row.Null, errs.SQL(codes.InvalidParameterValue, "cannot merge addresses from different families")
	}
	differing := addressNumber(a)
	common := a.Addr().BitLen() - differing.Xor(differing, addressNumber(b)).BitLen()
	return row.NewNetwork(netip.PrefixFrom(a.Addr(), min(a.Bits(), b.Bits(), common)).Masked()), nil
}

// abbreviateNetwork writes only the octets, or the groups of IPv6, that the mask covers.
func abbreviateNetwork(p netip.Prefix) string {
	mask := "/" + strconv.Itoa(p.Bits())
	if p.Addr().Is4() {
		return strings.Join(strings.Split(hostText(p), ".")[:max((p.Bits()+7)/8, 1)], ".") + mask
	}
	b := p.Addr().As16()
	groups := make([]string, max((p.Bits()+15)/16, 2))
	from, zeros, run := 0, 0, 0 // the first of the longest runs of zeros
	for i := range groups {
		groups[i] = strconv.FormatUint(uint64(b[2*i])<<8|uint64(b[2*i+1]), 16)
		run++
		if groups[i] != "0" {
			run = 0
		} else if run > zeros {
			from, zeros = i+1-run, run
		}
	}
	if zeros == 0 {
		return strings.Join(groups, ":") + mask
	}
	before, after := groups[:from], groups[from+zeros:]
	// The addresses ::a.b.c.d and ::ffff:a.b.c.d end with an IPv4 address, which is written in octets.
	mayEmbedIPv4 := from == 0 && len(groups) > 6
	if mayEmbedIPv4 && (zeros == 6 || zeros == 5 && groups[5] == "ffff") {
		octets := strings.Split(netip.AddrFrom4([4]byte(b[12:])).String(), ".")[:max((p.Bits()+7)/8-12, 2)]
		after = append(after[:6-zeros], strings.Join(octets, "."))
	}
	return strings.Join(before, ":") + "::" + strings.Join(after, ":") + mask
}
