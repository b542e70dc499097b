package replace

import (
	"bytes"
	"encoding/json"
	"errors"
	"strings"
	"testing"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"
	"github.com/apache/arrow/go/v17/arrow/memory"
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"
)

func TestPebbleWithZstd(t *testing.T) {
	o := &pebble.Options{FS: vfs.NewMem(), FormatMajorVersion: pebble.FormatNewest}
	o.ApplyCompressionSettings(func() pebble.DBCompressionSettings {
		return pebble.UniformDBCompressionSettings(sstable.ZstdCompression)
	})
	db, err := pebble.Open("", o)
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	want := bytes.Repeat([]byte("row "), 100_000)
	if err := errors.Join(db.Set([]byte("k"), want, pebble.NoSync), db.Flush()); err != nil {
		t.Fatal(err)
	}
	if size := db.Metrics().Total().TablesSize; size == 0 || size > 5000 {
		t.Errorf("the table has %d bytes", size)
	}
	got, closer, err := db.Get([]byte("k"))
	if err != nil {
		t.Fatal(err)
	}
	defer closer.Close()
	if !bytes.Equal(got, want) {
		t.Errorf("read %d bytes, which differ from the %d written", len(got), len(want))
	}
}

func TestArrowJSON(t *testing.T) {
	const want = "[1,null,3]"
	a, _, err := array.FromJSON(memory.DefaultAllocator, arrow.PrimitiveTypes.Int32, strings.NewReader(want))
	if err != nil {
		t.Fatal(err)
	}
	defer a.Release()
	if got, err := json.Marshal(a); err != nil || string(got) != want {
		t.Errorf("got %s, %v", got, err)
	}
}
