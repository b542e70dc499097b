package bench

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/internal/errs"
)

const questDBVersion = "9.3.4"

// questDBConfig keeps QuestDB on the loopback interface. All else is its default, in which a commit does not wait for the disk.
const questDBConfig = `http.bind.to=%s
pg.net.bind.to=%s
pg.user=bench
pg.password=bench
http.min.enabled=false
line.tcp.enabled=false
line.udp.enabled=false
telemetry.enabled=false
`

// questDB is the peer of the time-series bench, in a process and a directory of its own.
type questDB struct {
	http, pg string
	cmd      *exec.Cmd
	ended    chan struct{}
	output   tail
	memory   *memory
}

// findQuestDB checks the path of QuestDB's jar; "" is where this project's tests install it.
func findQuestDB(jar string) (string, error) {
	if cache, err := os.UserCacheDir(); jar == "" && err == nil {
		jar = filepath.Join(cache, "miracledb-test", "questdb-"+questDBVersion, "lib", "questdb-"+questDBVersion+".jar")
	}
	if _, err := os.Stat(jar); err != nil {
		return "", errs.New(errs.Unavailable, "QuestDB %s, the peer, is missing: %w", questDBVersion, err).
			WithHint("go run ./internal/testenv/install, name its jar by --questdb-jar, or pass --no-peer.")
	}
	return jar, nil
}

// startQuestDB starts the process. Close it.
func startQuestDB(jar, dir string) (q *questDB, err error) {
	q = &questDB{ended: make(chan struct{})}
	for _, address := range []*string{&q.http, &q.pg} {
		if *address, err = freeAddress(); err != nil {
			return nil, err
		}
	}
	if err := os.MkdirAll(filepath.Join(dir, "conf"), 0o755); err != nil {
		return nil, err
	}
	if err := os.WriteFile(filepath.Join(dir, "conf", "server.conf"), fmt.Appendf(nil, questDBConfig, q.http, q.pg), 0o600); err != nil {
		return nil, err
	}
	q.cmd = exec.Command("java", "-Xmx2g", "-XX:+UseParallelGC", "-p", jar, "-m", "io.questdb/io.questdb.ServerMain", "-d", dir)
	q.cmd.Stdout, q.cmd.Stderr = &q.output, &q.output
	q.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // the terminal's interrupt is for us
	if err := q.cmd.Start(); err != nil {
		return nil, err
	}
	go func() {
		_ = q.cmd.Wait() // it is killed, or its output says why it ended
		close(q.ended)
	}()
	q.memory = sampleMemory(q.cmd.Process.Pid, nil)
	return q, nil
}

// connect waits until QuestDB answers.
func (q *questDB) connect(ctx context.Context) (*pgx.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	for {
		conn, err := pgx.Connect(ctx, "postgres://bench:bench@"+q.pg+"/qdb?sslmode=disable")
		if err == nil {
			return conn, nil
		}
		select {
		case <-time.After(100 * time.Millisecond):
			continue
		case <-q.ended:
		case <-ctx.Done():
		}
		return nil, errs.New(errs.Unavailable, "QuestDB did not start: %w: %s", err, q.output.String())
	}
}

// write sends rows in the line protocol.
func (q *questDB) write(ctx context.Context, lines []byte) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+q.http+"/write", bytes.NewReader(lines))
	if err != nil {
		return err
	}
	answer, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	if answer.StatusCode != http.StatusNoContent {
		return errs.New(errs.Unavailable, "QuestDB refused rows: %s: %s", answer.Status, text)
	}
	return err
}

func (q *questDB) close() {
	q.memory.stop()
	_ = q.cmd.Process.Kill() // an error means that it is gone
	<-q.ended
}
