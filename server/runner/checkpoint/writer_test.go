package checkpoint

import (
	"testing"

	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/ivm"
)

// An erasure replaces a view's circuit, which may happen between SaveImages and Add.
func TestImagesOfAReplacedCircuitAreNotCommitted(t *testing.T) {
	fs := vfs.NewMem()
	w, err := NewWriter(fs, "circuits/unfinished", nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	packs := pieces{}.beginNext(fs, fs.PathJoin(w.dir, circuitName(1)+packsSuffix))
	w.mu.images[&ivm.Program{}] = packs
	if _, err := packs.Write(make([]byte, maxPieceBytes)); err != nil {
		t.Fatal(err)
	}
	if _, err := w.Commit("circuits", log.Position{Epoch: 1, Sequence: 1}); err != nil {
		t.Fatal(err)
	}
	if left, err := vfs.Matching(fs, "circuits/1-1/"+circuitName(1)+packsSuffix, "*"); err != nil || len(left) > 0 {
		t.Errorf("the checkpoint has %v: %v", left, err)
	}
}
