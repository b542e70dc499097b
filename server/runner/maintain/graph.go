package maintain

import (
	"cmp"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/processors/schedule"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/server/runner/view"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file keeps the graph of tasks in line with the catalog. Each materialized view has one task, and the graph's edges lead from a
// task to the relations that it reads. redefine creates and ends tasks when views are defined and dropped, and connect sets each task's
// inputs. The inputs follow from the catalog alone, so they are known before a task that is behind has reached and compiled its
// definition.

// redefine creates, updates and ends tasks according to the catalog changes in t, which is the next tick. earlier is the catalog before
// that tick. The result wanted has the tasks that must take a step for the tick, and the result defined has those among them whose own
// view is created, changed or dropped. The caller holds the mutex, as for all methods in this file.
func (s *scheduler) redefine(t *tick.Tick, earlier *catalog.Snapshot) (wanted, defined []*task) {
	next := s.mu.plan.Newest() + 1
	var ids []delta.RelationID // ids has the materialized views that the tick creates, changes or drops.
	for _, d := range t.Changed {
		rel := cmp.Or(d.After, d.Before)
		for reader := range s.mu.plan.Readers(rel.ID) {
			wanted = append(wanted, reader.Value)
		}
		if rel.Kind == catalog.MaterializedView && !slices.Contains(ids, rel.ID) {
			ids = append(ids, rel.ID)
			wanted = append(wanted, s.findReadersOfExpiring(t.Catalog, d.After)...)
		}
	}
	dropped := map[delta.RelationID]*task{}
	for _, id := range ids {
		if _, kept := t.Catalog.ByID(id); !kept && s.mu.byID[id] != nil {
			dropped[id] = s.mu.byID[id]
			delete(s.mu.byID, id)
		}
	}
	for _, id := range ids {
		rel, kept := t.Catalog.ByID(id)
		if !kept {
			continue
		}
		// A view that replaces another under a new id takes over its task, and with that its rows.
		k := cmp.Or(s.mu.byID[id], dropped[rel.Replaces])
		if k == nil {
			k = s.newTask()
			s.addTask(k)
		}
		delete(dropped, k.id)
		d := pendingDefinition{Definition: &view.Definition{Before: k.id, After: rel, Earlier: earlier}, tick: next, backfillTask: s.takeBackfill(rel)}
		if d.backfillTask != nil {
			d.Fill, k.rowTime = d.backfillTask.Fill, d.backfillTask.rowTime
		}
		k.definitions = append(k.definitions, d)
		k.id, s.mu.byID[id] = id, k
		defined = append(defined, k)
		k.uncompiledDefinitions++
		k.unsavedDefinition, s.mu.unsaved[k] = next, t.From
	}
	for id, k := range dropped {
		k.definitions = append(k.definitions, pendingDefinition{Definition: &view.Definition{Before: id}, tick: next})
		defined = append(defined, k)
		s.mu.plan.EndWith(k.scheduled, next)
		s.noteSaved(k)
		s.removeTask(k)
	}
	wanted = append(wanted, defined...)
	s.connect(wanted, t.Catalog, next)
	return wanted, defined
}

// connect sets the inputs of each task to those that its view has in the catalog snap. The new inputs apply to the given tick and all
// later ticks.
func (s *scheduler) connect(tasks []*task, snap *catalog.Snapshot, from schedule.Tick) {
	s.mu.orderFree = nil // That cache depends on the inputs.
	done := taskSet{}
	for _, k := range tasks {
		if done[k] || s.mu.byID[k.id] != k {
			continue
		}
		done[k] = true
		rel, _ := snap.ByID(k.id)
		inputs := s.inputsOf(rel, snap, view.AppendDefinitionsRead(nil, rel, snap))
		k.dependsOnStepEnds = dependsOnStepEnds(rel, inputs)
		// A view whose definition is in this tick takes over the circuit of its backfill, so its task must also wait for the backfill's task.
		if n := len(k.definitions); n > 0 && k.definitions[n-1].tick == from && k.definitions[n-1].Fill != nil {
			inputs = append(inputs, schedule.Input[*task]{Producer: k.definitions[n-1].backfillTask.scheduled, Held: true})
		}
		s.mu.plan.SetInputs(k.scheduled, inputs)
	}
}

// findReadersOfExpiring returns the tasks of the views that must take a step because the view rel, which may be nil, was defined or
// changed. The candidates are rel itself and the views that it reads, directly or not. A candidate is returned if it reads a relation
// with a retention, because whether it keeps the results of expired rows depends on the views over it.
func (s *scheduler) findReadersOfExpiring(snap *catalog.Snapshot, rel *catalog.Relation) (list []*task) {
	if rel == nil {
		return nil
	}
	for _, in := range snap.WithSources(rel) {
		if k := s.mu.byID[in.ID]; k != nil && snap.FindExpiringInput(in) != nil {
			list = append(list, k)
		}
	}
	return list
}

// inputsOf returns the scheduler's inputs for the view rel. The parameter read has the relations that the view's query reads. The result
// has the relations whose changes the view processes, and the views whose operator state it inspects. An input of the second kind has
// Held set, so that the input waits after each of its steps until rel has caught up.
func (s *scheduler) inputsOf(rel *catalog.Relation, snap *catalog.Snapshot, read []*catalog.Relation) (inputs []schedule.Input[*task]) {
	add := func(id delta.RelationID, held bool) {
		in := schedule.Input[*task]{Relation: id}
		if k := s.mu.byID[id]; k != nil {
			in.Producer, in.Held = k.scheduled, held
		}
		if i := slices.IndexFunc(inputs, func(other schedule.Input[*task]) bool { return other.Relation == id }); i >= 0 {
			inputs[i].Held = inputs[i].Held || in.Held
		} else if id != rel.ID {
			inputs = append(inputs, in)
		}
	}
	// read lacks the internal relations of a sharded view: the views that compute its partial results (PartOf), and the tables of those results.
	direct := slices.Clone(read)
	for _, id := range rel.DependsOn {
		if in, ok := snap.ByID(id); ok && in.PartOf != 0 {
			direct = append(direct, in)
		}
	}
	direct = append(direct, snap.PartialsOf(rel)...)
	// events collects the inputs that only add rows, which are streams and append-only views.
	var events []*catalog.Relation
	for _, in := range direct {
		// A view that is not materialized has no changes of its own.
		if in.Kind == catalog.View {
			continue
		}
		// An input that has a retention but is not append-only is a downsampling view. It must wait for this view's steps, because this view asks
		// it which time buckets it still has.
		add(in.ID, in.Expires() && !in.AppendOnly)
		// Arrivals is the pseudo-relation whose changes give the order of the appends to streams.
		if in.Kind == catalog.Stream {
			add(view.Arrivals, false)
		}
		if in.OnlyAdds() {
			events = append(events, in)
		}
	}
	// A view uses event time if it has emit = 'on_window_close' (Final) or event-time columns. If it reads several streams and one of them has
	// no new events, that stream borrows the event time of the others. The view reads that time from the circuits of the append-only views
	// between it and those streams, so those views must wait for this view's steps.
	usesEventTime := rel.Final || len(rel.EventTimes) > 0
	if len(events) < 2 || !usesEventTime {
		return inputs
	}
	for _, input := range events {
		for _, in := range snap.WithSources(input) {
			if in.AppendOnly && len(in.EventTimes) > 0 {
				add(in.ID, true)
			}
		}
	}
	return inputs
}

// addTask adds a task to s.tasks. It replaces the list with a copy, as removeTask does, because other goroutines read it without the
// mutex.
func (s *scheduler) addTask(k *task) { s.tasks.Store(new(append(slices.Clip(*s.tasks.Load()), k))) }

func (s *scheduler) removeTask(k *task) {
	s.tasks.Store(new(slices.DeleteFunc(slices.Clone(*s.tasks.Load()), func(other *task) bool { return other == k })))
}

// withProducers returns the given tasks together with the tasks of all views that they read, directly or not. Every task comes after the
// tasks of its inputs.
func (s *scheduler) withProducers(tasks []*task) (list []*task) {
	seen := map[*task]bool{}
	var add func(*task)
	add = func(k *task) {
		if seen[k] {
			return
		}
		seen[k] = true
		for producer := range s.mu.plan.Producers(k.scheduled) {
			if in := producer.Value; s.mu.byID[in.id] == in {
				add(in)
			}
		}
		list = append(list, k)
	}
	for _, k := range tasks {
		add(k)
	}
	return list
}

// findOrdered returns the views whose order of changes matters, because a temporal join or a view with emit = 'on_window_close' reads them,
// directly or not. snap is the newest catalog.
func (s *scheduler) findOrdered(snap *catalog.Snapshot) map[delta.RelationID]bool {
	var readers []*task
	for _, rel := range snap.Timed() {
		if k := s.mu.byID[rel.ID]; k != nil && (rel.Final || rel.Temporal) {
			readers = append(readers, k)
		}
	}
	ordered := map[delta.RelationID]bool{}
	for _, k := range s.withProducers(readers) {
		for producer := range s.mu.plan.Producers(k.scheduled) {
			ordered[producer.Value.id] = true
		}
	}
	return ordered
}

// noteSaved clears the mark that the task's view has a definition which is in no checkpoint yet. While the mark is set, the rows of the
// view's inputs must not expire, because a replay after a crash would compute the view from them again (isNeededForFill). Clearing it
// lets those rows expire.
func (s *scheduler) noteSaved(k *task) {
	k.unsavedDefinition = 0
	delete(s.mu.unsaved, k)
}
