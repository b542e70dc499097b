package events_test

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/parquet-go/parquet-go"

	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// filesWith returns the files of a directory that contain a text, as they are or decompressed.
func filesWith(t *testing.T, dir, text string) (found []string) {
	fixture.MustSucceed(t, filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		data, err := os.ReadFile(path)
		if err == nil && (bytes.Contains(data, []byte(text)) || bytes.Contains(decompressed(t, path, data), []byte(text))) {
			found = append(found, strings.TrimPrefix(path, dir))
		}
		return err
	}))
	return found
}

func decompressed(t *testing.T, path string, data []byte) (out []byte) {
	switch filepath.Ext(path) {
	case ".sst":
		var options pebble.Options
		options.EnsureDefaults()
		table, err := sstable.NewMemReader(data, options.MakeReaderOptions())
		if err != nil {
			return nil // the kill has interrupted its writing
		}
		defer table.Close()
		it, err := table.NewIter(sstable.NoTransforms, nil, nil, sstable.AssertNoBlobHandles)
		fixture.MustSucceed(t, err)
		defer it.Close()
		for kv := it.First(); kv != nil; kv = it.Next() {
			value, _, err := kv.Value(nil)
			fixture.MustSucceed(t, err)
			out = append(append(out, kv.K.UserKey...), value...)
		}
	case ".parquet":
		file, err := parquet.OpenFile(bytes.NewReader(data), int64(len(data)))
		if err != nil {
			return nil
		}
		for _, group := range file.RowGroups() {
			reader, read := group.Rows(), make([]parquet.Row, 1)
			for n, _ := reader.ReadRows(read); n > 0; n, _ = reader.ReadRows(read) {
				for _, v := range read[0] {
					out = v.AppendBytes(out)
				}
			}
			_ = reader.Close()
		}
	default: // segments and the journal have record batches, whose byte 16 is 2
		var it record.Iterator
		for i := 0; i+record.HeaderSize < len(data); i++ {
			if data[i+16] != 2 {
				continue
			}
			b, _, err := record.Parse(data[i:])
			for ok := err == nil && it.Reset(b) == nil; ok && it.Next(); {
				out = append(append(out, it.Record().Key...), it.Record().Value...)
			}
		}
	}
	return out
}

// wantErased checks that no file has the erased person, and that the search finds the other person in each kind of file.
func wantErased(t *testing.T, dir string) {
	t.Helper()
	if found := filesWith(t, dir, erased); found != nil {
		t.Errorf("the erased person is in %v", found)
	}
	found := strings.Join(filesWith(t, dir, kept), " ")
	for _, kind := range []string{".sst", ".parquet", ".log", "circuits"} {
		if !strings.Contains(found, kind) {
			t.Errorf("the search finds the other person in no %s, only in %s", kind, found)
		}
	}
}
