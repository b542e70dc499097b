package lsm

import (
	"bytes"
	"math/rand/v2"
	"path/filepath"
	"testing"

	"github.com/miracledb/miracledb/internal/vfs"
)

func TestBufferedFilesKeepTheirBytes(t *testing.T) {
	source := rand.NewChaCha8([32]byte{})
	random, data := rand.New(source), make([]byte, 10*fileBuffer+17)
	_, _ = source.Read(data)
	path := filepath.Join(t.TempDir(), "table")
	out, err := withBuffer(vfs.Default.Create(path, vfs.WriteCategory))
	for at := 0; at < len(data) && err == nil; at += 1000 {
		_, err = out.Write(data[at:min(at+1000, len(data))])
	}
	if err != nil || out.SyncData() != nil {
		t.Fatal("the file is not written: ", err)
	}
	defer func() { _ = out.Close() }()
	file, err := vfs.Default.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = file.Close() }()
	in, at := &sequentialFile{File: file}, 0
	for range 5000 {
		if at >= len(data) || random.IntN(10) == 0 {
			at = random.IntN(len(data))
		}
		got := make([]byte, 1+random.IntN(fileBuffer>>random.IntN(8)))
		_, err := in.ReadAt(got, int64(at))
		end := at + len(got)
		if (err != nil) != (end > len(data)) || err == nil && !bytes.Equal(got, data[at:end]) {
			t.Fatalf("bytes %d to %d of %d are wrong: %v", at, end, len(data), err)
		}
		at = end
	}
}
