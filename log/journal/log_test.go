package journal

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/vfs"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func readAll(t *testing.T, l *Log, first, last uint64, size int) (records []Record) {
	t.Helper()
	for first <= last {
		more, err := l.Read(first, last, size)
		must(t, err)
		records, first = append(records, more...), first+uint64(len(more))
	}
	return records
}

func sameRecords(a, b []Record) bool {
	return slices.EqualFunc(a, b, func(a, b Record) bool {
		return a.EntryID == b.EntryID && a.Kind == b.Kind && bytes.Equal(a.Payload, b.Payload)
	})
}

// logModel is what a Log holds after one of its writes.
type logModel struct {
	records []Record // from index 1 on
	vote    Vote
	commit  uint64
}

// A Log equals a slice through replacements, releases and power cuts. After a cut it is as it was after a write that is not before the last sync.
func TestLogAgainstModel(t *testing.T) {
	for seed := range uint64(30) {
		rng, fs := rand.New(rand.NewPCG(seed, 2)), vfs.NewMem()
		fileSize, largest := testFileSize, 9000
		if seed%10 == 0 {
			fileSize, largest = 2*limit.MiB, 192<<10 // several anchors in a file
		}
		var start Start
		var startVote Vote
		possible := []logModel{{}}
		for range 5 {
			l, err := OpenLog(Options{FS: fs, Dir: "j", FileSize: fileSize}, start, 2*fileSize)
			must(t, err)
			vote, commit := l.Recovered()
			base, last := l.Bounds()
			got := readAll(t, l, base.Index+1, last, 1+rng.IntN(4*largest))
			i := slices.IndexFunc(possible, func(m logModel) bool {
				return uint64(len(m.records)) == last && sameRecords(m.records[base.Index:], got) && m.vote == startVote.Later(vote) && m.commit == commit
			})
			if i < 0 || base.Index > start.Index || base.Index > 0 && base != possible[i].records[base.Index-1].EntryID {
				t.Fatalf("seed %d: entries %v to %d, %v and commit %d are no state that the log has had", seed, base, last, vote, commit)
			}
			if start.Place.File > 3 && base.Index == start.Index {
				t.Fatalf("seed %d: no released entry is kept", seed)
			}
			m := possible[i]
			for possible = []logModel{m}; len(possible) < 10 && rng.IntN(60) > 0; {
				m = m.step(t, rng, l, largest)
				if possible = append(possible, m); rng.IntN(3) > 0 {
					continue
				}
				must(t, l.Sync())
				if possible = []logModel{m}; rng.IntN(4) == 0 {
					start, startVote = l.StartAfter(start.Index+rng.Uint64N(m.commit-start.Index+1)), m.vote
					removeAll(t, l.Release(start.Index))
				}
				base, last := l.Bounds()
				if first := base.Index + rng.Uint64N(last-base.Index+1); !sameRecords(readAll(t, l, first+1, min(last, first+5), largest), m.records[first:min(last, first+5)]) {
					t.Fatalf("seed %d: the entries after %d differ", seed, first)
				}
			}
			fs = fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: rng.IntN(101), RNG: rng})
		}
	}
}

func (m logModel) step(t *testing.T, rng *rand.Rand, l *Log, largest int) logModel {
	last := uint64(len(m.records))
	r := Record{EntryID: EntryID{last + 1, m.vote.Term}, Kind: KindData + Kind(rng.IntN(2))}
	switch rng.IntN(10) {
	case 0:
		m.vote = Vote{m.vote.Term + 1, rng.Uint64N(3)}
		must(t, l.Vote(m.vote))
		return m
	case 1:
		m.commit += rng.Uint64N(last - m.commit + 1)
		must(t, l.Mark(m.commit))
		return m
	case 2:
		r.Index -= rng.Uint64N(last - m.commit + 1)
	}
	if rng.IntN(10) > 0 {
		r.Payload = bytes.Repeat([]byte{byte(rng.Uint64())}, rng.IntN(largest))
	}
	commit := m.commit + rng.Uint64N(3)
	must(t, l.Append(r, commit))
	m.records, m.commit = append(slices.Clip(m.records[:r.Index-1]), r), min(commit, r.Index)
	return m
}

func fill(t *testing.T, l *Log, files uint64) {
	for end := l.End().File + files; l.End().File < end; {
		index := l.End().Index
		must(t, l.Append(Record{EntryID{index, 1}, KindData, make([]byte, 5000)}, index))
	}
	must(t, l.Sync())
}

func TestKeptFiles(t *testing.T) {
	mem, opened := vfs.NewMem(), map[string]bool{}
	opts := Options{Dir: "j", FileSize: testFileSize, Spares: 1, FS: vfs.WithErrors(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpOpen {
			opened[op.Path] = true
		}
		return nil
	}))}
	l, err := OpenLog(opts, Start{}, 3*testFileSize)
	must(t, err)
	release := func(wantFiles int) Start {
		t.Helper()
		start := l.StartAfter(l.End().Index - 1)
		removeAll(t, l.Release(start.Index))
		if names, _ := mem.List("j"); len(names) != wantFiles {
			t.Fatalf("%d files, want %d", len(names), wantFiles)
		}
		return start
	}
	unhold := l.Hold()
	fill(t, l, 8)
	release(9)
	unhold()
	unhold()
	start := release(1 + 3 + 1)
	base, last := l.Bounds()
	if _, err := l.Read(base.Index, last, 1); !errors.Is(err, ErrReleased) {
		t.Fatal(err)
	}
	must(t, l.Close())

	clear(opened)
	l, err = OpenLog(opts, start, 3*testFileSize)
	must(t, err)
	if again, _ := l.Bounds(); again != base || len(opened) != 1 {
		t.Fatalf("the base %v is %v after a start that has opened %v", base, again, opened)
	}
	if records, err := l.Read(base.Index+1, last, 12_000); err != nil || len(records) != 3 {
		t.Fatalf("%d records for 12,000 bytes: %v", len(records), err)
	}
	removeAll(t, l.Shed())
	release(1)
}

// goldenLog continues a single node's journal, and replaces an entry.
func goldenLog(t *testing.T, opts Options) {
	j, err := Open(opts, Place{}, func(Entry) error { return nil })
	must(t, err)
	must(t, errors.Join(j.Write(1, entry("plain")), j.Mark(1), j.Sync(), j.Close()))
	start := Start{EntryID: EntryID{2, 1}, Place: j.End()}
	l, err := OpenLog(opts, start, 1)
	must(t, err)
	must(t, errors.Join(l.Vote(Vote{2, 1}), l.Append(Record{EntryID{3, 2}, KindData, []byte("first")}, 2), l.Append(Record{EntryID{4, 2}, KindData, []byte("lost")}, 3),
		l.Sync(), l.Vote(Vote{3, 2}), l.Append(Record{EntryID{4, 3}, KindData, nil}, 3), l.Append(Record{EntryID{5, 3}, KindMembers, []byte("members")}, 3),
		l.Append(Record{EntryID{6, 3}, KindData, []byte("second")}, 3), l.Append(Record{EntryID{7, 3}, KindData, []byte("undecided")}, 4),
		l.Sync(), l.Mark(6), l.Close()))
}

// The golden file is never rewritten.
func TestVersion2(t *testing.T) {
	const name = "0000000000000001.journal"
	written := Options{FS: vfs.NewMem(), Dir: "j", FileSize: 5 * limit.KiB}
	goldenLog(t, written)
	f, err := written.FS.Open("j/" + name)
	must(t, err)
	fresh, err := io.ReadAll(f)
	must(t, err)
	golden, err := os.ReadFile("testdata/v2/" + name)
	must(t, err)
	for _, data := range [][]byte{golden, fresh} {
		opts := Options{FS: vfs.Default, Dir: t.TempDir()}
		must(t, os.WriteFile(opts.name(1), data, 0o600))
		var shown []string
		_, err := Verify(opts, Place{}, func(e Entry) error {
			shown = append(shown, fmt.Sprint(e.Index, ":", string(e.Payload)))
			return nil
		})
		if err != nil || !slices.Equal(shown, []string{"1:plain", "3:first", "6:second"}) {
			t.Fatalf("Verify shows %v: %v", shown, err)
		}
		if _, err := Open(opts, Place{}, func(Entry) error { return nil }); err == nil || !strings.Contains(err.Error(), "member of a cluster") {
			t.Fatalf("a single node opens it: %v", err)
		}
		mark, _, _ := decodeEntry(data[fileHeaderSize+64:])
		start := Start{EntryID: EntryID{2, 1}, Place: Place{1, fileHeaderSize + 64 + EntryHeaderSize, 3, mark.crc}}
		l, err := OpenLog(opts, start, 1)
		must(t, err)
		want := []Record{
			{EntryID{3, 2}, KindData, []byte("first")}, {EntryID{4, 3}, KindData, nil}, {EntryID{5, 3}, KindMembers, []byte("members")},
			{EntryID{6, 3}, KindData, []byte("second")}, {EntryID{7, 3}, KindData, []byte("undecided")},
		}
		if vote, commit := l.Recovered(); vote != (Vote{3, 2}) || commit != 6 || !sameRecords(readAll(t, l, 3, 7, 100), want) ||
			!reflect.DeepEqual(l.Terms(), []EntryID{{2, 1}, {3, 2}, {4, 3}}) {
			t.Fatalf("%v, commit %d, terms %v, %v", vote, commit, l.Terms(), readAll(t, l, 3, 7, 100))
		}
		if err := l.Append(want[3], 6); err == nil {
			t.Error("a committed entry was replaced")
		}

		data[bytes.Index(data, []byte("second"))] ^= 1
		must(t, os.WriteFile(opts.name(1), data, 0o600))
		if _, err := l.Read(3, 7, 1000); !errs.Is(err, errs.Corrupt) {
			t.Errorf("a read of damage: %v", err)
		}
		must(t, l.Close())
		if _, err := OpenLog(opts, start, 1); !errs.Is(err, errs.Corrupt) {
			t.Errorf("a start with damage: %v", err)
		}
	}
}

// The journal of the state before a clone must not be taken for the clone's.
func TestJournalOfAnotherStart(t *testing.T) {
	opts := Options{FS: vfs.NewMem(), Dir: "j", FileSize: testFileSize}
	l, err := OpenLog(opts, Start{}, 1)
	must(t, err)
	for range 2 {
		if _, err := OpenLog(opts, Start{EntryID: EntryID{5, 1}}, 1); !errs.Is(err, errs.Corrupt) {
			t.Fatal(err)
		}
		fill(t, l, 1)
	}
}
