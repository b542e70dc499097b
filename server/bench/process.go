package bench

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/ports"
)

// readyTimeout is how long a server may take to start.
const readyTimeout = 2 * time.Minute

// server is this program's serve in a process of its own.
type server struct {
	program         string // the binary; "": this program
	dir             string
	kafka, pg, http string
	pprof           string    // "": off
	external        bool      // kafka is the address of a broker that is the log
	flags           []string  // further ones of serve
	requests        []kgo.Opt // how a benchmark's producer differs from a bulkProducer
	cmd             *exec.Cmd
	ended           chan struct{} // closed when the process is gone
	fault           error         // why, once ended
	output          tail
	memory          *memory
}

// startServer starts serve on dir and waits until it is ready; took is the time from the start of the process.
func startServer(ctx context.Context, dir, pprof string) (s *server, took time.Duration, err error) {
	s = &server{dir: dir, pprof: pprof}
	if s.kafka, err = freeAddress(); err == nil {
		took, err = s.launch(ctx)
	}
	return s, took, err
}

// launch is the first start, on free addresses.
func (s *server) launch(ctx context.Context) (took time.Duration, err error) {
	for _, address := range []*string{&s.pg, &s.http} {
		if *address, err = freeAddress(); err != nil {
			return 0, err
		}
	}
	return s.start(ctx)
}

// start runs the process again on the same directory and addresses.
func (s *server) start(ctx context.Context) (time.Duration, error) {
	self, err := os.Executable()
	if err != nil {
		return 0, err
	}
	kafka := "--kafka"
	if s.external {
		kafka = "--brokers"
	}
	s.cmd = exec.Command(cmp.Or(s.program, self), "serve", "--data", s.dir, kafka, s.kafka, "--pg", s.pg, "--http", s.http)
	s.cmd.Args = append(s.cmd.Args, s.flags...)
	if s.pprof != "" {
		s.cmd.Args = append(s.cmd.Args, "--pprof", s.pprof)
	}
	s.cmd.Stderr = &s.output
	s.ended = make(chan struct{})
	s.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // the terminal's interrupt is for us
	began := time.Now()
	if err := s.cmd.Start(); err != nil {
		return 0, err
	}
	go func() {
		s.fault = s.cmd.Wait()
		close(s.ended)
	}()
	s.memory = sampleMemory(s.cmd.Process.Pid, s.memory)
	return s.waitReady(ctx, began)
}

func (s *server) waitReady(ctx context.Context, began time.Time) (time.Duration, error) {
	for time.Since(began) < readyTimeout {
		if answer, err := http.Get("http://" + s.http + "/readyz"); err == nil {
			_ = answer.Body.Close() // only the status counts
			if answer.StatusCode == http.StatusOK {
				return time.Since(began), nil
			}
		}
		select {
		case <-s.ended:
			return 0, errs.New(errs.Unavailable, "the server ended while it started: %v: %s", s.fault, s.output.String())
		case <-ctx.Done():
			s.kill()
			return 0, ctx.Err()
		case <-time.After(2 * time.Millisecond):
		}
	}
	s.kill()
	return 0, errs.New(errs.Unavailable, "the server did not become ready: %s", s.output.String())
}

// kill ends the process at once, as a crash does; its children go with it.
func (s *server) kill() {
	s.memory.stop()
	_ = s.cmd.Process.Kill() // an error means that it is gone
	<-s.ended
}

// stop ends the process as an operator does.
func (s *server) stop() error {
	s.memory.stop()
	if err := s.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		return err
	}
	<-s.ended
	if s.fault != nil {
		return errs.New(errs.Internal, "the server ended with %w: %s", s.fault, s.output.String())
	}
	return nil
}

// cpu is the processor time used so far.
func (s *server) cpu() time.Duration { return processorTime(s.cmd.Process.Pid) }

func (s *server) connect(ctx context.Context) (*pgx.Conn, error) {
	return pgx.Connect(ctx, "postgres://miracledb@"+s.pg+"/miracledb?sslmode=disable")
}

// freeAddress returns an address of the loopback interface for a server to listen on.
func freeAddress() (string, error) { return ports.Address() }

// freeAddresses returns n different addresses.
func freeAddresses(n int) (found []string, err error) {
	found = make([]string, n)
	for i := 0; i < n && err == nil; i++ {
		found[i], err = freeAddress()
	}
	return found, err
}

// until waits for a condition, at most as long as for a start.
func until(ctx context.Context, what string, holds func() bool) error {
	for began := time.Now(); !holds(); {
		if !clock.Sleep(ctx, 20*time.Millisecond) || time.Since(began) > readyTimeout {
			return errs.New(errs.Unavailable, "timed out after %v waiting for %s", time.Since(began).Round(time.Second), what)
		}
	}
	return nil
}

// tail keeps the end of what a process wrote.
type tail struct {
	mu  sync.Mutex
	buf []byte
}

const tailSize = 4 << 10

func (t *tail) Write(b []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.buf = append(t.buf, b...)
	if over := len(t.buf) - tailSize; over > 0 {
		t.buf = t.buf[over:]
	}
	return len(b), nil
}

func (t *tail) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return string(bytes.TrimSpace(t.buf))
}

// memory samples the resident memory of a process with its children.
type memory struct {
	pid      int
	quit     chan struct{}
	finished sync.WaitGroup
	once     sync.Once
	mu       struct {
		sync.Mutex
		peak, peakAnonymous int64
	}
}

const samplePeriod = 100 * time.Millisecond // five times as often took a tenth of a processor from those who are measured

// sampleMemory begins; the peak of an earlier sampling, if not nil, is carried on.
func sampleMemory(pid int, before *memory) *memory {
	m := &memory{pid: pid, quit: make(chan struct{})}
	if before != nil {
		m.mu.peak, m.mu.peakAnonymous = before.mu.peak, before.mu.peakAnonymous
	}
	m.finished.Go(func() {
		ticker := time.NewTicker(samplePeriod)
		defer ticker.Stop()
		for {
			select {
			case <-ticker.C:
				now, mapped := residentAndMapped(m.pid)
				m.mu.Lock()
				m.mu.peak = max(m.mu.peak, now)
				m.mu.peakAnonymous = max(m.mu.peakAnonymous, now-mapped)
				m.mu.Unlock()
			case <-m.quit:
				return
			}
		}
	})
	return m
}

func (m *memory) stop() {
	m.once.Do(func() { close(m.quit) })
	m.finished.Wait()
}

// peakMiB is the highest sum seen.
func (m *memory) peakMiB() float64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return round(float64(m.mu.peak) / (1 << 20))
}

// peakAnonymousMiB is peakMiB without mapped files, whose pages the kernel can drop.
func (m *memory) peakAnonymousMiB() float64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return round(float64(m.mu.peakAnonymous) / (1 << 20))
}

// residentTree is the resident memory of a process and all below it, in bytes; 0 when it is gone.
func residentTree(pid int) int64 {
	total, _ := residentAndMapped(pid)
	return total
}

// residentAndMapped is residentTree together with the part that is in mapped files.
func residentAndMapped(pid int) (total, mapped int64) {
	eachProcess(pid, func(dir string) {
		statm, err := os.ReadFile(filepath.Join(dir, "statm"))
		if f := strings.Fields(string(statm)); err == nil && len(f) > 2 {
			pages, _ := strconv.ParseInt(f[1], 10, 64) // proc(5): a number
			total += pages * int64(os.Getpagesize())
			pages, _ = strconv.ParseInt(f[2], 10, 64)
			mapped += pages * int64(os.Getpagesize())
		}
	})
	return total, mapped
}

// clockTick is the unit of /proc/PID/stat: USER_HZ, which is 100 on every Linux that Go runs on.
const clockTick = 10 * time.Millisecond

// processorTime is what a process and all below it have used of the processors, ended children with them.
func processorTime(pid int) time.Duration {
	user, system := processorTimes(pid)
	return user + system
}

// processorTimes is processorTime in user mode and in the kernel.
func processorTimes(pid int) (user, system time.Duration) {
	eachProcess(pid, func(dir string) {
		stat, err := os.ReadFile(filepath.Join(dir, "stat"))
		_, rest, ok := strings.Cut(string(stat), ") ") // the name before may hold blanks
		f := strings.Fields(rest)
		if err != nil || !ok || len(f) < 15 {
			return
		}
		user += sumTicks(f[11], f[13])   // utime, cutime
		system += sumTicks(f[12], f[14]) // stime, cstime
	})
	return user, system
}

// machineTime is how long all processors of the machine have been busy; 0 where that is unknown.
func machineTime() time.Duration {
	stat, _ := os.ReadFile("/proc/stat")
	f := strings.Fields(string(stat))
	if len(f) < 8 {
		return 0
	}
	return sumTicks(f[1], f[2], f[3], f[6], f[7]) // user, nice, system, irq, softirq
}

func sumTicks(fields ...string) (sum time.Duration) {
	for _, field := range fields {
		n, _ := strconv.ParseInt(field, 10, 64) // proc(5): a number
		sum += time.Duration(n) * clockTick
	}
	return sum
}

// eachProcess calls f with the /proc directory of a process and of all below it.
func eachProcess(pid int, f func(dir string)) {
	dir := fmt.Sprintf("/proc/%d", pid)
	f(dir)
	threads, _ := filepath.Glob(filepath.Join(dir, "task", "*", "children")) // the pattern is well-formed
	for _, thread := range threads {
		children, err := os.ReadFile(thread)
		if err != nil {
			continue // the thread has ended
		}
		for _, child := range strings.Fields(string(children)) {
			if id, err := strconv.Atoi(child); err == nil {
				eachProcess(id, f)
			}
		}
	}
}
