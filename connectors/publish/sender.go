package publish

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/connectors/bus"
	"github.com/miracledb/miracledb/connectors/webhook"
	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/views/catalog"
)

// requestBytes is the size at which a batch for a webhook ends: many servers refuse bodies over 1 MiB.
const requestBytes = 512 << 10

// Configure checks the webhook's options in pub and moves their secret parts to e. address is the new URL, or "" to keep the URL.
func (p *Publisher) Configure(pub *catalog.Publication, e *catalog.Endpoint, address string) error {
	for _, name := range []string{"backoff", "timeout"} {
		if duration(pub, name) == 0 {
			return errs.SQL(codes.InvalidParameterValue, "parameter %q must be between 1 millisecond and 1 hour", name)
		}
	}
	if address != "" {
		u, err := p.o.Hosts.Allow(address)
		if errs.Is(err, errs.Denied) && !pub.Is("enabled") { // A dump loads on any server. The sender checks the host again.
			u, err = url.Parse(address)
		}
		if err != nil {
			return err
		}
		if err := checkNewHost(pub, e, u); err != nil {
			return err
		}
		e.URL, pub.Options["webhook"] = address, u.Scheme+"://"+u.Host
	}
	if authorization, given := pub.Options["authorization"]; given {
		delete(pub.Options, "authorization")
		if err := webhook.CheckAuthorization(authorization); err != nil {
			return err
		}
		e.Authorization = authorization
	}
	if secret, given := pub.Options["secret"]; given {
		delete(pub.Options, "secret")
		keys, err := webhook.ParseSecret(secret)
		if err != nil {
			return err
		}
		e.Key, e.Secret = nil, secret
		if len(keys.Private) == 0 && len(keys.Shared) == 1 {
			e.Key, e.Secret = keys.Shared[0], ""
		}
	}
	return nil
}

// checkNewHost refuses to send a stored authorization to another origin, which would reveal it to whoever may alter the publication.
func checkNewHost(pub *catalog.Publication, e *catalog.Endpoint, next *url.URL) error {
	if _, given := pub.Options["authorization"]; given || e.Authorization == "" {
		return nil
	}
	if was, err := url.Parse(e.URL); err == nil && was.Scheme == next.Scheme && strings.EqualFold(was.Host, next.Host) {
		return nil
	}
	return errs.SQL(codes.InvalidParameterValue, "the \"authorization\" of publication %q is for another scheme, host or port", pub.Name).
		WithHint("Set \"authorization\" in the same statement. '' removes it.")
}

// duration reads an option that is an interval. It returns 0 unless the interval is between 1 millisecond and 1 hour.
func duration(pub *catalog.Publication, name string) time.Duration {
	v, err := row.ParseText(row.T(row.Interval), pub.Option(name))
	if err != nil {
		return 0
	}
	months, days, micros := v.Interval()
	if months != 0 || days != 0 || micros < 1000 || micros > time.Hour.Microseconds() {
		return 0
	}
	return time.Duration(micros) * time.Microsecond
}

// sender sends the records of a job's topic to its webhook, one request at a time.
type sender struct {
	*job
	route     bus.Route
	batchSize int
	progress  progress
	batch     []record.Record
	size      int // of the batch's values
	// headers are the requestHeaders that all records of the batch have.
	headers []record.Header
	// epoch is the epoch of the Position of the batch's last change.
	epoch uint32
}

// send runs the publication's sender until it fails or ctx ends.
func (j *job) send(ctx context.Context) error {
	pub := j.publication
	endpoint, err := pub.ReadEndpoint(j.o.Log.Properties())
	if err != nil {
		return err
	}
	keys, err := webhook.ParseSecret(endpoint.Secret)
	if err != nil {
		return err
	}
	if len(endpoint.Key) > 0 {
		keys.Shared = append(keys.Shared, endpoint.Key)
	}
	client, err := webhook.New(j.o.Hosts, webhook.Endpoint{Address: endpoint.URL, Keys: keys, Authorization: endpoint.Authorization}, duration(pub, "timeout"))
	if err != nil {
		return err
	}
	defer client.Close()
	topic, err := findTopic(j.o.Log, pub.Option("topic"))
	if err != nil {
		return err
	}
	s := &sender{job: j, progress: j.ledger.get(pub.ID)}
	if s.progress.Topic != topic.ID.String() {
		s.progress = progress{Topic: topic.ID.String()}
	}
	s.route = bus.Route{Backoff: duration(pub, "backoff"), Sink: func(ctx context.Context, m bus.Message) error {
		if !clock.Sleep(ctx, time.Until(client.NotBefore())) {
			return ctx.Err()
		}
		if err := j.term.Confirm(ctx); err != nil {
			return err
		}
		err := client.Post(ctx, m.ID, httpHeader(s.headers), m.Payload)
		if ctx.Err() == nil {
			j.report(&j.sendFault, err)
		}
		if errors.Is(err, webhook.ErrGone) { // The records stay in the topic until the publication is altered.
			<-ctx.Done()
		}
		return err
	}}
	// The planner has checked both numbers.
	s.route.Attempts, _ = strconv.Atoi(pub.Option("max_attempts"))
	s.batchSize, _ = strconv.Atoi(pub.Option("batch_size"))
	appended := make(chan struct{}, 1)
	defer j.o.Log.Notify([]log.Partition{{Topic: topic.ID}}, appended)()
	for {
		if err := s.catchUp(ctx, topic); err != nil {
			return err
		}
		select {
		case <-appended:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func isForWebhook(r record.Record, pub *catalog.Publication) bool {
	id := webhookID(pub)
	return slices.ContainsFunc(r.Headers, func(h record.Header) bool { return string(h.Key) == webhookHeader && bytes.Equal(h.Value, id) })
}

// catchUp sends the records that the topic has.
func (s *sender) catchUp(ctx context.Context, topic log.Topic) error {
	next := s.progress.Offset
	_, compacted := topic.Cleanup()
	end, err := readRecords(ctx, s.o.Log, topic.ID, next, func(r record.Record) error {
		if r.Offset > next && !compacted {
			if b, err := s.o.Log.Bounds(log.Partition{Topic: topic.ID}); err == nil && b.Start > next {
				s.o.Logger.Warn("retention has removed records before the webhook got them", "publication", s.publication.Name, "records", r.Offset-next)
			}
		}
		next = r.Offset + 1
		if r.Value == nil || !isForWebhook(r, s.publication) {
			return nil
		}
		headers := requestHeaders(r)
		isSame := func(a, b record.Header) bool { return bytes.Equal(a.Key, b.Key) && bytes.Equal(a.Value, b.Value) }
		if len(s.batch) > 0 && !slices.EqualFunc(headers, s.headers, isSame) {
			if err := s.deliver(ctx); err != nil {
				return err
			}
		}
		at, _ := delta.ParsePosition(string(r.Headers[0].Value)) // see recordHeaders
		s.epoch, s.headers = at.Epoch, headers
		s.batch = append(s.batch, record.Record{Offset: r.Offset, Key: bytes.Clone(r.Key), Value: bytes.Clone(r.Value)})
		if s.size += len(r.Value); s.sendsArray() && len(s.batch) < s.batchSize && s.size < requestBytes && next != s.progress.BatchEnd {
			return nil
		}
		return s.deliver(ctx)
	})
	if err == nil && len(s.batch) > 0 {
		err = s.deliver(ctx)
	}
	if err == nil {
		s.progress.Offset = end
		s.sent.Store(end)
	}
	return err
}

// sendsArray reports whether the body of the batch's request is an array of its values.
func (s *sender) sendsArray() bool {
	return s.batchSize > 1 && !slices.ContainsFunc(s.headers, isBodyHeader)
}

// deliver sends the batch, or stores it as dead letters, and stores the offset after it.
func (s *sender) deliver(ctx context.Context) error {
	batch := s.batch
	s.batch, s.size = nil, 0
	first, last := batch[0].Offset, batch[len(batch)-1].Offset
	m := bus.Message{ID: fmt.Sprintf("msg_%s_%d_%d", s.progress.Topic, first, last), Payload: batch[0].Value}
	if s.epoch > 1 { // after a restore, other changes get the same offsets
		m.ID += fmt.Sprintf("_%d", s.epoch)
	}
	if s.sendsArray() {
		m.Payload = []byte{'['}
		for _, r := range batch {
			m.Payload = append(append(m.Payload, r.Value...), ',')
		}
		m.Payload[len(m.Payload)-1] = ']'
		// Store the batch's end first, so that after a restart the same batch is sent under the same id, although the topic has grown.
		s.progress.BatchEnd = last + 1
		if err := s.commit(ctx, newOutput()); err != nil {
			return err
		}
	}
	out, counter := newOutput(), &s.progress.Delivered
	err := s.route.Deliver(ctx, m, func(reason string) error {
		dead, err := s.o.findDestination(s.publication, s.publication.Option("dead_letter_topic"))
		out, counter = newOutput(), &s.progress.Dead
		own := []record.Header{{Key: []byte(errorHeader), Value: []byte(reason)}, {Key: []byte(webhookHeader), Value: webhookID(s.publication)}}
		headers := append(own, s.headers...)
		for _, r := range batch {
			out.add(log.Partition{Topic: dead.ID}, r.Key, r.Value, headers...)
		}
		return err
	})
	if err != nil {
		return err
	}
	*counter += int64(len(batch))
	s.progress.Offset, s.progress.BatchEnd = last+1, 0
	return s.commit(context.WithoutCancel(ctx), out) // An orderly stop must not repeat a request that was answered.
}

// commit stores the sender's progress together with the records in out. It keeps the fields that SettleDeadLetters may have changed
// meanwhile.
func (s *sender) commit(ctx context.Context, out *output) error {
	s.hooks.Lock()
	defer s.hooks.Unlock()
	stored := s.ledger.get(s.publication.ID)
	s.progress.DeadTopic, s.progress.DeadOffset = stored.DeadTopic, stored.DeadOffset
	if stored.Topic == s.progress.Topic {
		s.progress.Settled = stored.Settled
	}
	return s.ledger.commit(ctx, s.term.Log, out, map[delta.RelationID]*progress{s.publication.ID: &s.progress})
}
