package admission

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"testing"
	"time"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
)

var allCodecs = []record.Codec{record.None, record.Gzip, record.Snappy, record.LZ4, record.Zstd}

// timed builds a batch with one record for each timestamp. Every third record has no key.
func timed(t *testing.T, codec record.Codec, times ...int64) []byte {
	t.Helper()
	b := record.Builder{Codec: codec}
	for i, ms := range times {
		var key []byte
		if i%3 != 2 {
			key = fmt.Append(nil, i)
		}
		b.Add(ms, key, bytes.Repeat([]byte("value"), 20), record.Header{Key: []byte("h"), Value: []byte("v")})
	}
	p, err := b.Build()
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// reseal gives a changed batch the length and CRC that a faulty producer would send.
func reseal(p []byte) []byte {
	binary.BigEndian.PutUint32(p[8:], uint32(len(p)-12))
	binary.BigEndian.PutUint32(p[17:], crc32.Checksum(p[21:], crc32.MakeTable(crc32.Castagnoli)))
	return p
}

// contents prints the records of batches whose CRC it verifies.
func contents(t *testing.T, p []byte) (records []string, headers []record.Batch) {
	t.Helper()
	for len(p) > 0 {
		b, rest, err := record.Parse(p)
		var it record.Iterator
		if err == nil {
			err = it.Reset(b)
		}
		for err == nil && it.Next() {
			records = append(records, fmt.Sprint(it.Record()))
		}
		if err = errors.Join(err, it.Err(), b.ValidateFrame()); err != nil {
			t.Fatal(err)
		}
		p, headers = rest, append(headers, b)
	}
	return records, headers
}

func indexes(err error) (all []int) {
	faults, _ := errors.AsType[log.RecordErrors](err)
	for _, f := range faults {
		all = append(all, f.Index)
	}
	return all
}

// Whatever a header claims and however a batch is compressed, it is stored with the same records, their maximum and the topic's codec.
func TestStoredBatch(t *testing.T) {
	configs := []map[string]string{nil, {"compression.type": "gzip", "compression.gzip.level": "9"}, {"compression.type": "lz4", "compression.lz4.level": "17"},
		{"compression.type": "zstd", "compression.zstd.level": "-5"}}
	for name := range codecs {
		configs = append(configs, map[string]string{"compression.type": name})
	}
	for _, config := range configs {
		for _, codec := range allCodecs {
			for _, claimed := range []int64{-1, 10, 30, 1 << 50} {
				first := timed(t, codec, 10, 30, 20)
				record.SetMaxTimestamp(first, claimed)
				p := slices.Concat(timed(t, record.Gzip, 30), first, timed(t, record.None, 30))
				want, _ := contents(t, p)
				stored := log.PartitionBatch{Batch: p}
				err := inspect(&log.Topic{Config: config}, &stored, time.UnixMilli(30), nil)
				if err != nil {
					t.Fatal(config, codec, claimed, err)
				}
				got, headers := contents(t, stored.Batch)
				if !slices.Equal(got, want) {
					t.Fatalf("%v, %v: stored %q, want %q", config, codec, got, want)
				}
				for i, b := range headers {
					wanted, set := codecs[config["compression.type"]]
					if !set {
						wanted = []record.Codec{record.Gzip, codec, record.None}[i]
					}
					if b.MaxTimestamp != 30 || b.Codec() != wanted {
						t.Errorf("%v, %v, claiming %d: batch %d has maximum %d and codec %v", config, codec, claimed, i, b.MaxTimestamp, b.Codec())
					}
				}
			}
		}
	}
}

func TestRefusedRecords(t *testing.T) {
	const now = 1_000_000_000
	change := func(p []byte, f func([]byte) []byte) []byte { return reseal(f(p)) }
	unset := func(p []byte) []byte { record.SetMaxTimestamp(p, -1); return p }
	plain := func() []byte { return timed(t, record.None, now, now) }
	damaged := unset(plain())
	damaged[len(damaged)-10] ^= 1
	for name, c := range map[string]struct {
		config  map[string]string
		batch   []byte
		want    error
		indexes []int
	}{
		"cut":             {nil, change(plain(), func(p []byte) []byte { return p[:len(p)-3] }), log.ErrInvalidRecord, []int{1}},
		"trailing bytes":  {nil, change(plain(), func(p []byte) []byte { return append(p, 0) }), log.ErrInvalidRecord, []int{1}},
		"not gzip":        {nil, change(plain(), func(p []byte) []byte { p[22] = 1; return p }), log.ErrInvalidRecord, []int{0}},
		"wrong offset":    {nil, change(plain(), func(p []byte) []byte { p[record.HeaderSize+4] = 2; return p }), log.ErrInvalidRecord, []int{0}},
		"damaged, and -1": {nil, damaged, log.ErrCorruptBatch, nil},
		"without keys": {map[string]string{"cleanup.policy": "compact"}, slices.Concat(plain(), timed(t, record.Zstd, 1, 2, 3, 4, 5, 6)),
			log.ErrInvalidRecord, []int{4, 7}},
		"next year": {nil, unset(timed(t, record.Gzip, now, now+1<<35, now)), log.ErrInvalidTimestamp, []int{1}},
		"too old":   {map[string]string{"message.timestamp.before.max.ms": "5"}, timed(t, record.LZ4, now, -1, now-6), log.ErrInvalidTimestamp, []int{2}},
		"too large once decompressed": {map[string]string{"compression.type": "uncompressed", "max.message.bytes": "250"}, timed(t, record.Zstd, now, now, now),
			log.ErrTooLarge, nil},
	} {
		if err := inspect(&log.Topic{Config: c.config}, &log.PartitionBatch{Batch: c.batch}, time.UnixMilli(now), nil); !errors.Is(err, c.want) || !slices.Equal(indexes(err), c.indexes) {
			t.Errorf("%s: %v with the records %v, want %v with %v", name, err, indexes(err), c.want, c.indexes)
		}
	}
}

// BenchmarkInspect is the cost of reading a produced batch of 1,000 records of 100 bytes.
func BenchmarkInspect(b *testing.B) {
	var builder record.Builder
	for i := range int64(1000) {
		builder.Add(1+i/100, nil, make([]byte, 100))
	}
	p, _ := builder.Build()
	b.SetBytes(int64(len(p)))
	for b.Loop() {
		if err := inspect(&log.Topic{}, &log.PartitionBatch{Batch: p}, time.UnixMilli(1), nil); err != nil {
			b.Fatal(err)
		}
	}
}
