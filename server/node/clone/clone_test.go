package clone

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"testing"

	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/server/node/datadir"
)

func TestDamagedClonesAreRefused(t *testing.T) {
	head := func(path string) []byte { return fmt.Appendf(nil, `{"files": [{"Path": %q, "Size": 2}]}`, path) }
	piece := func(text string) []byte {
		return append(binary.BigEndian.AppendUint32(nil, crc32.Checksum([]byte(text), castagnoli)), text...)
	}
	for name, messages := range map[string][][]byte{
		"":               {head("log/a"), piece("a"), piece("b")},
		"no list":        {},
		"outside":        {head("log/../../a"), piece("ab")},
		"another folder": {head(datadir.MetaName), piece("ab")},
		"short":          {head("log/a"), piece("a")},
		"long":           {head("log/a"), piece("abc")},
		"one more":       {head("log/a"), piece("ab"), piece("c")},
		"changed":        {head("log/a"), append(piece("a")[:crc32.Size], "ab"...)},
	} {
		r, err := cloneReceiver{fs: vfs.Default, dir: t.TempDir()}, error(nil)
		for i := 0; i < len(messages) && err == nil; i++ {
			err = r.take(messages[i])
		}
		if err = errors.Join(err, r.finish(err == nil)); (err == nil) != (name == "") {
			t.Errorf("%q: %v", name, err)
		}
	}
}
