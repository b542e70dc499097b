package columnar

import (
	"strings"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/miracledb/miracledb/internal/vfs"
)

// A relation that takes the id of one dropped during a flush inherits neither its files nor its mark.
func TestIDReusedDuringFlush(t *testing.T) {
	var s *Store
	apply := func(c RelationChange) {
		if err := s.Apply(at(s.Position().Sequence+1), c); err != nil {
			t.Fatal(err)
		}
	}
	one := record([]string{"a"}, []int64{1})
	replace := sync.OnceFunc(func() {
		apply(RelationChange{Relation: 1, Drop: true})
		apply(RelationChange{Relation: 1, Rows: one})
	})
	mem := vfs.NewMem()
	s = openStore(t, Options{RelationTail: 1000, FS: vfs.WithErrors(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpCreate && strings.HasSuffix(op.Path, ".parquet") {
			replace()
		}
		return nil
	}))})
	defer s.Close()
	for id := 1; id <= 2; id++ {
		apply(RelationChange{Relation: deltaID(id), Rows: record(make([]string, 500), make([]int64, 500)), Mark: at(77)})
		if err := s.flush(false); err != nil {
			t.Fatal(err)
		}
	}
	after := openStore(t, Options{FS: mem})
	defer after.Close()
	if r := after.apply.relations; r[1].live != 0 || r[1].mark == at(77) || r[2].mark != at(77) {
		t.Errorf("%d rows, marks %v and %v", r[1].live, r[1].mark, r[2].mark)
	}
}
