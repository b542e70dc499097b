//go:build ignore

// This program writes ngrams.gz from the trained models of Lingua (github.com/pemistahl/lingua-go, Apache License 2.0): go run generate.go
//
// Lingua's models have the probability of each letter after up to four others, within words. They are 131 MB, and take 1 GB of memory.
// Only the frequent n-grams are kept, and those at the ends of words are derived.
package main

import (
	"archive/zip"
	"compress/gzip"
	"encoding/binary"
	"encoding/json"
	"hash/crc32"
	"io"
	"log"
	"maps"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"
)

const (
	lingua = "github.com/pemistahl/lingua-go@v1.4.0"
	// Bosnian and Malay are left out: they would halve the accuracy for Croatian and Indonesian.
	codes = "af ar az be bg ca cs cy da de en es et eu fa fi fr ga hi hr hu id is it kk lt lv mk mn mr nb nl nn pl pt ro ru sk sl so sq sr sv sw tl tr uk ur vi"
	// rarest is the frequency per letter below which an n-gram is dropped.
	rarest = 1.5e-5
)

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}

// fields calls f with each field of a Protobuf message.
func fields(b []byte, f func(number protowire.Number, value []byte)) {
	for len(b) > 0 {
		number, kind, n := protowire.ConsumeTag(b)
		size := protowire.ConsumeFieldValue(number, kind, b[n:])
		value := b[n : n+size]
		if kind == protowire.BytesType {
			value, _ = protowire.ConsumeBytes(value)
		}
		f(number, value)
		b = b[n+size:]
	}
}

// frequencies returns how often each n-gram occurs per letter. A blank is the beginning or end of a word.
func frequencies(folder string) map[string]float64 {
	inside, out := map[string]float64{"": 1}, map[string]float64{}
	for _, file := range []string{"uni", "bi", "tri", "quadri", "five"} {
		z := must(zip.OpenReader(filepath.Join(folder, file+"grams.pb.bin.zip")))
		fields(must(io.ReadAll(must(z.File[0].Open()))), func(number protowire.Number, set []byte) {
			if number != 4 {
				return
			}
			probability := 0.0
			fields(set, func(number protowire.Number, value []byte) {
				if number == 1 {
					probability = math.Float64frombits(binary.LittleEndian.Uint64(value))
					return
				}
				_, last := utf8.DecodeLastRune(value)
				if f := probability * inside[string(value[:len(value)-last])]; f > rarest/100 {
					inside[string(value)] = f
				}
			})
		})
	}
	// An n-gram is at a word's end as often as no letter follows it, and likewise at the beginning.
	for g, f := range inside {
		r := []rune(g)
		n := len(r)
		if n > 0 && n <= 4 {
			out[g] += f
		}
		if n > 0 && n <= 3 {
			out[" "+g], out[g+" "], out[" "+g+" "] = out[" "+g]+f, out[g+" "]+f, out[" "+g+" "]+f
		}
		if n > 1 && n <= 4 {
			head, tail := string(r[:n-1]), string(r[1:])
			out[head+" "] -= f
			out[" "+tail] -= f
			out[" "+head+" "] -= f
			out[" "+tail+" "] -= f
		}
		if n > 2 {
			out[" "+string(r[1:n-1])+" "] += f
		}
	}
	return out
}

func main() {
	var module struct{ Dir string }
	must(0, json.Unmarshal(must(exec.Command("go", "mod", "download", "-json", lingua).Output()), &module))
	weights := map[uint32][]byte{}
	for i, code := range strings.Fields(codes) {
		all := frequencies(filepath.Join(module.Dir, "language-models", code))
		maps.DeleteFunc(all, func(_ string, f float64) bool { return f < rarest })
		for _, g := range slices.Sorted(maps.Keys(all)) {
			hash := crc32.ChecksumIEEE([]byte(g)) >> 4
			weights[hash] = append(weights[hash], byte(i), byte(math.Round(2*math.Log(all[g]/rarest))+2))
		}
	}
	hashes, before := slices.Sorted(maps.Keys(weights)), uint32(0)
	data := binary.AppendUvarint([]byte(codes+"\n"), uint64(len(hashes)))
	var counts, pairs []byte
	for _, h := range hashes {
		data, before = binary.AppendUvarint(data, uint64(h-before)), h
		counts, pairs = append(counts, byte(len(weights[h])/2)), append(pairs, weights[h]...)
	}
	file := must(os.Create("ngrams.gz"))
	z := must(gzip.NewWriterLevel(file, gzip.BestCompression))
	must(z.Write(slices.Concat(data, counts, pairs)))
	must(0, z.Close())
	must(0, file.Close())
}
