package cli

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/miracledb/miracledb/backup"
	httpapi "github.com/miracledb/miracledb/connectors/http"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/log/access"
	"github.com/miracledb/miracledb/server/node"
)

func newBackup() *cobra.Command {
	return parent("backup", "Create, list, verify and prune backups", newBackupCreate(), newBackupList(), newBackupVerify(), newBackupPrune(),
		newBackupHolds(), newBackupForget(), newBackupRekey(), newBackupPoints(), newBackupRetire())
}

func addRepoFlag(cmd *cobra.Command) {
	cmd.Flags().String("repo", "", "backup repository: file:///path or s3://bucket/prefix")
	cmd.Flags().String("repo-key-file", "", "file with the 32 bytes that open an encrypted repository, or encrypt a new one (default: MIRACLEDB_REPO_KEY_FILE)")
}

// repository is the address that --repo gives: a path is made absolute, since a server has another working directory.
func repository(cmd *cobra.Command) (string, error) {
	repo, err := cmd.Flags().GetString("repo")
	switch {
	case err != nil:
		return "", err
	case repo == "":
		return "", usage{fmt.Errorf("%s needs --repo\nhint: name a repository, such as --repo file:///var/backups/miracledb", cmd.CommandPath())}
	case strings.Contains(repo, "://"):
		return repo, nil
	}
	return filepath.Abs(repo)
}

func openRepository(cmd *cobra.Command) (backup.Store, error) {
	repo, err := repository(cmd)
	if err != nil {
		return nil, err
	}
	store, err := backup.Open(repo)
	if err != nil {
		return nil, err
	}
	key, err := repositoryKey(cmd)
	if err != nil {
		return nil, err
	}
	tellRetries(cmd)
	warnOfShardFolders(cmd, repo)
	return backup.Unlock(cmd.Context(), store, key, false)
}

func newBackupCreate() *cobra.Command {
	var full, allShards bool
	cmd := &cobra.Command{
		Use:   "create",
		Short: "Create a backup",
		Long: `create copies a snapshot and the log to a repository. It writes only what has changed since the newest backup there. A running
server receives the request over HTTP and writes to the repository itself. --data reads a stopped server's directory instead.`,
		Example: "  miracledb backup create --repo file:///var/backups/miracledb\n  miracledb backup create --repo /mnt/backups --data /var/lib/miracledb",
		Args:    noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			repo, err := repository(cmd)
			if err != nil {
				return err
			}
			offline, err := stopped(cmd)
			if err != nil {
				return err
			}
			if allShards {
				return backupShards(cmd, repo, full)
			}
			p := newProgress(cmd.ErrOrStderr(), "backing up")
			var s *backup.Summary
			if offline {
				s, err = backupStopped(cmd, repo, full, p)
			} else {
				s, err = backupRunning(cmd, repo, full, p)
			}
			p.end()
			if err != nil {
				return err
			}
			if !s.Shard.Whole() {
				fmt.Fprintf(cmd.ErrOrStderr(), "warning: this backup of shard %v may share no restore point with those of the other shards: use --all-shards\n", s.Shard)
			}
			return tellBackup(cmd, s)
		},
	}
	addRepoFlag(cmd)
	addStoppedFlags(cmd)
	addServerFlag(cmd)
	cmd.Flags().BoolVar(&full, "full", false, "read the whole log again and rewrite every block, which repairs damaged ones")
	cmd.Flags().BoolVar(&allShards, "all-shards", false, "back up each shard of a sharded cluster into REPO/shard-I-of-N, with a common restore point")
	cmd.MarkFlagsMutuallyExclusive("all-shards", "data")
	return cmd
}

// addStoppedFlags adds the flags of a command that asks the running server unless it is given a data directory.
func addStoppedFlags(cmd *cobra.Command) {
	cmd.Flags().String("data", "", "data directory of a stopped server (default: use a running server)")
	addJSONFlag(cmd)
}

// stopped reports whether a command is about a stopped server's directory.
func stopped(cmd *cobra.Command) (bool, error) {
	offline := cmd.Flags().Changed("data")
	if offline && cmd.Flags().Changed("server") {
		return false, usage{fmt.Errorf("--data and --server cannot be used together: --data is for a stopped server, --server for a running one")}
	}
	return offline, nil
}

func tellBackup(cmd *cobra.Command, s *backup.Summary) error {
	if wantsJSON(cmd) {
		return writeJSON(cmd.OutOrStdout(), s)
	}
	_, err := fmt.Fprintf(cmd.OutOrStdout(), "backup %s created: %s, up to position %v (%s); wrote %v, total %v\n", s.ID, plural(int(s.Appends), "write"),
		s.To, s.ToTime.Format(time.RFC3339), limit.Bytes(s.NewBytes), limit.Bytes(s.Stored))
	return err
}

func backupStopped(cmd *cobra.Command, repo string, full bool, p *progress) (*backup.Summary, error) {
	settings, err := loadSettings(cmd)
	if err != nil {
		return nil, err
	}
	store, err := backup.Open(repo)
	if err != nil {
		return nil, err
	}
	key, err := repositoryKey(cmd)
	if err != nil {
		return nil, err
	}
	tellRetries(cmd)
	m, err := node.BackupStopped(cmd.Context(), settings.value("data"), backup.CreateOptions{Store: store, Key: key, Full: full,
		FileProgress: func(done, total int64) { p.set("backing up, snapshot", done, total) },
		Progress:     func(done, total int64) { p.set("backing up, appends", done, total) }})
	if err != nil {
		return nil, err
	}
	return &m.Summary, nil
}

// backupRunning asks a server for a backup and follows it.
func backupRunning(cmd *cobra.Command, repo string, full bool, p *progress) (*backup.Summary, error) {
	server, err := serverURL(cmd)
	if err != nil {
		return nil, err
	}
	return requestBackup(cmd, server, map[string]any{"repo": repo, "full": full}, p)
}

// requestBackup sends the body of POST /v1/backups with the repository's key, and follows the answer.
func requestBackup(cmd *cobra.Command, server string, request map[string]any, p *progress) (*backup.Summary, error) {
	if key, err := keyForServer(cmd, server); err != nil {
		return nil, err
	} else if key != nil {
		request["key"] = key
	}
	body, err := json.Marshal(request)
	if err != nil {
		return nil, err
	}
	resp, err := post(cmd.Context(), server+"/v1/backups", body)
	if err != nil {
		return nil, err
	}
	defer func() { _ = resp.Body.Close() }()
	if resp.StatusCode != http.StatusOK {
		return nil, refusal(server, resp)
	}
	lines := bufio.NewScanner(resp.Body)
	lines.Buffer(nil, int(limit.MiB))
	for lines.Scan() {
		var e httpapi.BackupEvent
		if err := json.Unmarshal(lines.Bytes(), &e); err != nil {
			return nil, errs.New(errs.Internal, "the response of %s is not JSON lines: %w", server, err)
		}
		switch {
		case e.Backup != nil:
			return e.Backup, nil
		case e.Error != "":
			return nil, &errs.Error{Kind: errs.Unavailable, Message: e.Error, Hint: e.Hint}
		case e.BytesTotal > 0:
			p.set("backing up, snapshot", e.BytesDone, e.BytesTotal)
		default:
			p.set("backing up, appends", e.Done, e.Total)
		}
	}
	return nil, errs.New(errs.Unknown, "the connection to %s was lost before the backup ended: %w", server, errors.Join(lines.Err(), io.ErrUnexpectedEOF)).
		WithHint("`miracledb backup list` shows whether it was created.")
}

func post(ctx context.Context, url string, body []byte) (*http.Response, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(body))
	if err != nil {
		return nil, usage{err}
	}
	r.Header.Set("Content-Type", "application/json")
	resp, err := do(r)
	var e *errs.Error
	if errors.As(err, &e) {
		e.Hint = "Start one with `miracledb serve`, name another with --server http://HOST:PORT, or back up a stopped one with --data DIR."
	}
	return resp, err
}

// refusal is the error of an answer that is not 200, as the API tells errors.
func refusal(server string, resp *http.Response) error {
	var told struct {
		Detail string `json:"detail"`
		Hint   string `json:"hint"`
		Errors []struct {
			Message, Location string
		} `json:"errors"`
	}
	body, err := io.ReadAll(io.LimitReader(resp.Body, int64(limit.MiB)))
	if err != nil || json.Unmarshal(body, &told) != nil || told.Detail == "" {
		return errs.New(errs.Unavailable, "%s answers %s", server, resp.Status)
	}
	e := errs.New(errs.Invalid, "%s", told.Detail)
	e.Hint = told.Hint
	if resp.StatusCode == http.StatusUnauthorized {
		e.Hint = "Authenticate with --user NAME and --password-file FILE, with MIRACLEDB_USER and MIRACLEDB_PASSWORD, or with MIRACLEDB_TOKEN."
	}
	for _, d := range told.Errors {
		if d.Location == "hint" {
			e.Hint = d.Message
		}
	}
	if told.Detail == access.ErrClear.Message {
		e.Hint = "Give --server https://HOST:PORT."
	}
	return e
}

func newBackupList() *cobra.Command {
	cmd := &cobra.Command{
		Use: "list", Short: "List the backups of a repository, newest first", Args: noArgs,
		Example: "  miracledb backup list --repo file:///var/backups/miracledb",
		RunE: func(cmd *cobra.Command, _ []string) error {
			store, err := openRepository(cmd)
			if err != nil {
				return err
			}
			whole, damage := backup.List(cmd.Context(), store)
			if whole == nil && damage != nil {
				return damage
			}
			if len(whole) == 0 {
				return errs.New(errs.NotFound, "the repository has no backup").WithHint("Check --repo, or run `miracledb backup create`.")
			}
			return errors.Join(tellBackups(cmd, whole), damage)
		},
	}
	addRepoFlag(cmd)
	addJSONFlag(cmd)
	return cmd
}

func tellBackups(cmd *cobra.Command, whole []*backup.Manifest) error {
	if wantsJSON(cmd) {
		out := []backup.Summary{}
		for _, m := range whole {
			out = append(out, m.Summary)
		}
		return writeJSON(cmd.OutOrStdout(), out)
	}
	t := table{header: []string{"backup", "kind", "restorable until", "position", "appends", "new", "size", "timeline", "state"},
		right: []bool{false, false, false, true, true, true, true, false, false}}
	sets := slices.ContainsFunc(whole, func(m *backup.Manifest) bool { return !m.Common.IsZero() })
	if sets {
		t.header, t.right = append(t.header, "common to all shards"), append(t.right, false)
	}
	for _, m := range whole {
		kind := "full"
		if m.Continuous {
			kind = "archive"
		} else if m.Previous != "" {
			kind = "incremental"
		}
		cells := []string{m.ID, kind, m.Covered.Format(time.RFC3339), m.To.String(), strconv.FormatUint(m.Appends, 10),
			limit.Bytes(m.NewBytes).String(), limit.Bytes(m.Stored).String(), backup.TimelineName(m.Timeline), m.State}
		if !m.Common.IsZero() {
			cells = append(cells, m.Common.Format(time.RFC3339Nano))
		} else if sets {
			cells = append(cells, "")
		}
		t.add(cells...)
	}
	return t.write(cmd.OutOrStdout())
}

func newBackupVerify() *cobra.Command {
	var name string
	cmd := &cobra.Command{
		Use:   "verify",
		Short: "Check a repository",
		Long: `verify checks every backup. Level quick reads the manifests and looks for every block by name and size; full reads the blocks,
checks their digests and decodes every append; sandbox also restores the newest backup into a temporary directory, starts it
without listeners, subscriptions or publications, and compares its relations with the digests in the backup. Damage makes the exit status 1.`,
		Example: "  miracledb backup verify --repo file:///var/backups/miracledb --level sandbox",
		Args:    noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			level, err := backup.ParseLevel(name)
			if err != nil {
				return wrongUsage(err)
			}
			store, err := openRepository(cmd)
			if err != nil {
				return err
			}
			defer cancelOnSignal(cmd)()
			p := newProgress(cmd.ErrOrStderr(), "verifying")
			r, err := node.Verify(cmd.Context(), store, level, func(done, total int64) { p.set("verifying", done, total) })
			p.end()
			if err != nil {
				return err
			}
			if r.Backups == 0 && len(r.Faults) == 0 {
				return errs.New(errs.NotFound, "%s has no backup", store.URL()).WithHint("Check the path, and that its volume is mounted.")
			}
			return tellVerified(cmd, store.URL(), &r)
		},
	}
	cmd.Flags().StringVar(&name, "level", backup.Full.String(), "quick, full or sandbox")
	addRepoFlag(cmd)
	addJSONFlag(cmd)
	return cmd
}

// verified is what verify --json prints.
type verified struct {
	*backup.Report
	Faults []string `json:"faults"`
}

func tellVerified(cmd *cobra.Command, repo string, r *backup.Report) error {
	out, w := verified{r, []string{}}, cmd.OutOrStdout()
	for _, f := range r.Faults {
		out.Faults = append(out.Faults, f.Error())
	}
	var err error
	if wantsJSON(cmd) {
		err = writeJSON(w, out)
	} else {
		for _, f := range out.Faults {
			fmt.Fprintln(w, "damage: "+f)
		}
		for _, warning := range r.Warnings {
			fmt.Fprintln(cmd.ErrOrStderr(), "warning: "+warning)
		}
		_, err = fmt.Fprintf(w, "%s, %s (%v); %s unused\n", plural(r.Backups, "backup"), plural(r.Blocks, "block"), limit.Bytes(r.Bytes), plural(r.Unused, "block"))
		if r.Restored != "" {
			_, err = fmt.Fprintf(w, "backup %s was restored up to %v and started: %s read, %d equal to their recorded digests\n", r.Restored, r.Position,
				plural(r.Relations, "relation"), r.Compared)
		}
	}
	if err == nil && len(r.Faults) > 0 {
		return errs.New(errs.Corrupt, "%s is damaged in %s", repo, plural(len(r.Faults), "place")).
			WithHint("`miracledb backup create --full` rewrites what the log still has.")
	}
	return err
}

func newBackupPrune() *cobra.Command {
	var o backup.PruneOptions
	var age string
	cmd := &cobra.Command{
		Use:   "prune",
		Short: "Remove old backups, and blocks that no backup needs",
		Long: `prune keeps the newest --keep backups, and all that are younger than --older-than. With both, it removes a backup only if neither keeps it.
The newest backup is always kept. With neither, it removes only the remains of interrupted backups.
The snapshots of an archive do not count, and stay for the --archive-keep that its server has recorded in the repository.`,
		Example: "  miracledb backup prune --repo file:///var/backups/miracledb --keep 7 --dry-run\n  miracledb backup prune --repo /mnt/backups --older-than 30d",
		Args:    noArgs,
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if o.OlderThan, err = parseAge(age); err != nil {
				return usage{err}
			}
			if o.Keep < 0 {
				return usage{fmt.Errorf("--keep is %d, want 0 or more", o.Keep)}
			}
			if o.Store, err = openRepository(cmd); err != nil {
				return err
			}
			p := newProgress(cmd.ErrOrStderr(), "pruning")
			o.Progress = func(done, total int64) { p.set("pruning", done, total) }
			gone, err := backup.Prune(cmd.Context(), o)
			p.end()
			if err != nil {
				return err
			}
			if wantsJSON(cmd) {
				return writeJSON(cmd.OutOrStdout(), gone)
			}
			verb := "removed"
			if gone.DryRun {
				verb = "would remove"
			}
			for _, id := range gone.Backups {
				fmt.Fprintf(cmd.OutOrStdout(), "%s backup %s\n", verb, id)
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s %s and %s (%v)\n", verb, plural(len(gone.Backups), "backup"), plural(gone.Blocks, "block"), limit.Bytes(gone.Bytes))
			if gone.Protected > 0 {
				_, err = fmt.Fprintf(cmd.OutOrStdout(), "kept %s within the archive's --archive-keep; --shorten-archive would remove them\n", plural(gone.Protected, "snapshot"))
			}
			if gone.Pending > 0 {
				_, err = fmt.Fprintf(cmd.OutOrStdout(), "%v are unused: a prune removes them a day after it first found them\n", limit.Bytes(gone.Pending))
			}
			return err
		},
	}
	cmd.Flags().IntVar(&o.Keep, "keep", 0, "number of newest backups to keep")
	cmd.Flags().StringVar(&age, "older-than", "", "remove only backups older than this: 12h, 30d")
	cmd.Flags().BoolVar(&o.ShortenArchive, "shorten-archive", false, "apply --keep and --older-than to the snapshots of an archive too, which shortens the range that can be restored")
	cmd.Flags().BoolVar(&o.DryRun, "dry-run", false, "show what would be removed, and remove nothing")
	addRepoFlag(cmd)
	addJSONFlag(cmd)
	return cmd
}

// parseAge reads a duration, which may be in days.
func parseAge(text string) (time.Duration, error) {
	if text == "" {
		return 0, nil
	}
	if days, ok := strings.CutSuffix(text, "d"); ok {
		if n, err := strconv.Atoi(days); err == nil && n >= 0 && n < 100_000 {
			return time.Duration(n) * 24 * time.Hour, nil
		}
	}
	d, err := time.ParseDuration(text)
	if err != nil || d < 0 {
		return 0, fmt.Errorf("--older-than %q is not a duration\nhint: write it like 12h or 30d", text)
	}
	return d, nil
}
