package simulation

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"runtime/pprof"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/simulation/machine"
)

const (
	// patience is the virtual time that the system may take for anything once the faults have ended.
	patience = 90 * time.Second
	// maxWorlds is the number of worlds from which a check is due, because each unknown outcome doubles them.
	maxWorlds = 16
)

// Violation is a guarantee that has not held.
type Violation struct {
	// Guarantee names the check. Two failures with the same name count as one while a History is shrunk.
	Guarantee string
	Detail    string
}

func (v *Violation) Error() string { return v.Guarantee + ": " + v.Detail }

func violation(guarantee, format string, arguments ...any) error {
	return &Violation{guarantee, fmt.Sprintf(format, arguments...)}
}

// operations has the function of each verb. Each must accept any state, and any subset of its words.
var operations = map[string]func(*run, Operation) error{
	"sql":             (*run).writeSQL,
	"series":          (*run).writeSeries,
	"rollback":        (*run).rollBack,
	"produce":         (*run).produce,
	"kafka-commit":    (*run).produceInTransaction,
	"kafka-abort":     (*run).produceInTransaction,
	"kafka-abandon":   (*run).produceInTransaction,
	"kafka-overtaken": (*run).produceOvertaken,
	"traffic":         (*run).sendTraffic,
	"steady":          (*run).sendSteadily,
	"race":            (*run).race,
	"http":            (*run).command,
	"erase":           (*run).erase,

	"create":     (*run).defineView,
	"replace":    (*run).defineView,
	"drop":       (*run).dropView,
	"index":      (*run).createIndex,
	"add-column": (*run).addColumn,
	"churn":      (*run).churn,
	"swap":       (*run).swap,
	"restate":    (*run).restate,
	"census":     (*run).takeCensus,
	"redeclare":  (*run).redeclare,
	"compact":    (*run).compact,
	"suspend":    (*run).suspend,
	"publish":    (*run).publish,
	"subscribe":  (*run).subscribe,

	"migrate": (*run).migrate,
	"watch":   (*run).watch,
	"resume":  (*run).resume,
	"inspect": (*run).inspect,

	"mark":    (*run).mark,
	"past":    (*run).readPast,
	"undo":    (*run).undo,
	"backup":  (*run).backUp,
	"prune":   (*run).prune,
	"restore": (*run).restore,

	"sleep":  (*run).sleep,
	"stop":   (*run).stop,
	"crash":  (*run).crash,
	"flush":  (*run).flush,
	"forget": (*run).loseCheckpoint,
	"fill":   (*run).fillDisk,
	"slow":   (*run).slowDisk,
	"stall":  (*run).stall,
	"cut":    (*run).cut,
	"break":  (*run).breakView,
	"skip":   (*run).skip,

	"read":    (*run).readView,
	"check":   (*run).check,
	"rest":    (*run).rest,
	"measure": (*run).measure,
}

// lastCheck follows each History. Its words are the checks that take too long for every "check".
var lastCheck = Operation{"check", []string{"past", "topics", "erasures"}}

// run is the state of one History. It belongs to the goroutine of Run.
type run struct {
	setup   Operation
	network *machine.Network
	client  client
	servers []*server
	// processes are all that have been started.
	processes []*process
	trace     *trace
	source    *source
	model     *model
	// disturbed is set from a fault until the next check. Meanwhile any request may fail.
	disturbed bool
	// wasFull is set once a disk has been full.
	wasFull bool
	// hadStoppedView is set once a view of a single node has stopped. A backup may then have it in that state.
	hadStoppedView bool
	// hasLostCheckpoint is set once views may have been computed again from the rows that were left, which a restore does not repeat.
	hasLostCheckpoint bool
	// swappedSchemas are the names that the operation "swap" has tried to give to schemas.
	swappedSchemas []string
	// hasRestated is set once the operation "restate" has tried to create its objects.
	hasRestated bool
	// censusStage counts the censusDefinitions that have been run.
	censusStage int
	// exited receives the address of a node that has ended its own process.
	exited chan string

	// background is the definition that is under way beside the operations, or nil.
	background  *definition
	subscribers []*subscriber
	slotReaders map[string]*slotReader
	// unconfirmed are the batches that the next check sends again.
	unconfirmed []sentBatch
	// published has the time at which each publication was requested.
	published map[string]time.Time
	// allPartitionsReached is an event time that each partition of the stream clicks is known to have reached.
	allPartitionsReached time.Time
	// finalRows has the rows that each final view has shown since it was created.
	finalRows map[string]bag
	// usage has the result of each operation "measure".
	usage    []map[string]int
	erasures erasures
	pipeline pipeline
	moments  []moment
	marked   restorePoint
	// backupResult is nil unless a backup is under way.
	backupResult <-chan error
	// hasBackup is set once a backup has succeeded.
	hasBackup bool
}

// Run plays a History, and returns the first Violation. It must be called in a testing/synctest bubble in which nothing else runs, and
// after an error that bubble may have goroutines that never end. It writes requests, outcomes and the nodes' messages to out.
// It counts in committed how often each production of the grammar has committed.
func Run(h History, out io.Writer, committed map[string]int) error {
	const day = 24 * time.Hour
	time.Sleep(time.Until(time.Now().Truncate(day).Add(day))) // A History meets the same times of day whatever ran before it.
	nextStall.Store(0)
	r := newRun(h[0], out)
	r.pipeline = pipeline{committed: committed, stamps: map[string]string{}, keepsRows: map[string]bool{}}
	goroutines := r.countGoroutines()
	if err := r.begin(); err != nil {
		return err
	}
	for _, o := range h[1:] {
		if err := r.play(o); err != nil {
			return err
		}
	}
	if err := r.play(lastCheck); err != nil {
		return err
	}
	if err := r.closeWindows(); err != nil {
		return err
	}
	if err := r.checkGrowth(); err != nil {
		return err
	}
	return r.end(goroutines)
}

func newRun(setup Operation, out io.Writer) *run {
	r := &run{setup: setup, network: machine.NewNetwork(), trace: &trace{out: out, began: time.Now()}, model: newModel(),
		source: newSource(max(1, setup.number("partitions"))), exited: make(chan string, 64), finalRows: map[string]bag{}, published: map[string]time.Time{},
		slotReaders: map[string]*slotReader{}}
	r.erasures = erasures{events: map[string]bool{}, notes: map[string][]string{}, unreached: map[string]bool{}}
	members := 1
	if setup.has("cluster") {
		members = 3
	}
	for i := range members {
		s := newServer(r.network.NewMachine(), configOf(setup))
		if members > 1 {
			s.config.ClusterAddress = s.Address + clusterPort
		}
		if i > 0 {
			s.config.Join = []string{r.servers[0].config.ClusterAddress}
		}
		if setup.has("archive") {
			s.config.Archive = node.Archive{URL: archiveDir, Every: archiveEvery, SnapshotEvery: time.Minute}
		}
		r.servers = append(r.servers, s)
	}
	r.client = client{r.network.NewMachine().Start()}
	return r
}

// begin starts the servers one after the other, and creates the relations.
func (r *run) begin() error {
	for _, s := range r.servers {
		if err := r.startAndWait(s); err != nil {
			return err
		}
	}
	if _, err := r.client.query(r.servers[0], schemaOf(r.setup)...); err != nil {
		return violation("requests succeed", "creating the relations: %v", err)
	}
	if r.setup.has("tier") { // A later tier would lack the rows that have expired.
		return r.defineView(Operation{"create", []string{tierView}})
	}
	return nil
}

func (r *run) play(o Operation) error {
	r.trace.printf("> %s", o)
	if err := r.revive(); err != nil {
		return err
	}
	err := operations[o.Verb](r, o)
	if err == nil && len(r.model.worlds) >= maxWorlds {
		err = r.check(Operation{})
	}
	if err == nil {
		r.noteMoment()
	}
	if message := r.trace.repair.Load(); message != nil {
		return violation("a crash damages no file", "%s", *message)
	}
	if len(r.exited) > 0 {
		return violation("a node keeps running", "%s has ended its process", <-r.exited)
	}
	return err
}

func (r *run) start(s *server) *process {
	r.trace.printf("starting %s", s.Address)
	logger := slog.New(slog.NewTextHandler(prefixed{r.trace, s.Address}, &slog.HandlerOptions{ReplaceAttr: withoutTime}))
	p := s.start(logger, func() { r.exited <- s.Address })
	r.processes = append(r.processes, p)
	return p
}

// startAndWait starts a server while no fault is planned.
func (r *run) startAndWait(s *server) error {
	p := r.start(s)
	await(func() bool { return isClosed(p.ready) || isClosed(p.returned) })
	if isClosed(p.returned) {
		return violation("a node starts", "%s: %v", s.Address, p.failure)
	}
	if !s.isServing() {
		return violation("a node starts", "%s is not ready after %v", s.Address, patience)
	}
	return nil
}

// end stops everything, and checks that nothing is left.
func (r *run) end(goroutines int) error {
	for _, s := range r.allSubscribers() {
		s.stop()
	}
	for _, s := range r.servers {
		if err := r.stopCleanly(s); err != nil {
			return err
		}
	}
	r.client.Exit()
	for _, p := range r.processes {
		if !closesInTime(p.returned) {
			return violation("a node stops", "a process that has lost its network still runs after %v", patience)
		}
	}
	if !await(func() bool { return r.countGoroutines() <= goroutines }) {
		return violation("nothing leaks", "%d goroutines are left, and there were %d at the start", r.countGoroutines(), goroutines)
	}
	return nil
}

// countGoroutines counts those of the bubble. The others end in real time, for which nobody here can wait.
func (r *run) countGoroutines() (n int) {
	var stacks strings.Builder
	_ = pprof.Lookup("goroutine").WriteTo(&stacks, 2) // A Builder does not fail.
	for stack := range strings.SplitSeq(stacks.String(), "\n\n") {
		if strings.Contains(stack, ", synctest bubble ") && !(r.wasFull && leftByPebble.MatchString(stack)) {
			n++
		}
	}
	return n
}

// await polls a condition, and reports whether it came to hold in time.
func await(holds func() bool) bool {
	deadline := time.Now().Add(patience)
	for pause := time.Millisecond; !holds(); pause = min(pause+pause/2, 5*time.Second) {
		if time.Now().After(deadline) {
			return false
		}
		time.Sleep(pause)
	}
	return true
}

// eventually repeats a check that may fail while the system catches up, and returns its last error.
func eventually(check func() error) (err error) {
	await(func() bool {
		err = check()
		return err == nil
	})
	return err
}

// judge returns the Violation that the error of a request is, if any. Without a fault only the refusals with the given classes of SQLSTATE
// are right.
func (r *run) judge(what string, err error, classes ...string) error {
	if err == nil {
		return nil
	}
	r.trace.printf("%v", err)
	state := stateOf(err)
	if strings.HasPrefix(state, "XX") {
		return violation("no internal error", "%s: %v", what, err)
	}
	for _, class := range classes {
		if strings.HasPrefix(state, class) && !errors.Is(err, errNotSent) {
			return nil
		}
	}
	if r.disturbed || state == "53200" && r.setup.has("small-queries") { // Not every operator can spill.
		return nil
	}
	return violation("requests succeed", "%s: %v", what, err)
}

// trace is the account of a run. Any goroutine may write to it.
type trace struct {
	mu    sync.Mutex
	out   io.Writer
	began time.Time
	// repair is a message about a file that a node has repaired, or nil. No fault of a History should make that necessary.
	repair atomic.Pointer[string]
}

func (t *trace) printf(format string, arguments ...any) {
	const longest = 400
	line := strings.TrimSpace(fmt.Sprintf(format, arguments...))
	t.mu.Lock()
	defer t.mu.Unlock()
	fmt.Fprintf(t.out, "%9.3f %.*s\n", time.Since(t.began).Seconds(), longest, strings.ReplaceAll(line, "\n", " "))
}

// prefixed writes the messages of one node to the trace.
type prefixed struct {
	trace   *trace
	address string
}

func (p prefixed) Write(line []byte) (int, error) {
	p.trace.printf("%s %s", p.address, line)
	if strings.Contains(string(line), "repaired damage") {
		p.trace.repair.Store(new(string(line)))
	}
	return len(line), nil
}

func withoutTime(_ []string, a slog.Attr) slog.Attr {
	if a.Key == slog.TimeKey {
		return slog.Attr{}
	}
	return a
}
