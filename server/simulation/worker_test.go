package simulation

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"runtime/pprof"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// Histories run in a child process, so that a panic or a hang is a verdict like any other, and can be shrunk. The child has one bubble
// for all its histories, because pooled objects may not pass from one bubble to another.

const (
	workerEnv = "MIRACLEDB_SIMULATION_WORKER"
	// profileEnv names a file for the CPU profile of a worker.
	profileEnv = "MIRACLEDB_SIMULATION_PROFILE"
	// idleLimit is how long a worker may use next to no CPU time. Its virtual time has stopped then, because a goroutine waits for a mutex.
	idleLimit = 3 * time.Second
	// busyLimit is the CPU time that one history may take.
	busyLimit = 2 * time.Minute
)

// verdict is the result of a history. Guarantee is "" if all have held.
type verdict struct {
	Guarantee, Message, Trace string
	// Abandoned is set if the history could not go on: see sleepsInOrder.
	Abandoned bool
	// IsLast is set if the worker ends, because Pebble has left a goroutine (leftByPebble) whose ticker would make all later days slow.
	IsLast bool
	// Committed counts the committed statements of migrations by production.
	Committed map[string]int
}

// sleepsInOrder matches the stack of a commit or a produced batch that holds the sequencer's mutex while the log makes it wait. In real time
// that wait ends. Here the virtual time stops as soon as another goroutine wants the mutex.
var sleepsInOrder = regexp.MustCompile(`txn\.\(\*(Tx|admission)\)\.order\(`)

type worker struct {
	cmd       *exec.Cmd
	histories *os.File
	verdicts  *json.Decoder
	// output has the trace of the running history, and what the process prints when it dies.
	output    *os.File
	cpu       time.Duration
	abandoned int
}

func (w *worker) start(t *testing.T) {
	t.Helper()
	check := func(failure error) {
		if failure != nil {
			t.Fatal(failure)
		}
	}
	input, histories, err := os.Pipe()
	check(err)
	w.output, err = os.CreateTemp("", "miracledb-simulation-")
	check(err)
	check(os.Remove(w.output.Name()))
	w.cmd = exec.Command(os.Args[0], "-test.run=^TestSeeds$", "-test.timeout=0")
	w.cmd.Env = append(os.Environ(), workerEnv+"=1", "GOTRACEBACK=all", "GOGC=400")
	w.cmd.Stdin, w.cmd.Stderr = input, w.output
	verdicts, err := w.cmd.StdoutPipe()
	check(err)
	check(w.cmd.Start())
	check(input.Close())
	w.histories, w.verdicts = histories, json.NewDecoder(verdicts)
}

// run returns the verdict on a history. A failure ends the child, and the next history gets another.
func (w *worker) run(t *testing.T, h History) (v verdict) {
	t.Helper()
	if w.cmd == nil {
		w.start(t)
	}
	if err := errors.Join(w.output.Truncate(0), json.NewEncoder(w.histories).Encode(h)); err != nil {
		t.Fatal(err)
	}
	err := w.verdicts.Decode(&v)
	if err == nil && v.Guarantee == "" {
		if v.Abandoned {
			w.abandoned++
		}
		if v.Abandoned || v.IsLast {
			w.stop()
		}
		return v
	}
	output := w.stop()
	if err != nil {
		v = verdict{Guarantee: "no panic", Message: "the process has died"}
	}
	v.Trace = string(output)
	return v
}

func hasLeftovers() bool {
	var stacks strings.Builder
	_ = pprof.Lookup("goroutine").WriteTo(&stacks, 2)
	return leftByPebble.MatchString(stacks.String())
}

// stop ends the child, and returns its output.
func (w *worker) stop() []byte {
	if w.cmd == nil {
		return nil
	}
	_ = w.histories.Close()
	_ = w.cmd.Wait() // Its verdict, or the lack of one, has told how it ended.
	w.cpu += w.cmd.ProcessState.UserTime() + w.cmd.ProcessState.SystemTime()
	w.cmd = nil
	defer w.output.Close()
	info, _ := w.output.Stat()
	output := make([]byte, info.Size())
	_, _ = w.output.ReadAt(output, 0)
	return bytes.TrimLeft(output, "\x00") // Truncate does not move the child's offset.
}

// serveIfWorker answers the histories on the standard input, if this process is a worker.
func serveIfWorker(t *testing.T) bool {
	if os.Getenv(workerEnv) == "" {
		return false
	}
	if path := os.Getenv(profileEnv); path != "" {
		f, err := os.Create(path)
		if err != nil || pprof.StartCPUProfile(f) != nil {
			t.Fatal("cannot write the profile", err)
		}
		defer pprof.StopCPUProfile()
	}
	var running atomic.Int64 // It is the number of the running history, or zero.
	go watch(&running)
	synctest.Test(t, func(*testing.T) {
		histories := json.NewDecoder(os.Stdin)
		for n := int64(1); ; n++ {
			var h History
			if histories.Decode(&h) != nil {
				return
			}
			running.Store(n)
			committed := map[string]int{}
			err := Run(h, os.Stderr, committed)
			running.Store(0)
			answer(err, committed)
		}
	})
	return true
}

// answer prints a verdict. After a failure it ends the process, whose bubble may have goroutines left.
func answer(err error, committed map[string]int) {
	v := verdict{IsLast: hasLeftovers(), Committed: committed}
	if err != nil {
		v = verdict{Guarantee: "the history is valid", Message: err.Error()}
	}
	if violated, ok := errors.AsType[*Violation](err); ok {
		v.Guarantee = violated.Guarantee
	}
	if slices.Contains([]string{"nothing leaks", "a node stops", "a node starts", "time passes"}, v.Guarantee) {
		_ = pprof.Lookup("goroutine").WriteTo(os.Stderr, 1)
	}
	_ = json.NewEncoder(os.Stdout).Encode(v)
	if err != nil {
		os.Exit(1)
	}
	if v.IsLast {
		pprof.StopCPUProfile()
		os.Exit(0)
	}
}

// watch runs outside the bubble, and ends a history that hangs or spins. It goes by CPU time, so a busy machine does not mislead it.
func watch(running *atomic.Int64) {
	var history int64
	var began, before time.Duration
	for range time.Tick(idleLimit) {
		now := cpuTime()
		switch n := running.Load(); {
		case n != history || n == 0:
			history, began = n, now
		case now-before < idleLimit/200:
			endIfStalled()
		case now-began > busyLimit:
			answer(violation("time passes", "the history has taken %v of CPU time", busyLimit), nil)
		}
		before = now
	}
}

// endIfStalled ends the process if a goroutine waits for a mutex while none but the caller can run.
func endIfStalled() {
	var stacks strings.Builder
	_ = pprof.Lookup("goroutine").WriteTo(&stacks, 2)
	text := stacks.String()
	if !strings.Contains(text, "Mutex.") || strings.Contains(text, "[runnable") || strings.Count(text, "[running") > 1 {
		return
	}
	if sleepsInOrder.MatchString(text) {
		_ = json.NewEncoder(os.Stdout).Encode(verdict{Abandoned: true})
		os.Exit(0)
	}
	answer(violation("time passes", "all goroutines wait, and one of them for a mutex"), nil)
}

func cpuTime() time.Duration {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		panic(fmt.Sprint("getrusage: ", err))
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
