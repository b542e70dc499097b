package testenv

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"
)

// PostgresBin finds PostgreSQL's server programs (initdb, postgres, pgbench, psql): version 15 is the one that the
// project compares itself with. MIRACLEDB_TEST_POSTGRES_BIN names the programs of another minor release than the installed one.
func PostgresBin() (string, error) {
	dir := cmp.Or(os.Getenv("MIRACLEDB_TEST_POSTGRES_BIN"), "/usr/lib/postgresql/15/bin")
	if _, err := os.Stat(filepath.Join(dir, "postgres")); err != nil {
		return "", fmt.Errorf("PostgreSQL 15 %w: apt-get install postgresql-15 (looked in %s)", errAbsent, dir)
	}
	return dir, nil
}

// Postgres starts a PostgreSQL 15 server for the test, stops it at its end, and gives the DSN of its superuser
// ("postgres://postgres@127.0.0.1:PORT/postgres?sslmode=disable"). Settings are postgresql.conf lines
// ("wal_level=logical") after the test's own: fsync off, no TLS, trust, C.UTF-8. Where none is installed, it runs in a container.
func Postgres(t testing.TB, settings ...string) (dsn string) {
	t.Helper()
	skipIfShort(t, "PostgreSQL 15")
	bin, absent := PostgresBin()
	if absent == nil {
		return PostgresOf(t, bin, settings...).DSN()
	}
	dsn, err := postgresContainer(t, settings)
	if err != nil {
		Need(t, "PostgreSQL 15", errors.Join(absent, err))
	}
	return dsn
}

// NewerPostgresBin finds the programs of PostgreSQL 18 or 17, and skips the test where there are none.
func NewerPostgresBin(t testing.TB) string {
	t.Helper()
	for _, dir := range []string{"/opt/postgresql-18/bin", "/usr/lib/postgresql/18/bin", "/usr/lib/postgresql/17/bin"} {
		if _, err := os.Stat(filepath.Join(dir, "postgres")); err == nil {
			return dir
		}
	}
	t.Skip("this test needs PostgreSQL 17 or 18: micromamba create -y -p /opt/postgresql-18 -c conda-forge postgresql=18")
	return ""
}

// PostgresOf is Postgres with the programs in bin. It gives the server, which a test may kill.
func PostgresOf(t testing.TB, bin string, settings ...string) *PostgresServer {
	t.Helper()
	server, err := startPostgres(bin, append([]string{"fsync=off"}, settings...))
	Need(t, "PostgreSQL in "+bin, err)
	t.Cleanup(func() {
		if err := server.Close(); err != nil {
			t.Errorf("stopping PostgreSQL: %v", err)
		}
	})
	return server
}

// PostgresServer is a running PostgreSQL server in a directory of its own.
type PostgresServer struct {
	Port int
	Dir  string
	cmd  *exec.Cmd
	done chan struct{} // closed when the process has ended
	out  lockedBuffer
}

// lockedBuffer is written by the server's output while a failed start reads it.
type lockedBuffer struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (b *lockedBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.Write(p)
}

func (b *lockedBuffer) tail(n int) []byte {
	b.mu.Lock()
	defer b.mu.Unlock()
	return bytes.Clone(tail(b.buf.Bytes(), n))
}

// StartPostgres starts a server with PostgreSQL's default durability: what a benchmark compares with. Close it.
func StartPostgres(settings ...string) (*PostgresServer, error) {
	bin, err := PostgresBin()
	if err != nil {
		return nil, err
	}
	return startPostgres(bin, settings)
}

func startPostgres(bin string, settings []string) (*PostgresServer, error) {
	if short() {
		return nil, errors.New("-short starts no outside program")
	}
	credential, err := postgresUser()
	if err != nil {
		return nil, err
	}
	// Not t.TempDir: a Unix socket's path must stay under 108 bytes.
	dir, err := os.MkdirTemp("", "mdbpg-")
	if err != nil {
		return nil, err
	}
	s := &PostgresServer{Dir: dir}
	if err := s.init(bin, credential); err != nil {
		os.RemoveAll(dir)
		return nil, err
	}
	// A port that was free may be taken by the time that PostgreSQL binds it.
	for try := 0; ; try++ {
		err = s.start(bin, credential, settings)
		if err == nil {
			return s, nil
		}
		if try == 2 {
			os.RemoveAll(dir)
			return nil, err
		}
	}
}

// postgresUser is who runs the server: PostgreSQL refuses root.
func postgresUser() (*syscall.Credential, error) {
	if os.Getuid() != 0 {
		return nil, nil
	}
	u, err := user.Lookup("postgres")
	if err != nil {
		return nil, err
	}
	uid, err := strconv.ParseUint(u.Uid, 10, 32)
	if err != nil {
		return nil, err
	}
	gid, err := strconv.ParseUint(u.Gid, 10, 32)
	return &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}, err
}

// init gives the server a data directory. initdb takes a second, so its result is kept for each version and user.
func (s *PostgresServer) init(bin string, credential *syscall.Credential) error {
	program, err := os.Stat(filepath.Join(bin, "postgres"))
	if err != nil {
		return err
	}
	if credential != nil {
		if err := os.Chown(s.Dir, int(credential.Uid), int(credential.Gid)); err != nil {
			return err
		}
	}
	name := fmt.Sprintf("postgres-data-%08x", crc32.ChecksumIEEE(fmt.Append(nil, bin, program.ModTime().Unix(), credential, os.Getenv("TZ"))))
	kept, err := component(name, func(ctx context.Context, dir string) error {
		if err := s.runInitdb(bin, credential); err != nil {
			return err
		}
		return run(ctx, s.Dir, "mv", "data", dir)
	})
	if err != nil {
		return err
	}
	return run(context.Background(), kept, "cp", "-a", "data", s.Dir)
}

func (s *PostgresServer) runInitdb(bin string, credential *syscall.Credential) error {
	cmd := exec.Command(filepath.Join(bin, "initdb"), "-A", "trust", "-U", "postgres", "-N", "--locale=C.UTF-8", "-E", "UTF8",
		"-D", filepath.Join(s.Dir, "data"))
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: credential}
	cmd.Dir = s.Dir
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("initdb: %w\n%s", err, tail(out, 2000))
	}
	return nil
}

func (s *PostgresServer) start(bin string, credential *syscall.Credential, settings []string) error {
	port, err := FreePort()
	if err != nil {
		return err
	}
	s.Port = port
	args := []string{"-D", filepath.Join(s.Dir, "data"), "-p", strconv.Itoa(port), "-c", "listen_addresses=127.0.0.1",
		"-c", "unix_socket_directories=" + s.Dir}
	for _, setting := range settings {
		args = append(args, "-c", setting)
	}
	return s.launch(bin, credential, args)
}

func (s *PostgresServer) launch(bin string, credential *syscall.Credential, args []string) error {
	s.cmd = exec.Command(filepath.Join(bin, "postgres"), args...)
	// SIGQUIT at our death: no server outlives a test that was killed.
	s.cmd.SysProcAttr = &syscall.SysProcAttr{Credential: credential, Pdeathsig: syscall.SIGQUIT}
	s.cmd.Dir = s.Dir
	s.cmd.Stdout, s.cmd.Stderr = &s.out, &s.out
	if err := s.cmd.Start(); err != nil {
		return err
	}
	s.done = make(chan struct{})
	go func() {
		s.cmd.Wait()
		close(s.done)
	}()
	ctx, cancel := context.WithTimeout(context.Background(), 4*time.Minute)
	defer cancel()
	for {
		ready := exec.CommandContext(ctx, filepath.Join(bin, "pg_isready"), "-q", "-h", "127.0.0.1", "-p", strconv.Itoa(s.Port))
		if ready.Run() == nil {
			return nil
		}
		select {
		case <-s.done:
			return fmt.Errorf("postgres ended at once:\n%s", s.out.tail(2000))
		case <-ctx.Done():
			s.Close()
			return errors.New("postgres was not ready within 4 minutes")
		case <-time.After(50 * time.Millisecond):
		}
	}
}

// DSN is the superuser's connection string.
func (s *PostgresServer) DSN() string {
	return fmt.Sprintf("postgres://postgres@127.0.0.1:%d/postgres?sslmode=disable", s.Port)
}

// PID is the server's main process.
func (s *PostgresServer) PID() int { return s.cmd.Process.Pid }

// Kill ends the server and its children with SIGKILL.
func (s *PostgresServer) Kill() {
	s.cmd.Process.Signal(syscall.SIGSTOP) // it neither starts nor reaps children while they are listed
	children, _ := os.ReadFile(fmt.Sprintf("/proc/%d/task/%[1]d/children", s.PID()))
	for child := range bytes.FieldsSeq(children) {
		if pid, err := strconv.Atoi(string(child)); err == nil {
			syscall.Kill(pid, syscall.SIGKILL)
		}
	}
	s.cmd.Process.Kill()
	<-s.done
}

// Restart starts a killed server again on its port, and waits for its recovery.
func (s *PostgresServer) Restart() (err error) {
	for range 20 { // PostgreSQL refuses to start while a dying child has its shared memory
		if err = s.launch(filepath.Dir(s.cmd.Path), s.cmd.SysProcAttr.Credential, s.cmd.Args[1:]); err == nil {
			break
		}
		time.Sleep(250 * time.Millisecond)
	}
	return err
}

// Close stops the server and removes its directory.
func (s *PostgresServer) Close() error {
	s.cmd.Process.Signal(syscall.SIGINT) // fast shutdown
	select {
	case <-s.done:
	case <-time.After(20 * time.Second):
		s.cmd.Process.Signal(syscall.SIGQUIT) // immediate shutdown: ends the children too
		<-s.done
	}
	return os.RemoveAll(s.Dir)
}

// Messages returns the end of the server's log.
func (s *PostgresServer) Messages() []byte { return s.out.tail(4000) }
