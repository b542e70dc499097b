package maintain

import (
	"errors"
	"io"
	"testing"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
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
	var err error
	if o.Views, err = heap.Open(heap.Options{FS: o.FS, Dir: "views"}); err != nil {
		t.Fatal(err)
	}
	defer o.Views.Close()
	o.scheduler = newScheduler(o)
	var tasks []*task
	open := func() {
		tasks = nil
		for id := range delta.RelationID(3) {
			k := o.scheduler.newTask()
			k.id, k.catalog, k.v = id+1, catalog.New().Current(), &view{task: k}
			k.open(&catalog.Relation{ID: k.id})
			tasks = append(tasks, k)
		}
		o.scheduler.tasks.Store(&tasks)
	}
	open()
	file := &circuitFile{path: circuitName(1)}
	err = errors.Join(file.serialize(tasks[0].v), file.finish(o.FS))
	sum := file.sum
	if err != nil || o.FS.Link(circuitName(1), circuitName(2)) != nil {
		t.Fatal(err)
	}
	if err := new(circuitFile).serialize(tasks[1].v); !tasks[1].stopIfPanicked(err) {
		t.Errorf("writing gives %v", err)
	}
	open()
	if err := (&source{o: o}).restore(&manifest{Files: map[string]uint64{circuitName(1): sum, circuitName(2): sum}}, ""); err != nil || !tasks[0].v.synced {
		t.Fatalf("the sound view is not restored: %v", err)
	}
	if len(stopped) != 4 || errs.StackOf(tasks[1].v.broken) == "" || errs.StackOf(tasks[2].v.broken) == "" {
		t.Errorf("views stopped with %v", stopped)
	}
}
