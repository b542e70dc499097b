package view

import (
	"io"
	"testing"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/server/runner/checkpoint"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/server/runner/viewstore"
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
	o := &Env{Options: tick.Options{FS: vfs.NewMem(), Broken: func(_ *catalog.Relation, _ bool, err error) { stopped = append(stopped, err) }}}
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
	o.Store = &viewstore.Store{}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	snap, at := catalog.New().Current(), log.Position{Sequence: 1}
	open := func() (tasks []*Task) {
		for id := range delta.RelationID(3) {
			k := o.NewTask(nil)
			must(k.Open(&catalog.Relation{ID: id + 1}, snap))
			tasks = append(tasks, k)
		}
		return tasks
	}
	w, err := checkpoint.NewWriter(o.FS, "unfinished", nil, 0)
	must(err)
	defer w.Close()
	tasks := open()
	for _, k := range tasks[:2] {
		k.v.start()
		_, err := k.Save(w, at, snap)
		must(err)
	}
	must(w.Add(checkpoint.Circuit{View: 2, Program: tasks[0].v.program}))
	saved, err := w.Commit("", at)
	must(err)
	tasks = open()
	for _, k := range tasks {
		must(k.Restore(saved))
	}
	if !tasks[0].v.isRunning() {
		t.Fatal("the sound view is not restored")
	}
	if len(stopped) != 4 || errs.StackOf(tasks[1].v.stopCause) == "" || errs.StackOf(tasks[2].v.stopCause) == "" {
		t.Errorf("views stopped with %v", stopped)
	}
}

func TestDamagedSuspendedStoreStopsOneView(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	o := &Env{Options: tick.Options{FS: vfs.NewMem(), Memory: &limit.Pool{Size: 32 * limit.MiB}, Clock: clock.System{}}, Store: &viewstore.Store{}}
	o.Compile = func(*catalog.Relation, *catalog.Snapshot, ivm.Query) (*ivm.Program, error) {
		return ivm.Compile(t.Context(), &plan.Values{}, ivm.Options{})
	}
	var err error
	o.Views, err = heap.Open(heap.Options{FS: o.FS, Dir: "views"})
	must(err)
	defer o.Views.Close()
	k, snap, at := o.NewTask(nil), catalog.New().Current(), log.Position{Sequence: 1}
	must(k.Open(&catalog.Relation{ID: 1}, snap))
	k.v.start()
	k.v.store, err = o.openStore(nil)
	must(err)
	must(k.v.store.Suspend())
	must(o.FS.RemoveAll(tick.ScratchName))

	w, err := checkpoint.NewWriter(o.FS, "unfinished", nil, 0)
	must(err)
	defer w.Close()
	_, err = k.Save(w, at, snap)
	must(err)
	saved, err := w.Commit("", at)
	must(err)
	if saved.Has(1) || k.v.stopCause == nil {
		t.Errorf("the view is saved: %t; it has stopped with %v", saved.Has(1), k.v.stopCause)
	}
	if !k.v.isRetryScheduled {
		t.Error("the view is not tried again")
	}
}
