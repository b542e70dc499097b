package cli

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"os/signal"
	"strconv"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log/record"
)

// start is where consume begins: an offset, negative ones from the end, or an instant.
type start struct {
	offset int64
	at     time.Time
}

func parseStart(text string) (start, error) {
	if text == "" {
		return start{}, nil
	}
	if n, err := strconv.ParseInt(text, 10, 64); err == nil {
		return start{offset: n}, nil
	}
	at, err := time.Parse(time.RFC3339, text)
	if err != nil {
		return start{}, usage{fmt.Errorf("--from %q is neither an offset nor a time such as 2026-11-22T10:00:00Z", text)}
	}
	return start{at: at}, nil
}

func newConsume() *cobra.Command {
	var from, key, asOf string
	var follow bool
	var most int64
	var partition int32
	cmd := &cobra.Command{
		Use:   "consume TOPIC",
		Short: "Print the records of a topic",
		Long: `consume prints each record's value on a line, from the start of the topic or --from to its current end. With --follow
it waits for more. With --as-of it stops where the topic ended at that time, at one log position for all partitions.

With --json each line is an object with topic, partition, offset, timestamp, key, value and headers. A JSON object, array,
number or boolean is printed as it is, other text as a string, and binary data in base64 (key_base64, value_base64).
A null value is a tombstone. Headers are an object, in which a repeated header is a list. produce --records reads this format.

Records of open and aborted Kafka transactions are printed too, except with --key or --as-of. --key avoids scanning
the topic if it has a key index (miracle.key.index=true) and the server is also reachable over HTTP.`,
		Example: `  miracledb consume flights --from -5
  miracledb consume flights --from 2026-11-22T10:00:00Z --follow --json
  miracledb consume flights --key UA1 --as-of 2026-11-22T10:00:00Z`,
		Args: oneArg("TOPIC"),
		RunE: func(cmd *cobra.Command, args []string) error {
			at, err := parseStart(from)
			if err != nil {
				return err
			}
			ctx, stop := signal.NotifyContext(cmd.Context(), syscall.SIGINT, syscall.SIGTERM)
			defer stop()
			cmd.SetContext(ctx)
			c := consumption{topic: args[0], from: at, partition: partition, follow: follow, most: most, json: wantsJSON(cmd)}
			if cmd.Flags().Changed("key") {
				c.key = &key
			}
			if asOf != "" {
				if c.asOf, err = time.Parse(time.RFC3339, asOf); err != nil {
					return usage{fmt.Errorf("--as-of %q is not a time such as 2026-11-22T10:00:00Z", asOf)}
				}
				if follow {
					return usage{errors.New("--as-of and --follow cannot be used together")}
				}
			}
			return c.run(cmd)
		},
	}
	cmd.Flags().StringVar(&from, "from", "", "first offset (of each partition; -5: the last five), or a time in RFC 3339 (default: the start)")
	cmd.Flags().Int32Var(&partition, "partition", -1, "only this partition (-1: all)")
	cmd.Flags().BoolVar(&follow, "follow", false, "wait for more at the end, until Ctrl-C")
	cmd.Flags().StringVar(&key, "key", "", "print only committed records with this key")
	cmd.Flags().StringVar(&asOf, "as-of", "", "stop where the topic ended at this RFC 3339 time (also needs the server's HTTP address)")
	addServerFlag(cmd)
	cmd.Flags().Int64Var(&most, "max", 0, "stop after this many records (0: no limit)")
	addBrokersFlag(cmd)
	addJSONFlag(cmd)
	return cmd
}

type consumption struct {
	topic     string
	partition int32 // -1: all
	from      start
	follow    bool
	key       *string
	asOf      time.Time // zero: now
	most      int64
	json      bool

	printed int64
}

// committed reports whether what transactions have not committed is left out.
func (c *consumption) committed() bool { return c.key != nil || !c.asOf.IsZero() }

// span is the part of a partition that is still to be printed.
type span struct{ next, end int64 }

func (c *consumption) run(cmd *cobra.Command) error {
	// Markers of transactions are looked at too: the last offset before the end may be one's.
	options := []kgo.Opt{kgo.KeepControlRecords()}
	if c.committed() {
		options = append(options, kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	}
	client, err := kafkaClient(cmd, options...)
	if err != nil {
		return err
	}
	defer client.Close()
	admin := kadm.NewClient(client)
	spans, err := c.spans(cmd.Context(), admin)
	if err == nil && !c.asOf.IsZero() {
		err = c.cut(cmd, spans)
	}
	if err != nil {
		return err
	}
	out := bufio.NewWriter(cmd.OutOrStdout())
	if c.key != nil {
		err = c.lookUp(cmd, admin, client, spans, out)
	}
	if err == nil && !c.done() {
		err = c.read(cmd.Context(), client, spans, out)
	}
	if errors.Is(err, context.Canceled) {
		err = nil // Ctrl-C is how --follow ends
	}
	if ferr := out.Flush(); err == nil {
		err = ferr
	}
	return err
}

// done reports whether all that were asked for are printed.
func (c *consumption) done() bool { return c.most > 0 && c.printed >= c.most }

// read prints what is left of the spans, and what comes with --follow.
func (c *consumption) read(ctx context.Context, client *kgo.Client, spans map[int32]*span, out *bufio.Writer) error {
	offsets := map[int32]kgo.Offset{}
	for p, s := range spans {
		if c.follow || s.next < s.end {
			offsets[p] = kgo.NewOffset().At(s.next)
		} else {
			delete(spans, p)
		}
	}
	if len(offsets) == 0 {
		return nil
	}
	client.AddConsumePartitions(map[string]map[int32]kgo.Offset{c.topic: offsets})
	return c.poll(ctx, client, spans, out)
}

// spans finds where each partition begins and ends.
func (c *consumption) spans(ctx context.Context, admin *kadm.Client) (map[int32]*span, error) {
	first, err := admin.ListStartOffsets(ctx, c.topic)
	if err != nil {
		return nil, err
	}
	list := admin.ListEndOffsets
	if c.committed() {
		list = admin.ListCommittedOffsets // nothing behind an open transaction's first record is read: to wait for it would be for ever
	}
	end, err := list(ctx, c.topic)
	if err != nil {
		return nil, err
	}
	if len(end[c.topic]) == 0 || end.Error() != nil {
		return nil, noTopic(c.topic)
	}
	if n := len(end[c.topic]); int(c.partition) >= n {
		return nil, errs.New(errs.NotFound, "topic %s has no partition %d, only %s", c.topic, c.partition, plural(n, "partition"))
	}
	var timed kadm.ListedOffsets
	if !c.from.at.IsZero() {
		if timed, err = admin.ListOffsetsAfterMilli(ctx, c.from.at.UnixMilli(), c.topic); err != nil {
			return nil, err
		}
	}
	spans := map[int32]*span{}
	for p, e := range end[c.topic] {
		if c.partition >= 0 && c.partition != p {
			continue
		}
		s := &span{next: c.from.offset, end: e.Offset}
		if timed != nil {
			s.next = timed[c.topic][p].Offset
		} else if s.next < 0 {
			s.next = max(s.end+s.next, 0)
		}
		s.next = max(s.next, first[c.topic][p].Offset)
		if s.next > s.end && c.from.offset > 0 {
			return nil, errs.New(errs.NotFound, "partition %d of %s ends at offset %d, --from is %d", p, c.topic, s.end, c.from.offset).
				WithHint("Use an offset up to the end, or a negative one to count back from it.")
		}
		spans[p] = s
	}
	return spans, nil
}

// cut ends the partitions where they ended at c.asOf.
func (c *consumption) cut(cmd *cobra.Command, spans map[int32]*span) error {
	server, err := serverURL(cmd)
	if err != nil {
		return err
	}
	var told struct {
		Partitions []struct {
			Partition int32
			Stable    int64
		}
	}
	path := server + "/v1/topics/" + url.PathEscape(c.topic) + "?as_of=" + url.QueryEscape(c.asOf.Format(time.RFC3339Nano))
	if err := get(cmd.Context(), server, path, &told); err != nil {
		return err
	}
	for _, p := range told.Partitions {
		if s := spans[p.Partition]; s != nil {
			s.end = min(s.end, p.Stable)
		}
	}
	return nil
}

// quiet is how long nothing comes until consume looks whether anything is left that can.
const quiet = 500 * time.Millisecond

func (c *consumption) poll(ctx context.Context, client *kgo.Client, spans map[int32]*span, out *bufio.Writer) error {
	for {
		fetches, idle := c.next(ctx, client)
		if idle {
			c.passOver(ctx, client, spans)
			if len(spans) == 0 {
				return nil
			}
			continue
		}
		for _, fault := range fetches.Errors() {
			return errs.New(errs.KindOf(fault.Err), "consuming %s partition %d: %w", fault.Topic, fault.Partition, fault.Err)
		}
		for records := fetches.RecordIter(); !records.Done(); {
			r := records.Next()
			s := spans[r.Partition]
			if s == nil {
				continue
			}
			if !c.follow && r.Offset >= s.end { // what stood before it was compacted away, or aborted
				delete(spans, r.Partition)
				continue
			}
			s.next = r.Offset + 1
			if !c.follow && s.next >= s.end {
				delete(spans, r.Partition)
			}
			if r.Attrs.IsControl() || !c.asks(r) {
				continue
			}
			if err := c.print(out, r); err != nil {
				return err
			}
			if c.done() {
				return nil
			}
		}
		if len(spans) == 0 {
			return nil
		}
		if err := out.Flush(); err != nil {
			return err
		}
	}
}

// next waits for records; idle: none came for a while, where there is an end.
func (c *consumption) next(ctx context.Context, client *kgo.Client) (fetches kgo.Fetches, idle bool) {
	if c.follow {
		return client.PollFetches(ctx), false
	}
	waiting, cancel := context.WithTimeout(ctx, quiet)
	defer cancel()
	fetches = client.PollFetches(waiting)
	return fetches, ctx.Err() == nil && errors.Is(fetches.Err0(), context.DeadlineExceeded)
}

// asks reports whether a record has the key that was asked for, if any.
func (c *consumption) asks(r *kgo.Record) bool {
	return c.key == nil || r.Key != nil && *c.key == string(r.Key)
}

// consumed is a record as --json prints it.
type consumed struct {
	Topic     string    `json:"topic"`
	Partition int32     `json:"partition"`
	Offset    int64     `json:"offset"`
	Timestamp time.Time `json:"timestamp"`
	record.Content
	Headers map[string]any `json:"headers,omitempty"`
}

func (c *consumption) print(out *bufio.Writer, r *kgo.Record) error {
	line := r.Value
	if c.json {
		j := consumed{Topic: r.Topic, Partition: r.Partition, Offset: r.Offset, Timestamp: r.Timestamp.UTC(), Content: record.NewContent(r.Key, r.Value)}
		headers := make([]record.Header, len(r.Headers))
		for i, h := range r.Headers {
			headers[i] = record.Header{Key: []byte(h.Key), Value: h.Value}
		}
		j.Headers = record.HeaderObject(headers)
		var err error
		if line, err = json.Marshal(j); err != nil {
			return err
		}
	}
	c.printed++
	out.Write(line)
	return out.WriteByte('\n') // a bufio.Writer keeps its first error
}
