package testenv

import (
	"context"
	"net"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// MySQLVersion is the version that MySQL installs.
const MySQLVersion = "9.6"

// MySQLServer is a MySQL server of a test.
type MySQLServer struct {
	// Port is on 127.0.0.1.
	Port string
	bin  string
}

// MySQL starts a server from conda-forge until the test ends. Only conformance tests ask for it.
func MySQL(t testing.TB) *MySQLServer {
	t.Helper()
	dir, err := component("mysql-"+MySQLVersion, func(ctx context.Context, dir string) error {
		micromamba, err := look("micromamba", "micromamba")
		if err != nil {
			return err
		}
		return run(ctx, dir, micromamba, "create", "-y", "-q", "-p", filepath.Join(dir, "env"), "-c", "conda-forge", "mysql-server="+MySQLVersion, "mysql-client="+MySQLVersion)
	})
	Need(t, "MySQL", err)
	s, data := &MySQLServer{bin: filepath.Join(dir, "env", "bin")}, t.TempDir()
	_, s.Port, _ = net.SplitHostPort(FreeAddress(t)) // The address is valid.
	// The option user takes effect only for root, whom the server otherwise refuses.
	mysqld, options := filepath.Join(s.bin, "mysqld"), []string{"--no-defaults", "--user=root", "--datadir=" + data, "--performance-schema=OFF"}
	if err := run(t.Context(), data, mysqld, append(options, "--initialize-insecure")...); err != nil {
		t.Fatal(err)
	}
	server := exec.Command(mysqld, append(options, "--bind-address=127.0.0.1", "--port="+s.Port, "--socket=mysql.sock", "--mysqlx=OFF", "--default-time-zone=+00:00")...)
	server.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = server.Process.Kill()
		_ = server.Wait() // It reports the kill.
	})
	for began := time.Now(); s.client("SELECT 1").Run() != nil; time.Sleep(100 * time.Millisecond) {
		if time.Since(began) > time.Minute {
			t.Fatal("MySQL does not answer")
		}
	}
	return s
}

func (s *MySQLServer) client(statements string) *exec.Cmd {
	return exec.Command(filepath.Join(s.bin, "mysql"), "--no-defaults", "--host=127.0.0.1", "--port="+s.Port, "--user=root", "--batch", "--skip-column-names", "--execute="+statements)
}

// Exec runs statements as root, and returns their rows with "|" between the values.
func (s *MySQLServer) Exec(t testing.TB, statements string) string {
	t.Helper()
	out, err := s.client(statements).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", statements, err, out)
	}
	return strings.ReplaceAll(strings.TrimSuffix(string(out), "\n"), "\t", "|")
}

// DebeziumMySQL is Debezium with the MySQL connector.
func DebeziumMySQL(t testing.TB) string {
	t.Helper()
	classpath, err := installJars("debezium-mysql-"+DebeziumVersion, "io.debezium:debezium-connector-mysql:"+DebeziumVersion)
	Need(t, "Debezium", err)
	return classpath
}
