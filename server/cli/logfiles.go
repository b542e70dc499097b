package cli

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/broker"
	"github.com/miracledb/miracledb/log/record"
)

func newLog() *cobra.Command {
	return parent("log", "Inspect the log files of a stopped server", newLogCheck(), newLogDump())
}

// logOptions names the log in the data directory that the command is for.
func logOptions(cmd *cobra.Command) (broker.Options, error) {
	s, err := loadSettings(cmd)
	if err != nil {
		return broker.Options{}, err
	}
	return broker.Options{Dir: filepath.Join(s.value("data"), "log")}, nil
}

func addDataFlags(cmd *cobra.Command) {
	cmd.Flags().String("data", "data", "data directory")
	addJSONFlag(cmd)
}

// whichData adds what to do to the error of a log that is not there.
func whichData(err error) error {
	if errs.Is(err, errs.NotFound) {
		return errs.New(errs.NotFound, "%w", err).WithHint("Name the server's data directory with --data.")
	}
	return err
}

// checked is what log check says.
type checked struct {
	End            string   `json:"end"`
	Appends        uint64   `json:"appends"`
	Partitions     int      `json:"partitions"`
	Bytes          int64    `json:"bytes"`
	JournalEntries int      `json:"journal_entries"`
	Aborted        int      `json:"aborted_transactions"`
	Faults         []string `json:"faults"`
}

func newLogCheck() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "check",
		Short: "Read the whole log and report the location of any damage",
		Long: `check reads the journal, the segments, their aborted transactions and the commit index, verifies checksums and cross-references,
and changes nothing. The exit status is 1 if it finds damage. The server must be stopped.`,
		Example: "  miracledb log check --data /var/lib/miracledb",
		Args:    noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			o, err := logOptions(cmd)
			if err != nil {
				return err
			}
			p := newProgress(cmd.ErrOrStderr(), "checking "+o.Dir)
			r, err := broker.Check(o)
			p.end()
			if err != nil {
				return whichData(err)
			}
			return report(cmd, o.Dir, &r)
		},
	}
	addDataFlags(cmd)
	return cmd
}

func report(cmd *cobra.Command, dir string, r *broker.Report) error {
	out := checked{End: r.End.String(), Appends: r.Appends, Partitions: r.Partitions, Bytes: r.Bytes, JournalEntries: r.JournalEntries, Aborted: r.Aborted, Faults: []string{}}
	for _, f := range r.Faults {
		out.Faults = append(out.Faults, f.Error())
	}
	var err error
	if wantsJSON(cmd) {
		err = writeJSON(cmd.OutOrStdout(), out)
	} else {
		w := cmd.OutOrStdout()
		for _, f := range out.Faults {
			fmt.Fprintln(w, "damage: "+f)
		}
		_, err = fmt.Fprintf(w, "read %s in %s (%d bytes) and %s of the journal; the log ends at %s\n", plural(int(r.Appends), "append"),
			plural(r.Partitions, "partition"), r.Bytes, plural(r.JournalEntries, "append"), out.End)
		if err == nil && len(out.Faults) == 0 {
			_, err = fmt.Fprintln(w, "no damage found")
		}
	}
	if err == nil && len(out.Faults) > 0 {
		return errs.New(errs.Corrupt, "%s is damaged in %s", dir, plural(len(out.Faults), "place")).WithHint("%s", cure(r.Faults))
	}
	return err
}

// cure is what to do about damage: what the faults say, as long as each knows of something.
func cure(faults []error) string {
	var all []string
	for _, f := range faults {
		var e *errs.Error
		if !errors.As(f, &e) || e.Hint == "" {
			return "Restore from a backup; keep the directory as it is until then."
		}
		if !slices.Contains(all, e.Hint) {
			all = append(all, e.Hint)
		}
	}
	return strings.Join(all, "\nhint: ")
}

func newLogDump() *cobra.Command {
	var from uint64
	var name string
	cmd := &cobra.Command{
		Use:   "dump",
		Short: "Print the log's records in their order",
		Long: `dump prints each record of each append, from the oldest retained one or --from: sequence, commit time, topic, partition,
offset, key and value. It first recovers the log, as serve does. The server must be stopped.`,
		Example: "  miracledb log dump --data /var/lib/miracledb --topic flights --json",
		Args:    noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			o, err := logOptions(cmd)
			if err != nil {
				return err
			}
			if err := broker.Exists(o); err != nil {
				return whichData(err) // Open would make one, in /var/log for --data /var
			}
			b, err := broker.Open(o)
			if errors.Is(err, syscall.EROFS) {
				return errs.New(errs.Unavailable, "%w", err).WithHint("Copy the data directory to a writable location: the log is recovered before it is read.")
			}
			if err != nil {
				return err
			}
			out := bufio.NewWriter(cmd.OutOrStdout())
			d := dump{log: b, out: out, topic: name, json: wantsJSON(cmd)}
			return errors.Join(d.run(cmd, from), out.Flush(), b.Close())
		},
	}
	cmd.Flags().Uint64Var(&from, "from", 0, "sequence of the first append to print")
	cmd.Flags().StringVar(&name, "topic", "", "only this topic")
	addDataFlags(cmd)
	return cmd
}

type dump struct {
	log   log.Log
	out   *bufio.Writer
	topic string
	json  bool
	names map[log.TopicID]string
	it    record.Iterator
}

// dumped is a record as dump --json prints it.
type dumped struct {
	Sequence  uint64    `json:"sequence"`
	Time      time.Time `json:"time"`
	Topic     string    `json:"topic"`
	Partition int32     `json:"partition"`
	Offset    int64     `json:"offset"`
	record.Content
}

func (d *dump) run(cmd *cobra.Command, from uint64) error {
	d.names = map[log.TopicID]string{}
	for _, t := range d.log.Topics() {
		d.names[t.ID] = t.Name
	}
	if _, ok := d.log.Topic(d.topic); d.topic != "" && !ok {
		return errs.New(errs.NotFound, "the log has no topic %q", d.topic).WithHint("Without --topic the records of all topics are printed.")
	}
	var at log.Position
	for end := d.log.End(); at.Sequence < end.Sequence; {
		entries, err := d.log.ReadFrom(cmd.Context(), at, 1<<20)
		if err != nil {
			return err
		}
		for i := range entries {
			at = entries[i].Position
			if at.Sequence < from {
				continue
			}
			if err := d.entry(&entries[i]); err != nil {
				return err
			}
		}
	}
	return nil
}

func (d *dump) entry(e *log.Entry) error {
	for _, b := range e.Batches {
		name := d.names[b.Partition.Topic]
		if d.topic != "" && d.topic != name {
			continue
		}
		for batch, err := range record.Batches(b.Batch) {
			if err != nil {
				return err
			}
			if err := d.it.Reset(batch); err != nil {
				return err
			}
			for d.it.Next() {
				if err := d.record(e, name, b.Partition.Index, d.it.Record()); err != nil {
					return err
				}
			}
			if err := d.it.Err(); err != nil {
				return err
			}
		}
	}
	return nil
}

func (d *dump) record(e *log.Entry, name string, partition int32, r record.Record) error {
	line := dumped{Sequence: e.Position.Sequence, Time: e.Time.UTC(), Topic: name, Partition: partition, Offset: r.Offset, Content: record.NewContent(r.Key, r.Value)}
	if d.json {
		b, err := json.Marshal(line)
		if err != nil {
			return err
		}
		_, err = d.out.Write(append(b, '\n'))
		return err
	}
	key, value := "null", string(line.Value)
	if r.Key != nil {
		key = strconv.Quote(string(r.Key))
	}
	if line.ValueBinary != nil {
		value = strconv.Quote(string(r.Value))
	}
	_, err := fmt.Fprintf(d.out, "%d %s %s/%d@%d %s %s\n", line.Sequence, line.Time.Format(time.RFC3339Nano), name, partition, r.Offset, key, value)
	return err
}
