package cli

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log/record"
)

func newProduce() *cobra.Command {
	var file, key string
	var records bool
	cmd := &cobra.Command{
		Use:   "produce TOPIC",
		Short: "Produce lines, one record each, to a topic",
		Long: `produce sends each line of standard input or of --file as a record's value, and returns when all are durable. It creates a
missing topic, and skips empty lines. With --key each line must be a JSON object, and the named field is the record's key:
a string as it is, a number as its digits, and several fields (a,b) as a JSON object.

With --records each line is a whole record as consume --json prints it: an object with an optional key, value, headers and
timestamp. A missing or null value deletes the key. Topic, partition and offset are ignored.`,
		Example: `  echo '{"id": 1, "name": "Ada"}' | miracledb produce people --key id
  miracledb produce flights --file flights.jsonl
  miracledb consume flights --json | miracledb produce copy --records`,
		Args: oneArg("TOPIC"),
		RunE: func(cmd *cobra.Command, args []string) error {
			in := cmd.InOrStdin()
			if file != "" && file != "-" {
				f, err := os.Open(file)
				if err != nil {
					return errs.New(errs.NotFound, "%w", err)
				}
				defer func() { _ = f.Close() }() // it was only read
				in = f
			}
			parse := func(line []byte) (*kgo.Record, error) { return &kgo.Record{Value: bytes.Clone(line)}, nil }
			switch {
			case records && key != "":
				return usage{errors.New("--key and --records cannot be used together")}
			case records:
				parse = parseRecord
			case key != "":
				fields := strings.Split(key, ",")
				parse = func(line []byte) (*kgo.Record, error) {
					k, err := keyOf(line, fields)
					return &kgo.Record{Key: k, Value: bytes.Clone(line)}, err
				}
			}
			return produce(cmd, args[0], in, parse)
		},
	}
	cmd.Flags().StringVar(&file, "file", "", "file of lines (default: standard input)")
	cmd.Flags().StringVar(&key, "key", "", "JSON field of the value that is the record's key")
	cmd.Flags().BoolVar(&records, "records", false, "lines are records as consume --json prints them")
	addBrokersFlag(cmd)
	addJSONFlag(cmd)
	return cmd
}

// produced is what produce says at its end.
type produced struct {
	Topic   string  `json:"topic"`
	Records int64   `json:"records"`
	Bytes   int64   `json:"bytes"`
	Seconds float64 `json:"seconds"`

	durable atomic.Int64
}

func produce(cmd *cobra.Command, topic string, in io.Reader, parse func(line []byte) (*kgo.Record, error)) error {
	client, err := kafkaClient(cmd, kgo.AllowAutoTopicCreation(), kgo.DefaultProduceTopic(topic), kgo.UnknownTopicRetries(2),
		kgo.ProducerLinger(5*time.Millisecond), kgo.ProducerBatchMaxBytes(int32(limit.RecordBatch)))
	if err != nil {
		return err
	}
	defer client.Close()
	ctx, cancel := context.WithCancelCause(cmd.Context())
	defer cancel(nil)
	p := newProgress(cmd.ErrOrStderr(), "producing")
	started := time.Now()
	out := &produced{Topic: topic}
	err = sendLines(ctx, cancel, client, in, parse, out, p)
	if ferr := client.Flush(ctx); err == nil {
		err = ferr
	}
	p.end()
	if cause := context.Cause(ctx); cause != nil {
		err = cause
	}
	if err != nil {
		return produceError(out, err)
	}
	out.Seconds = time.Since(started).Seconds()
	if wantsJSON(cmd) {
		return writeJSON(cmd.OutOrStdout(), out)
	}
	_, err = fmt.Fprintf(cmd.ErrOrStderr(), "wrote %s (%d bytes) to %s\n", plural(int(out.Records), "record"), out.Bytes, topic)
	return err
}

// sendLines produces each line; the first failed one cancels.
func sendLines(ctx context.Context, cancel context.CancelCauseFunc, client *kgo.Client, in io.Reader, parse func(line []byte) (*kgo.Record, error), out *produced, p *progress) error {
	lines := bufio.NewScanner(in)
	lines.Buffer(make([]byte, 64<<10), int(limit.RecordBatch))
	n := 1
	for ; lines.Scan(); n++ {
		line := bytes.TrimSuffix(lines.Bytes(), []byte{'\r'})
		if len(line) == 0 {
			continue
		}
		r, err := parse(line)
		if err != nil {
			return errs.New(errs.Invalid, "line %d: %w", n, err)
		}
		client.Produce(ctx, r, func(_ *kgo.Record, err error) {
			if err != nil {
				cancel(err)
				return
			}
			p.set("producing", out.durable.Add(1), 0)
		})
		out.Records++
		out.Bytes += int64(len(line))
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
	if errors.Is(lines.Err(), bufio.ErrTooLong) {
		return errs.New(errs.Limit, "line %d is longer than %v", n, limit.RecordBatch)
	}
	return lines.Err()
}

// parseRecord reads a record as consume --json prints it.
func parseRecord(line []byte) (*kgo.Record, error) {
	var c consumed
	d := json.NewDecoder(bytes.NewReader(line))
	d.DisallowUnknownFields() // a value alone would be taken for a tombstone
	err := d.Decode(&c)
	if _, end := d.Token(); err == nil && end != io.EOF {
		err = errors.New("the line has text after the object")
	}
	if err != nil {
		return nil, fmt.Errorf("--records needs records as consume --json prints them: %w", err)
	}
	headers, err := record.ParseHeaders(c.Headers)
	if err != nil {
		return nil, err
	}
	r := &kgo.Record{Timestamp: c.Timestamp}
	r.Key, r.Value = c.Bytes()
	for _, h := range headers {
		r.Headers = append(r.Headers, kgo.RecordHeader{Key: string(h.Key), Value: h.Value})
	}
	return r, nil
}

// keyOf builds a record's key from fields of a JSON object, as the server writes primary keys.
func keyOf(line []byte, fields []string) ([]byte, error) {
	var object map[string]json.RawMessage
	if err := json.Unmarshal(line, &object); err != nil {
		return nil, fmt.Errorf("--key needs JSON objects: %w", err)
	}
	for _, f := range fields {
		if v, ok := object[f]; !ok || string(v) == "null" {
			return nil, fmt.Errorf("the object has no key field %q", f)
		}
	}
	if len(fields) == 1 {
		v := object[fields[0]]
		var text string
		if json.Unmarshal(v, &text) == nil && text != "" && text[0] != '"' && text[0] != '{' {
			return []byte(text), nil
		}
		return v, nil
	}
	key := []byte{'{'}
	for i, f := range fields {
		if i > 0 {
			key = append(key, ',')
		}
		key = append(append(row.AppendJSONString(key, f), ':'), object[f]...)
	}
	return append(key, '}'), nil
}

func produceError(out *produced, err error) error {
	after := "" // starting over would write those twice
	if n := out.durable.Load(); n > 0 {
		after = fmt.Sprintf(", after %s that are durable", plural(int(n), "record"))
	}
	e := errs.New(errs.KindOf(err), "producing to %s%s: %w", out.Topic, after, err)
	switch {
	case errors.Is(err, kerr.InvalidTopicException):
		return e.WithHint("A topic name must have 1 to 249 characters of a-z, A-Z, 0-9, '.', '_' and '-', and must not begin with __.")
	case errors.Is(err, kerr.MessageTooLarge):
		return e.WithHint("Send smaller records, or create the topic with a larger max.message.bytes.")
	case errors.Is(err, kerr.InvalidRecord):
		return e.WithHint("A compacted topic refuses records without a key: add --key. If the topic belongs to a relation, compare the record with \\d in psql.")
	}
	return e
}
