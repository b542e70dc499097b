package merkle

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/broker"
	"github.com/miracledb/miracledb/log/logtest"
	"github.com/miracledb/miracledb/log/record"
)

// write appends a history. Its letters are records; '+' is a committed transaction of one record, and '-' an aborted one.
func (f *fixture) write(history string) {
	f.t.Helper()
	for _, step := range history {
		if step == '+' || step == '-' {
			f.begin()(step == '+')
		} else {
			f.append(log.Partition{Topic: f.topic.ID}, record.Record{Timestamp: 1000, Value: []byte{byte(step)}})
		}
	}
}

// begin writes a record in a transaction, and returns what ends it.
func (f *fixture) begin() (end func(commit bool)) {
	b, p, ctx := f.log.(*broker.Broker), log.Partition{Topic: f.topic.ID}, f.t.Context()
	producer, err := b.InitTxn(ctx, "x", time.Minute, log.NoProducer)
	if err == nil {
		err = b.AddTxnPartitions(ctx, "x", producer, []log.Partition{p})
	}
	if err == nil {
		_, err = log.Commit(ctx, b, log.Append{Batches: []log.PartitionBatch{{Partition: p, Batch: logtest.TxnBatch(f.t, producer, 0, "t")}}})
	}
	if err != nil {
		f.t.Fatal(err)
	}
	return func(commit bool) {
		if _, _, err := b.EndTxn(ctx, "x", producer, commit, false); err != nil {
			f.t.Fatal(err)
		}
	}
}

// withTreeOf returns a log of a history, beside a copy of another log's tree.
func withTreeOf(t *testing.T, signed *fixture, history string) *fixture {
	f := newFixture(t)
	f.write(history)
	if err := os.CopyFS(f.store.Dir, os.DirFS(signed.store.Dir)); err != nil {
		t.Fatal(err)
	}
	return f
}

func TestTreeIsCheckedAgainstTheLog(t *testing.T) {
	const history = "ab-cd-e"
	signed := newFixture(t)
	signed.write(history)
	root := signed.root()
	for _, other := range []string{"Xb-cd-efg", "ab-cX-efg", "ab-cd-X", "ab+cd-e", "ab---e", "ab-cd--", "abXYcd-e"} {
		f := withTreeOf(t, signed, other)
		if _, err := f.store.Since(t.Context(), root.Checkpoint); !errs.Is(err, errs.Corrupt) {
			t.Errorf("%s: %v", other, err)
		}
		f.deleteBefore(-1)
		checks.forget(f.store.Dir)
		if _, err := f.store.Root(t.Context(), f.topic, 0); !errs.Is(err, errs.Corrupt) {
			t.Errorf("%s, without the records that differ: %v", other, err)
		}
	}
	for start := range int64(10) {
		f := withTreeOf(t, signed, history+"fg")
		f.deleteBefore(start)
		if _, err := f.store.Since(t.Context(), root.Checkpoint); err != nil {
			t.Errorf("the same history from offset %d: %v", start, err)
		}
	}
}

// Whatever is removed between two roots, the second covers every committed record.
func TestRecordsAreHashedBeforeTheirRemoval(t *testing.T) {
	for seed := range uint64(20) {
		random, f, want := rand.New(rand.NewPCG(seed, 0)), newFixture(t), int64(0)
		hooked, p := seed%2 == 0, log.Partition{Topic: f.topic.ID}
		f.root()
		for range 30 {
			switch step := "ab+-/"[random.IntN(5)]; step {
			case '/':
				b, err := f.log.Bounds(p)
				if err == nil && hooked { // else the records below the start are still stored, as after a restore
					err = f.store.BeforeRemoval(t.Context(), p, b.End)
				}
				if err != nil {
					t.Fatal(err)
				}
				f.deleteBefore(b.End)
			case '-':
				f.write("-")
			default:
				f.write(string(step))
				want++
			}
		}
		if hooked {
			f.store.Log = followerLog{f.log, false}
		}
		checks.forget(f.store.Dir)
		r := f.root()
		if c, err := OpenCheckpoint(r.Checkpoint, r.Verifier); err != nil || c.Records != want || c.Missed != 0 {
			t.Errorf("seed %d: %+v, %v; want %d records", seed, c, err, want)
		}
	}
}

func TestRemovalWaitsForATransaction(t *testing.T) {
	f := newFixture(t)
	f.root()
	end, p := f.begin(), log.Partition{Topic: f.topic.ID}
	f.write("a")
	if err := f.store.BeforeRemoval(t.Context(), p, 2); !errors.Is(err, log.ErrOffsetOutOfRange) {
		t.Errorf("with an open transaction: %v", err)
	}
	end(true)
	if err := f.store.BeforeRemoval(t.Context(), p, 2); err != nil {
		t.Error(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if f.write("b"); f.store.BeforeRemoval(ctx, p, 4) == nil {
		t.Error("a cancelled call allows the removal")
	}
}

func TestMissedRecordsAreReported(t *testing.T) {
	f := newFixture(t)
	f.store.Log = followerLog{f.log, false}
	f.write("a")
	f.root()
	f.write("bcde")
	f.deleteBefore(4)
	for range 2 {
		r := f.root()
		if c, err := OpenCheckpoint(r.Checkpoint, r.Verifier); err != nil || c.Records != 2 || c.Missed != 3 {
			t.Errorf("%+v, %v", c, err)
		}
	}
}

func TestKeyServesAllPartitions(t *testing.T) {
	f := newFixture(t)
	key, err := f.store.key(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	verifier := func(topic *log.Topic, partition int32) string {
		v, _ := key.Verifier(Origin(topic, partition))
		return v
	}
	root, _ := Sign(Origin(&f.topic, 1), f.root().Root, key)
	other := log.Topic{Name: "other", ID: log.TopicID{9}}
	for keys, valid := range map[string]bool{
		verifier(&f.topic, 0): true,
		fmt.Sprintln(verifier(&other, 1), verifier(&f.topic, 0), verifier(&other, 0)): true,
		verifier(&f.topic, 0) + "\r\n" + verifier(&f.topic, 1):                        true,
		verifier(&other, 1): false,
		"":                  false,
	} {
		if _, err := OpenCheckpoint(root, keys); (err == nil) != valid {
			t.Errorf("%q: %v", keys, err)
		}
	}
	empty, _ := Sign(Origin(&f.topic, 0), f.root().Root, key)
	if _, err := (&Document{Checkpoint: root, Earlier: &Earlier{Checkpoint: empty}}).Verify(verifier(&f.topic, 0)); err == nil {
		t.Error("a root extends that of another partition")
	}
}
