package bench

import (
	"bufio"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"

	"github.com/miracledb/miracledb/internal/errs"
)

// flinkVersion is the version of Apache Flink that is the peer of circuits.
const flinkVersion = "2.3.0"

//go:embed nexmark/FlinkPeer.java
var flinkPeer []byte

// flink is Flink SQL in one JVM, with a slot for each processor.
type flink struct {
	cmd    *exec.Cmd
	in     io.Writer
	out    *bufio.Reader
	output tail
}

// startFlink compiles the peer's program into dir and starts it on the tables there. Empty jars are those that this project's
// tests install. options are for the JVM. Close it.
func startFlink(ctx context.Context, jars, dir string, options ...string) (_ *flink, err error) {
	if jars == "" {
		cache, err := os.UserCacheDir()
		if err != nil {
			return nil, err
		}
		jars = filepath.Join(cache, "miracledb-test", "flink-sql-"+flinkVersion, "lib", "*")
	}
	if found, _ := filepath.Glob(filepath.Join(filepath.Dir(jars), "flink-table-*.jar")); len(found) == 0 {
		return nil, errs.New(errs.Unavailable, "Apache Flink %s, the peer, is not in %s", flinkVersion, jars).
			WithHint("go run ./internal/testenv/install, or name its jars by --flink-jars 'DIR/*', or leave it out by --parts engine,server.")
	}
	source, services := filepath.Join(dir, "FlinkPeer.java"), filepath.Join(dir, "META-INF", "services")
	if err := errors.Join(os.WriteFile(source, flinkPeer, 0o644), os.MkdirAll(services, 0o755),
		os.WriteFile(filepath.Join(services, "org.apache.flink.table.factories.Factory"), []byte("FlinkPeer\n"), 0o644)); err != nil {
		return nil, err
	}
	if out, err := exec.CommandContext(ctx, "javac", "-proc:none", "-cp", jars, source).CombinedOutput(); err != nil {
		return nil, errs.New(errs.Unavailable, "compiling Flink's program: %w %s", err, out).WithHint("It needs JDK 25.")
	}
	f := &flink{cmd: exec.CommandContext(ctx, "java", append(options, "-XX:+UseParallelGC", "-Djava.io.tmpdir="+dir, "-cp", dir+":"+jars,
		"FlinkPeer", dir, strconv.Itoa(runtime.NumCPU()))...)}
	f.cmd.Stderr = &f.output
	if f.in, err = f.cmd.StdinPipe(); err != nil {
		return nil, err
	}
	out, err := f.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	f.out = bufio.NewReader(out)
	return f, f.cmd.Start()
}

// run runs one statement. For a query it gives the time without planning and deployment, and the rows of the final answer.
func (f *flink) run(sql string) (took elapsed, rows int64, err error) {
	if _, err = fmt.Fprintln(f.in, strings.ReplaceAll(strings.TrimSpace(sql), "\n", " ")); err == nil {
		_, err = fmt.Fscanln(f.out, &took.wall, &took.cpu, &rows)
	}
	if err != nil {
		f.close()
		return took, 0, errs.New(errs.Internal, "Flink ended: %w %s\nin %s", err, f.output.String(), sql)
	}
	return took, rows, nil
}

func (f *flink) close() {
	_ = f.cmd.Process.Kill() // an error means that it is gone
	_ = f.cmd.Wait()
}
