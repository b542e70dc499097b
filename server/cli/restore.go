package cli

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/miracledb/miracledb/backup"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/datadir"
)

func newRestore() *cobra.Command {
	var o backup.RestoreOptions
	var offset, timestamp, point, table, into string
	var latest bool
	var erasures []string
	cmd := &cobra.Command{
		Use:   "restore",
		Short: "Build a data directory from a backup, as of any offset, time or restore point",
		Long: `restore builds a new data directory for serve. --to-latest restores the newest position in the repository, --to-timestamp
the last append at or before a time, and --to-offset the last append that does not go beyond an offset.
The copy starts paused: it runs no subscriptions, publications, webhooks or archive, unless --take-over is given.
Committed offsets of consumer groups beyond the restored end are set to that end. The server starts from the newest
snapshot at or before the target, and replays the rest. A target for which the repository lacks records is refused.`,
		Example: `  miracledb restore --repo file:///var/backups/miracledb --data ./restored --to-latest --take-over
  miracledb restore --repo /mnt/backups --data ./restored --to-timestamp 2026-11-22T10:00:00Z --dry-run
  miracledb restore --repo /mnt/backups --data ./restored --to-offset orders/0=1234,orders/1=980
  miracledb restore --repo /mnt/backups --to-latest --table orders --into orders_old`,
		Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if (table == "") != (into == "") || table != "" && o.DryRun {
				return usage{errors.New("--table and --into go together, and not with --dry-run")}
			}
			if o.TakeOver && (o.Rehearsal || table != "") {
				return usage{errors.New("--take-over cannot be combined with --paused or --table")}
			}
			if o.Data == "" && table == "" {
				return usage{fmt.Errorf("restore needs --data\nhint: name a directory that does not exist yet")}
			}
			if o.Target, err = backup.ParseTargetOrPoint(offset, timestamp, point, latest); err != nil {
				return wrongUsage(err)
			}
			for _, text := range erasures {
				at, err := backup.ParseTime(text)
				if err != nil {
					return wrongUsage(err)
				}
				o.WithoutErasures = append(o.WithoutErasures, at)
			}
			if o.Store, err = openRepository(cmd); err != nil {
				return err
			}
			if table != "" {
				return restoreTable(cmd, o, table, into)
			}
			p := newProgress(cmd.ErrOrStderr(), "restoring")
			o.Progress = func(done, total int64) { p.set("restoring", done, total) }
			r, err := node.Restore(cmd.Context(), o)
			p.end()
			if err != nil {
				return err
			}
			return tellRestored(cmd, &o, r)
		},
	}
	cmd.Flags().StringVar(&o.Data, "data", "", "the new data directory; with --table, the folder for a temporary one")
	cmd.Flags().StringVar(&table, "table", "", "copy only this table, stream or view into a running server")
	cmd.Flags().StringVar(&into, "into", "", "the new table for --table")
	addConnectFlags(cmd)
	for _, name := range []string{"pg", "database", "user", "password-file", "tls-ca"} {
		f := cmd.Flags().Lookup(name)
		f.Usage = "for --table: " + f.Usage
	}
	cmd.Flags().BoolVar(&latest, "to-latest", false, "restore to the newest position in the repository")
	cmd.Flags().StringVar(&offset, "to-offset", "", "restore to an offset: topic/partition=offset,...")
	cmd.Flags().StringVar(&timestamp, "to-timestamp", "", "restore to a time in RFC 3339, such as 2026-11-22T10:00:00Z")
	cmd.Flags().StringVar(&point, "to-point", "", "restore to the restore point that create_restore_point gave this name")
	cmd.Flags().StringVar(&o.Backup, "backup", "", "restore from this backup (default: the newest that reaches the target)")
	cmd.Flags().BoolVar(&o.TakeOver, "take-over", false, "the copy replaces the original: it runs the subscriptions, publications, webhooks and archive from its first start")
	cmd.Flags().BoolVar(&o.Rehearsal, "paused", false, "for a rehearsal: while the copy is paused, later restores ignore its backups")
	cmd.Flags().BoolVar(&o.WithoutHistory, "without-history", false,
		"restore faster by omitting the earlier records of tables' topics and the history for miracledb.as_of; the rows are the same")
	cmd.Flags().StringArrayVar(&erasures, "without-erasure", nil, "do not repeat the mistaken erasure of this time, which erasure_status() shows; may be repeated")
	cmd.Flags().BoolVar(&o.WithOldLogins, "with-old-logins", false, "restore the tokens, passwords and logins of the target, even if they were revoked or changed since")
	cmd.Flags().BoolVar(&o.AllowIncomplete, "allow-incomplete", false, "restore what is left of a target whose records the repository lacks")
	cmd.Flags().BoolVar(&o.DryRun, "dry-run", false, "show what would be restored, and restore nothing")
	addRepoFlag(cmd)
	addJSONFlag(cmd)
	return cmd
}

// wrongUsage makes an error of how the command was called, with its hint.
func wrongUsage(err error) error {
	var e *errs.Error
	if errors.As(err, &e) && e.Hint != "" {
		return usage{fmt.Errorf("%w\nhint: %s", err, e.Hint)}
	}
	return usage{err}
}

// optionsNotCopied follows the command that starts a restored directory or a branch.
const optionsNotCopied = "the copy does not have the original's options: add those it needs, such as --secure and --tls-cert"

func tellRestored(cmd *cobra.Command, o *backup.RestoreOptions, r *backup.Result) error {
	w, data := cmd.OutOrStdout(), o.Data
	for _, warning := range r.Warnings {
		fmt.Fprintln(cmd.ErrOrStderr(), "warning: "+warning)
	}
	if wantsJSON(cmd) {
		return writeJSON(w, r)
	}
	verb := "restored"
	if r.DryRun {
		verb = "would restore"
	}
	fmt.Fprintf(w, "%s %s up to %v, committed %s, from backup %s: %s (%v unpacked)\n", verb, plural(int(r.Appends), "append"), r.Position,
		r.Time.Format(time.RFC3339Nano), r.Backup, plural(r.Blocks, "block"), limit.Bytes(r.Bytes))
	if o := r.Omitted; o != nil {
		fmt.Fprintf(w, "left out %v of history up to position %v (%s shortened)\n", limit.Bytes(o.Bytes), o.At, plural(len(o.Starts), "table partition"))
	}
	for _, c := range r.Clamped {
		fmt.Fprintf(w, "group %s was at offset %d of %s/%d, beyond the end: set to %d\n", c.Group, c.From, c.Topic, c.Partition, c.To)
	}
	if latest, _ := cmd.Flags().GetBool("to-latest"); latest && !r.Shard.Whole() {
		fmt.Fprintf(w, "this is shard %v: start it with --data %s and its usual flags, and it continues from Kafka\n"+
			"to read all shards without Kafka, restore each with the --to-timestamp that `miracledb backup list` shows as common\n", r.Shard, data)
	} else if !r.Shard.Whole() {
		fmt.Fprintf(w, "this is shard %v: restore the other shards with --to-timestamp %s, and read them together with\n"+
			"  miracledb serve --data %s --cluster HOST:PORT --shard %[1]v --follow --join OTHERS\n"+
			"to take writes, replace --follow and --join with --brokers BROKERS --brokers-name NEW --brokers-resume\n", r.Shard, r.Time.Format(time.RFC3339Nano), data)
	} else if !r.DryRun {
		fmt.Fprintf(w, "start it with: miracledb serve --data %s\n%s\n", data, optionsNotCopied)
	}
	if len(r.Protection) > 0 {
		fmt.Fprintf(w, "its first start needs the original's %s, or --secure=false\n", strings.Join(r.Protection, ", "))
	}
	if !o.TakeOver && !r.DryRun {
		fmt.Fprintf(w, "the copy is paused: it runs no subscriptions, publications, webhooks or archive\n"+
			"if it replaces the original, remove %s before you start it\n", filepath.Join(data, datadir.PausedSignal))
	}
	return nil
}
