package bench

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
)

// pgBackRest is a PostgreSQL cluster with a repository in a directory. It is set up for speed: zstd at level 1, as ours, and a process for each core.
type pgBackRest struct {
	*postgres
	program string
}

func startPgBackRest(ctx context.Context) (*pgBackRest, error) {
	program, err := exec.LookPath("pgbackrest")
	if err != nil {
		return nil, errs.New(errs.Unavailable, "pgBackRest, the peer, is not there: %w", err).WithHint("apt-get install pgbackrest")
	}
	source, err := startPostgres(ctx, "archive_mode=on")
	if err != nil {
		return nil, err
	}
	p := &pgBackRest{source, program}
	_, port, _ := net.SplitHostPort(p.address)
	config := fmt.Sprintf("[global]\nrepo1-path=%s\nlock-path=%[2]s\nspool-path=%[2]s\nlog-level-file=off\nstart-fast=y\ncompress-type=zst\ncompress-level=1\nprocess-max=%d\n"+
		"[bench]\npg1-path=%s\npg1-socket-path=%[2]s\npg1-port=%[5]s\npg1-user=miracledb\n", p.repo(), p.dir, runtime.NumCPU(), p.data(), port)
	if err = os.WriteFile(p.config(), []byte(config), 0o644); err == nil {
		err = p.run(ctx, "stanza-create")
	}
	if err != nil {
		p.close()
		return nil, err
	}
	return p, nil
}

func (p *pgBackRest) repo() string   { return filepath.Join(p.dir, "repo") }
func (p *pgBackRest) config() string { return filepath.Join(p.dir, "pgbackrest.conf") }

func (p *pgBackRest) run(ctx context.Context, args ...string) error {
	cmd := exec.CommandContext(ctx, p.program, append([]string{"--config=" + p.config(), "--stanza=bench"}, args...)...)
	cmd.SysProcAttr = p.cmd.SysProcAttr
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("pgbackrest %s: %w: %s", args[0], err, bytes.TrimSpace(out))
	}
	return nil
}

// beginArchiving discards the WAL so far, which no backup needs, and archives what follows.
func (p *pgBackRest) beginArchiving(ctx context.Context, s *side) error {
	set := func(command string) error {
		return s.exec(ctx, "ALTER SYSTEM SET archive_command = $command$"+command+"$command$", "SELECT pg_reload_conf()")
	}
	err := set("true")
	if err == nil {
		err = s.exec(ctx, "VACUUM orders", "CHECKPOINT", "SELECT pg_switch_wal()")
	}
	for waiting := true; waiting && err == nil; time.Sleep(50 * time.Millisecond) {
		err = s.conn.QueryRow(ctx, "SELECT count(*) > 0 FROM pg_ls_archive_statusdir() WHERE name LIKE '%.ready'").Scan(&waiting)
	}
	if err != nil {
		return err
	}
	return set(fmt.Sprintf("%s --config=%s --stanza=bench archive-push %%p", p.program, p.config()))
}

// restore returns a restored cluster that has ended its recovery. Close it, also after an error, unless it is nil.
func (p *pgBackRest) restore(ctx context.Context) (c *postgres, err error) {
	c = &postgres{}
	if c.address, err = freeAddress(); err != nil {
		return nil, err
	}
	if c.dir, err = os.MkdirTemp("", "mdbpg-"); err != nil {
		return nil, err
	}
	if owner := p.cmd.SysProcAttr.Credential; owner != nil {
		if err := os.Chown(c.dir, int(owner.Uid), -1); err != nil {
			return c, err
		}
	}
	if err := p.run(ctx, "restore", "--pg1-path="+c.data(), "--archive-mode=off"); err != nil {
		return c, err
	}
	err = c.start(ctx, p.cmd.SysProcAttr, nil)
	for recovering := "true"; recovering == "true" && err == nil; time.Sleep(10 * time.Millisecond) {
		recovering, err = askOnce(ctx, c.connect, "SELECT pg_is_in_recovery()::text FROM orders WHERE id = 1")
	}
	return c, err
}
