package http

import (
	"bytes"
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/access"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/views/catalog"
)

type topicRow struct {
	Topic      string            `json:"topic"`
	Partitions int32             `json:"partitions"`
	Records    int64             `json:"records" doc:"an estimate that includes records removed by compaction"`
	Relation   string            `json:"relation,omitempty" doc:"the relation that is declared over the topic"`
	Kind       catalog.Kind      `json:"kind,omitempty"`
	Internal   bool              `json:"internal,omitempty"`
	Undeclared bool              `json:"undeclared,omitempty" doc:"a topic of the Kafka cluster that no relation reads; listed for superusers"`
	Config     map[string]string `json:"config,omitempty" doc:"settings that are not the defaults"`
}

type topicsOutput struct {
	Body struct {
		Topics []topicRow `json:"topics"`
	}
}

type recordsInput struct {
	Search    string    `query:"search" doc:"only records whose key or value contains these bytes" maxLength:"1000"`
	Topic     string    `path:"topic"`
	Partition int32     `query:"partition" default:"-1" doc:"default: all of them"`
	Offset    int64     `query:"offset" default:"-1" minimum:"-1" doc:"the first offset to return from the given partition; default: the newest records"`
	At        time.Time `query:"at" doc:"records with this timestamp and later (RFC 3339)"`
	Limit     int       `query:"limit" minimum:"1" maximum:"1000" default:"50"`
}

func registerTopics(api huma.API, o Options) {
	huma.Register(api, huma.Operation{OperationID: "topics", Method: http.MethodGet, Path: "/v1/topics", Summary: "List the topics that the caller may describe"},
		func(ctx context.Context, _ *struct{}) (*topicsOutput, error) {
			v, err := o.viewer(ctx)
			if err != nil {
				return nil, failure(err)
			}
			out := &topicsOutput{}
			out.Body.Topics = []topicRow{}
			snap := o.Catalog.Current()
			for _, t := range o.Log.Topics() {
				if !v.SeesTopic(t.Name) {
					continue
				}
				row := topicRow{Topic: t.Name, Partitions: t.Partitions, Records: records(o.Log, &t), Internal: t.Internal, Config: t.Config}
				if rel, ok := snap.ByTopic(t.ID); ok {
					row.Relation, row.Kind = qualified(rel), rel.Kind
				}
				out.Body.Topics = append(out.Body.Topics, row)
			}
			if shared := o.Log.Shared(); shared != nil && v.Superuser() {
				others, _ := shared.Undeclared(ctx) // during an outage the log's own are still listed
				for _, t := range others {
					out.Body.Topics = append(out.Body.Topics, topicRow{Topic: t.Name, Partitions: t.Partitions, Records: t.Records, Undeclared: true})
				}
			}
			return out, nil
		})
	huma.Register(api, huma.Operation{OperationID: "records", Method: http.MethodGet, Path: "/v1/topics/{topic}/records",
		Summary:     "Records of a topic: newest first, or in order from an offset or a time",
		Description: "Records of aborted and open transactions are omitted. A response ends after 16 MiB."},
		func(ctx context.Context, in *recordsInput) (*historyOutput, error) {
			l, t, err := o.readable(ctx, in.Topic)
			if err == nil {
				out := &historyOutput{}
				if out.Body.Records, err = topicRecords(ctx, l, &t, in); err == nil {
					return out, nil
				}
			}
			return nil, failure(err)
		})
}

// readable finds a topic that the request's role may read, and the log to read it from. A superuser may read the undeclared topics of
// a Kafka cluster, as only the server's own Kafka user guards them.
func (o *Options) readable(ctx context.Context, name string) (log.Log, log.Topic, error) {
	l, t, err := o.declared(ctx, name)
	if shared := o.Log.Shared(); shared != nil && errs.Is(err, errs.NotFound) {
		if v, unknown := o.viewer(ctx); unknown == nil && v.Superuser() {
			return shared.Peek(ctx, name)
		}
	}
	return l, t, err
}

// declared is readable for the log's own topics.
func (o *Options) declared(ctx context.Context, name string) (log.Log, log.Topic, error) {
	t, err := o.topic(ctx, name, access.Read)
	if err != nil {
		return nil, t, err
	}
	l, err := o.LogFor(caller(ctx), t.ID)
	return l, t, err
}

func topicRecords(ctx context.Context, l log.Log, t *log.Topic, in *recordsInput) ([]recordOut, error) {
	switch {
	case in.Partition >= t.Partitions:
		return nil, errs.New(errs.NotFound, "topic %s has no partition %d", t.Name, in.Partition)
	case in.Offset >= 0 && in.Partition < 0:
		return nil, errs.New(errs.Invalid, "offset requires a partition")
	case in.Offset >= 0 && !in.At.IsZero():
		return nil, errs.New(errs.Invalid, "offset and at cannot be used together")
	}
	newest := in.Offset < 0 && in.At.IsZero()
	all := []recordOut{}
	for i := range t.Partitions {
		if in.Partition >= 0 && in.Partition != i {
			continue
		}
		part := partitionRecords{log: l, topic: t, partition: log.Partition{Topic: t.ID, Index: i}, limit: in.Limit, bytes: answerBytes / int(t.Partitions),
			search: []byte(in.Search)}
		var err error
		switch {
		case newest:
			err = part.last(ctx)
		case in.Offset >= 0:
			err = part.from(ctx, in.Offset)
		default:
			var offset int64
			if offset, _, err = l.OffsetForTime(part.partition, in.At.UnixMilli()); err == nil && offset >= 0 {
				err = part.from(ctx, offset)
			}
		}
		if err != nil {
			return nil, err
		}
		all = append(all, part.found...)
	}
	slices.SortStableFunc(all, func(a, b recordOut) int {
		if newest {
			a, b = b, a
		}
		if c := a.Timestamp.Compare(b.Timestamp); a.Partition != b.Partition && c != 0 {
			return c
		}
		return int(min(max(a.Offset-b.Offset, -1), 1))
	})
	return all[:min(in.Limit, len(all))], nil
}

// partitionRecords reads some records of a partition.
type partitionRecords struct {
	log          log.Log
	topic        *log.Topic
	partition    log.Partition
	limit, bytes int
	// key, when not nil, leaves out records with another one, and all before the key's newest tombstone.
	key []byte
	// search leaves out records that have it in neither key nor value.
	search []byte
	// before, when above 0, leaves out records from that offset on.
	before int64
	found  []recordOut
}

// last finds the newest records. Compaction leaves gaps: it looks further back until it has enough.
func (r *partitionRecords) last(ctx context.Context) error {
	b, err := r.log.Bounds(r.partition)
	if err != nil {
		return err
	}
	end := b.Stable
	if r.before > 0 {
		end = min(end, r.before)
	}
	for back := int64(r.limit) + 8; ; back *= 8 {
		from := max(b.Start, end-back)
		if err := r.read(ctx, from, true); err != nil {
			return err
		}
		if len(r.found) >= r.limit || from == b.Start {
			return nil
		}
	}
}

func (r *partitionRecords) from(ctx context.Context, offset int64) error {
	return r.read(ctx, offset, false)
}

// read takes records from an offset on: the first ones, or the last.
func (r *partitionRecords) read(ctx context.Context, offset int64, last bool) error {
	r.found = nil
	reader, err := record.ReadCommittedFrom(r.log, r.partition, offset)
	if err != nil {
		return err
	}
	var it record.Iterator
	size := 0
	for reader.Next(ctx) {
		if err := it.Reset(reader.Batch()); err != nil {
			return err
		}
		at, err := reader.Position()
		if err != nil {
			return err
		}
		for it.Next() {
			rec := it.Record()
			if r.before > 0 && rec.Offset >= r.before {
				return nil
			}
			if !reader.Within(rec.Offset) || r.key != nil && !bytes.Equal(r.key, rec.Key) {
				continue
			}
			if !bytes.Contains(rec.Key, r.search) && !bytes.Contains(rec.Value, r.search) {
				continue
			}
			if r.key != nil && rec.Value == nil {
				r.found, size = r.found[:0], 0
				continue
			}
			rec.Key, rec.Value = slices.Clone(rec.Key), slices.Clone(rec.Value)
			r.found = append(r.found, newRecordOut(r.topic.Name, r.partition.Index, at, rec))
			size += len(rec.Key) + len(rec.Value)
			for last && (len(r.found) > r.limit || size > r.bytes && len(r.found) > 1) {
				size -= len(r.found[0].Value) + len(r.found[0].ValueBinary)
				r.found[0] = recordOut{}
				r.found = r.found[1:]
			}
			if !last && (len(r.found) == r.limit || size > r.bytes) {
				return nil
			}
		}
		if err := it.Err(); err != nil {
			return err
		}
	}
	return reader.Err()
}
