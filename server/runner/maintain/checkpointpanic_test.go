package maintain

import (
	"errors"
	"io"
	"testing"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

type panicking struct{ processors.Circuit }

func (panicking) Checkpoint(io.Writer) error { panic("in Checkpoint") }
func (panicking) Restore(io.Reader) error    { panic("in Restore") }

func TestPanicInCheckpointStopsOneView(t *testing.T) {
	var stopped []error
	o := &options{Options: tick.Options{FS: vfs.NewMem(), Broken: func(_ *catalog.Relation, err error) { stopped = append(stopped, err) }}}
	o.Compile = func(rel *catalog.Relation, _ *catalog.Snapshot, _ ivm.Query) (*ivm.Program, error) {
		p, err := ivm.Compile(t.Context(), &plan.Values{}, ivm.Options{})
		switch rel.ID {
		case 2:
			p.Circuit = panicking{p.Circuit}
		case 3:
			panic("in Compile")
		}
		return p, err
	}
	mt := &maintainer{o: o, catalog: catalog.New().Current()}
	open := func() {
		mt.views = []*view{mt.open(new(view), &catalog.Relation{ID: 1}), mt.open(new(view), &catalog.Relation{ID: 2}), mt.open(new(view), &catalog.Relation{ID: 3})}
	}
	open()
	file := &circuitFile{view: mt.views[0], path: circuitName(1)}
	err := errors.Join(file.serialize(), file.finish(o.FS))
	sum := file.sum
	if err != nil || o.FS.Link(circuitName(1), circuitName(2)) != nil {
		t.Fatal(err)
	}
	if err := (&circuitFile{view: mt.views[1]}).serialize(); !mt.stopIfPanicked(mt.views[1], err) {
		t.Errorf("writing gives %v", err)
	}
	open()
	if err := mt.restore(&manifest{Files: map[string]uint64{circuitName(1): sum, circuitName(2): sum}}, ""); err != nil || !mt.views[0].synced {
		t.Fatalf("the sound view is not restored: %v", err)
	}
	if len(stopped) != 4 || errs.StackOf(mt.views[1].broken) == "" || errs.StackOf(mt.views[2].broken) == "" {
		t.Errorf("views stopped with %v", stopped)
	}
}
