package he

import (
	"encoding/binary"
	"math"
	"math/big"
	"slices"
	"strconv"
	"testing"

	"github.com/zeebo/xxh3"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/testenv/seeded"
	"github.com/miracledb/miracledb/sql/expr"
)

func testKeys(b byte) *keys { return &keys{master: master{b}} }

func (k *keys) value(t testing.TB, v int64) row.Value {
	t.Helper()
	b, err := k.encryptValue(v)
	if err != nil {
		t.Fatal(err)
	}
	return row.NewBytes(b)
}

func (k *keys) column(t testing.TB, values ...int64) row.Value {
	t.Helper()
	b, err := k.encryptColumn(values)
	if err != nil {
		t.Fatal(err)
	}
	return row.NewBytes(b)
}

func (k *keys) open(t testing.TB, v row.Value) []string {
	t.Helper()
	out, err := k.decrypt(v.Str())
	if err != nil {
		t.Fatal(err)
	}
	return out
}

var edges = []int64{math.MinInt64, math.MinInt64 + 1, -1 << 32, -1<<32 - 1, -1, 0, 1, 1<<32 - 1, 1 << 32, 1<<32 + 1, math.MaxInt64 - 1, math.MaxInt64}

func TestSumsAreExact(t *testing.T) {
	k := testKeys(1)
	want := new(big.Int)
	var s sum
	values := slices.Clone(edges)
	for range 700 { // more than are added without reducing
		values = append(values, int64(seeded.For(t.Name()).Uint64()))
	}
	for _, v := range values {
		want.Add(want, big.NewInt(v))
		if err := s.Add(&expr.Ctx{}, []row.Value{k.value(t, v)}); err != nil {
			t.Fatal(err)
		}
	}
	got, err := s.Result(nil)
	if err != nil || k.open(t, got)[0] != want.String() {
		t.Fatalf("sum is %v, %v, want %v", k.open(t, got), err, want)
	}
	for _, v := range edges {
		if got := k.open(t, k.value(t, v))[0]; got != strconv.FormatInt(v, 10) {
			t.Errorf("%d decrypts to %s", v, got)
		}
	}
}

// TestSumAtItsLimit doubles a value until MaxAddends are in it: the same noise so often is the worst case there is.
func TestSumAtItsLimit(t *testing.T) {
	k := testKeys(2)
	for _, v := range []int64{math.MinInt64, -7, math.MaxInt64} {
		c := k.value(t, v)
		var err error
		for range 24 {
			if c, err = add(nil, []row.Value{c, c}); err != nil {
				t.Fatal(err)
			}
		}
		want := new(big.Int).Lsh(big.NewInt(v), 24).String()
		if got := k.open(t, c)[0]; got != want {
			t.Errorf("2^24 times %d is %s, want %s", v, got, want)
		}
		if _, err := add(nil, []row.Value{c, k.value(t, 1)}); err == nil {
			t.Error("one more than the limit is added")
		}
	}
}

func TestComparisonsAreExact(t *testing.T) {
	k := testKeys(3)
	less, equal := compare(lessKind, "he_lt"), compare(equalKind, "he_eq")
	check := func(a, b []int64) {
		t.Helper()
		args := []row.Value{k.column(t, a...), k.column(t, b...)}
		lt, err := less(nil, args)
		if err != nil {
			t.Fatal(err)
		}
		eq, err := equal(nil, args)
		if err != nil {
			t.Fatal(err)
		}
		lts, eqs := k.open(t, lt), k.open(t, eq)
		for i := range max(len(a), len(b)) {
			x, y := a[i%len(a)], b[i%len(b)]
			if lts[i] != strconv.FormatBool(x < y)[:1] || eqs[i] != strconv.FormatBool(x == y)[:1] {
				t.Errorf("%d and %d: less %s, equal %s", x, y, lts[i], eqs[i])
			}
		}
	}
	for _, e := range edges {
		check([]int64{e}, edges)
		check(edges, []int64{e})
	}
	for range 20 {
		a, b := make([]int64, MaxPacked), make([]int64, MaxPacked)
		for i := range a {
			a[i] = int64(seeded.For(t.Name()).Uint64())
			b[i] = a[i] + int64(seeded.For(t.Name()).Uint64()>>seeded.For(t.Name()).IntN(64)) - int64(seeded.For(t.Name()).Uint64()>>seeded.For(t.Name()).IntN(64))
		}
		check(a, b)
	}
}

// samples are ciphertexts of every kind, with a name for each.
func samples(t testing.TB, k *keys) map[string]row.Value {
	t.Helper()
	value, column := k.value(t, 5), k.column(t, 5, 6)
	both, err := add(nil, []row.Value{value, value})
	if err != nil {
		t.Fatal(err)
	}
	other := k.column(t, 6, 6) // a difference of the same bytes is 0 for every key
	less, err := compare(lessKind, "he_lt")(nil, []row.Value{column, other})
	if err != nil {
		t.Fatal(err)
	}
	equal, err := compare(equalKind, "he_eq")(nil, []row.Value{column, other})
	if err != nil {
		t.Fatal(err)
	}
	return map[string]row.Value{"value": value, "sum": both, "column": column, "less": less, "equal": equal}
}

// TestDamageIsTold changes ciphertexts and puts the checksum right again: even then nothing decrypts to something else.
func TestDamageIsTold(t *testing.T) {
	k := testKeys(6)
	for name, v := range samples(t, k) {
		for range 100 {
			b := []byte(v.Str())
			end := len(b) - sumSize
			switch at := seeded.For(t.Name()).IntN(end); seeded.For(t.Name()).IntN(3) {
			case 0:
				b[at] ^= byte(1 + seeded.For(t.Name()).IntN(255))
			case 1:
				b[seeded.For(t.Name()).IntN(headerSize)] ^= byte(1 + seeded.For(t.Name()).IntN(255))
			case 2:
				b = b[:max(at, sumSize)]
				end = len(b) - sumSize
			}
			binary.BigEndian.PutUint64(b[end:], xxh3.Hash(b[:end]))
			if got, err := k.decrypt(string(b)); err == nil {
				t.Errorf("a damaged %s decrypts to %v", name, got)
			}
		}
	}
}

func TestNoKindPassesForAnother(t *testing.T) {
	k := testKeys(6)
	for name, v := range samples(t, k) {
		for other := range byte(8) {
			b := []byte(v.Str())
			if b[4] == other {
				continue
			}
			b[4] = other
			binary.BigEndian.PutUint64(b[len(b)-sumSize:], xxh3.Hash(b[:len(b)-sumSize]))
			if got, err := k.decrypt(string(b)); err == nil {
				t.Errorf("a %s decrypts to %v as kind %d", name, got, other)
			}
		}
	}
}

// TestOtherSecret decrypts with another secret under the same id: only what must be 0 in a plaintext can tell.
func TestOtherSecret(t *testing.T) {
	k, other := testKeys(7), testKeys(8)
	for name, v := range samples(t, k) {
		b := []byte(v.Str())
		id := other.master.id()
		copy(b[5:], id[:])
		end := len(b) - sumSize
		binary.BigEndian.PutUint64(b[end:], xxh3.Hash(b[:end]))
		if got, err := other.decrypt(string(b)); err == nil {
			t.Errorf("a %s decrypts to %v with another secret", name, got)
		}
	}
}
