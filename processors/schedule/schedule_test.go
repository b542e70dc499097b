package schedule

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"

	"github.com/miracledb/miracledb/internal/delta"
)

// world drives a Schedule. Each relation and each task is named by one letter.
type world struct {
	*Schedule[string]
	tasks   map[string]*Task[string]
	running map[string]Step[string]
	// holds counts the holders of each stop. classes has the class of each task's steps.
	holds   map[Tick]int
	classes map[string]Class
	ranks   map[string]int64
	// preferred are the preferred ends, and merging the tasks that pass them.
	preferred []Tick
	merging   map[string]bool
}

func newWorld() *world {
	w := &world{tasks: map[string]*Task[string]{}, running: map[string]Step[string]{}, holds: map[Tick]int{}, classes: map[string]Class{}, merging: map[string]bool{}}
	w.ranks = map[string]int64{}
	w.Schedule = New(Options[string]{StopAfter: func(_ string, at Tick) Tick { return w.stopAfter(at) },
		PreferredAfter: w.preferredAfter, Merges: func(name string) bool { return w.merging[name] },
		Classify: w.classify, Rank: func(s Step[string]) int64 { return w.ranks[s.Task.Value] }})
	return w
}

// classify takes a task's first input as the origin of its steps.
func (w *world) classify(s Step[string]) Queue {
	queue := Queue{Class: w.classes[s.Task.Value]}
	if len(s.Task.inputs) > 0 {
		queue.Origin = s.Task.inputs[0].Relation
	}
	return queue
}

func (w *world) stopAfter(after Tick) Tick {
	for t := after + 1; t < w.Newest(); t++ {
		if w.holds[t] > 0 {
			return t
		}
	}
	return w.Newest()
}

func (w *world) preferredAfter(after Tick) (Tick, bool) {
	i, _ := slices.BinarySearch(w.preferred, after+1)
	if i == len(w.preferred) {
		return 0, false
	}
	return w.preferred[i], true
}

func idOf(name string) delta.RelationID { return delta.RelationID(name[0]) }

// define gives a task inputs from the next tick on. An input with an exclamation mark is held.
func (w *world) define(name string, inputs []string) *Task[string] {
	if w.tasks[name] == nil {
		w.tasks[name] = NewTask(name)
	}
	var list []Input[string]
	for _, in := range inputs {
		list = append(list, Input[string]{Relation: idOf(in), Producer: w.tasks[in[:1]], Held: strings.HasSuffix(in, "!")})
	}
	w.EndGroup()
	w.SetInputs(w.tasks[name], list)
	return w.tasks[name]
}

func (w *world) tick(changed []string, wanted ...*Task[string]) (woken []string) {
	var ids []delta.RelationID
	for _, name := range changed {
		ids = append(ids, idOf(name))
	}
	for _, t := range w.Advance(ids, wanted, idOf) {
		woken = append(woken, t.Value)
	}
	return woken
}

// start begins all steps that may begin.
func (w *world) start(slow bool) (steps []Step[string]) {
	hasRoom := func(q Queue) bool { return slow || q.Class != Slow }
	for s, ok := w.Next(hasRoom); ok; s, ok = w.Next(hasRoom) {
		w.running[s.Task.Value], steps = s, append(steps, s)
	}
	return steps
}

// run runs a line of a script, and returns what it prints.
func (w *world) run(verb string, words []string) (out []string) {
	var number Tick
	if len(words) > 0 {
		_, _ = fmt.Sscan(words[0], &number)
	}
	switch verb {
	case "view": // view NAME INPUT...: the view exists before the first tick
		w.define(words[0], words[1:])
	case "define": // define NAME INPUT...: a tick of its own defines the view
		out = w.tick(nil, w.define(words[0], words[1:]))
		w.EndGroup()
	case "drop":
		w.EndGroup()
		w.EndWith(w.tasks[words[0]], w.Newest()+1)
		out = w.tick(nil, w.tasks[words[0]])
		w.EndGroup()
	case "end": // end NAME: the task takes no further tick
		w.EndWith(w.tasks[words[0]], w.Newest())
	case "tick": // tick RELATION...: prints the tasks that wake
		out = w.tick(words)
	case "owe":
		w.MarkPending([]delta.RelationID{idOf(words[0])})
	case "supply":
		w.Supply([]delta.RelationID{idOf(words[0])})
	case "withhold":
		w.Withhold(w.Newest())
	case "resume":
		w.Release()
	case "boundary":
		w.EndGroup()
	case "prefer":
		w.preferred = append(w.preferred, w.Newest())
	case "merge":
		w.merging[words[0]] = true
	case "hold":
		w.holds[number]++
	case "release":
		w.holds[number]--
	case "slow":
		w.classes[words[0]] = Slow
	case "medium":
		w.classes[words[0]] = Medium
	case "later":
		w.ranks[words[0]]++
	case "timed":
		w.SetTimed(w.tasks[words[0]], true)
	case "start": // start [light]: prints the steps that begin
		for _, s := range w.start(len(words) == 0) {
			out = append(out, fmt.Sprintf("%s(%d,%d]", s.Task.Value, s.From, s.To))
		}
	case "finish":
		for _, name := range words {
			w.Finish(w.running[name])
			delete(w.running, name)
		}
		return nil
	case "claim":
		out = []string{fmt.Sprint(w.Claim(w.tasks[words[0]]))}
	case "unclaim":
		w.Unclaim(w.tasks[words[0]])
	case "let-go":
		w.LetGo(w.tasks[words[0]])
	case "cause":
		out = []string{w.FindCause(w.tasks[words[0]]).Value}
	case "consumed":
		out = []string{fmt.Sprint(w.Consumed(idOf(words[0])))}
	case "complete":
		out = []string{fmt.Sprint(w.Complete())}
	default:
		panic("unknown verb " + verb)
	}
	return out
}

func TestScripts(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		datadriven.RunTest(t, path, func(_ *testing.T, d *datadriven.TestData) string {
			w, printed := newWorld(), ""
			for line := range strings.Lines(d.Input) {
				words := strings.Fields(line)
				if out := w.run(words[0], words[1:]); out != nil || words[0] == "start" || words[0] == "tick" {
					printed += strings.TrimSpace(strings.Join(words, " ")+": "+strings.Join(out, " ")) + "\n"
				}
			}
			return printed
		})
	})
}

// In any order of ticks and steps, a reader's steps end where those of its inputs do, a held input is where its reader needs it, no stop
// or boundary is passed, and all tasks catch up.
func TestRandomSchedules(t *testing.T) {
	for seed := range uint64(300) {
		r, w := rand.New(rand.NewPCG(seed, 1)), newWorld()
		names, inputs := []string{"s", "t"}, map[string][]string{}
		for _, name := range strings.Split("abcdef", "") {
			for range 1 + r.IntN(2) {
				in := names[r.IntN(len(names))]
				if w.tasks[in] != nil && r.IntN(4) == 0 {
					in += "!"
				}
				inputs[name] = append(inputs[name], in)
			}
			w.define(name, inputs[name])
			names = append(names, name)
		}
		var boundaries []Tick
		steps, shown := map[string][]Step[string]{}, map[string]Tick{}
		begin := func() {
			for _, s := range w.start(true) {
				name := s.Task.Value
				inside := func(at Tick) bool { return s.From < at && at < s.To }
				if inside(w.stopAfter(s.From)) || slices.ContainsFunc(boundaries, inside) {
					t.Fatalf("seed %d: %s(%d,%d] passes a stop or a boundary", seed, name, s.From, s.To)
				}
				for _, in := range inputs[name] {
					producer := w.tasks[in[:1]]
					if producer == nil {
						continue
					}
					crosses := func(p Step[string]) bool { return p.From < s.To && s.To < p.To }
					_, busy := w.running[in[:1]]
					passed := len(in) > 1 && (busy || slices.ContainsFunc(steps[in[:1]], func(p Step[string]) bool { return p.To > s.To }))
					if w.At(producer) < s.To || passed || slices.ContainsFunc(steps[in[:1]], crosses) {
						t.Fatalf("seed %d: %s(%d,%d] does not fit the steps of %s", seed, name, s.From, s.To, in)
					}
				}
				if steps[name] = append(steps[name], s); s.To == w.stopAfter(s.From) {
					w.holds[s.To]++
					shown[name+"'"] = s.To
				}
			}
		}
		finish := func(name string) {
			w.run("finish", []string{name})
			if target, ok := shown[name+"'"]; ok {
				w.holds[shown[name]]--
				shown[name] = target
				delete(shown, name+"'")
			}
			if !w.tasks[name].Awake() {
				w.holds[shown[name]]--
				shown[name] = 0
			}
		}
		for range 200 {
			switch running := slices.Sorted(maps.Keys(w.running)); {
			case r.IntN(3) == 0:
				if r.IntN(6) == 0 {
					w.EndGroup()
					boundaries = append(boundaries, w.Newest())
				}
				if r.IntN(2) == 0 {
					w.run("prefer", nil)
				}
				w.merging[names[r.IntN(len(names))]] = r.IntN(3) == 0
				w.classes[names[r.IntN(len(names))]] = Class(r.IntN(3))
				w.run([]string{"withhold", "resume"}[r.IntN(2)], nil)
				for _, name := range w.tick(names[r.IntN(2):][:1]) {
					shown[name] = w.Newest() - 1
					w.holds[shown[name]]++
				}
			case r.IntN(8) == 0 && len(boundaries) > 0:
				i := r.IntN(len(boundaries))
				isTarget := slices.ContainsFunc(running, func(name string) bool { return w.running[name].To == boundaries[i] })
				if !isTarget && boundaries[i] > 0 && boundaries[i] < w.Newest() && w.DropBoundary(boundaries[i]) {
					boundaries = slices.Delete(boundaries, i, i+1)
				}
			case len(running) > 0:
				finish(running[r.IntN(len(running))])
			}
			begin()
		}
		w.Release()
		for begin(); len(w.running) > 0; begin() {
			finish(slices.Min(slices.Collect(maps.Keys(w.running))))
		}
		if w.Complete() != w.Newest() || len(slices.Collect(w.Awake())) > 0 {
			t.Fatalf("seed %d: the tasks are stuck at %d of %d", seed, w.Complete(), w.Newest())
		}
	}
}
