package bench

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/server/bench/flights"
)

// shardFlights are the flights that every set of shards gets, and the views that one shard has made of them.
type shardFlights struct {
	events   *events
	airports []byte
	want     [][][]string
}

func (b *shardsBench) generateFlights(ctx context.Context) error {
	file, err := flights.Generate(b.dir, b.options.Records)
	if err == nil {
		b.flights.events, err = readFlights(ctx, file, 0, jsonFlight, b.options.Progress)
	}
	if err == nil {
		b.flights.airports, err = os.ReadFile(filepath.Join(filepath.Dir(file), "airports.csv"))
	}
	return err
}

// flightKeys has the column by which the shards can divide each of flightViews.
var flightKeys = map[string]string{"delay_by_origin": "origin", "routes": "origin", "flights_per_hour": "state"}

// runFlights measures each node's CPU time from the first flight until a subscriber of each view has counted all flights. The records have no
// key, so every view has a second stage. With byKey the views declare shard keys.
func (b *shardsBench) runFlights(ctx context.Context, set *shardSet, conn *pgx.Conn, shards []string, byKey bool) error {
	what := "CPU for flights"
	if byKey {
		what += ", with a shard_key on each view"
	}
	topic := fmt.Sprint("flights-", len(shards), "-", byKey)
	if err := b.defineFlights(ctx, conn, topic, byKey); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	before, counted := set.usage(), make(chan error, 1)
	count := func(v view) error { return countFlights(ctx, set.nodes[len(shards)-1].http, v.name, b.options.Records) }
	go func() { counted <- count(flightViews[0]) }()
	client, err := bulkProducer(b.broker, kgo.DefaultProduceTopic(topic))
	if err != nil {
		return err
	}
	defer client.Close()
	sent := kgo.AbortingFirstErrPromise(client)
	b.flights.events.each(func(value []byte) bool {
		client.Produce(ctx, &kgo.Record{Value: value}, sent.Promise())
		return ctx.Err() == nil
	})
	if err := cmp.Or(client.Flush(ctx), sent.Err()); err != nil {
		return err
	}
	defer time.AfterFunc(5*equalTimeout, cancel).Stop()
	b.result.checkCase("a subscriber counts every flight", shards[0], <-counted)
	for _, v := range flightViews[1:] {
		b.result.checkCase("a subscriber counts every flight", shards[0], count(v))
	}
	for i, after := range set.usage() {
		b.add("node "+shards[i], what, Figures{CPU: seconds(after.cpu - before[i].cpu)})
	}
	for i, v := range flightViews {
		rows, err := answerRows(ctx, conn, "SELECT "+v.columns+" FROM "+v.name)
		if err != nil {
			return err
		}
		if i == len(b.flights.want) {
			b.flights.want = append(b.flights.want, rows)
		}
		b.result.checkCase(v.name+" equals that of one shard", shards[0], same(rows, b.flights.want[i], v.keys))
	}
	return nil
}

func (b *shardsBench) defineFlights(ctx context.Context, conn *pgx.Conn, topic string, byKey bool) error {
	_, err := answerRows(ctx, conn, `SET miracledb.read = latest;
		CREATE TABLE flights (date timestamp, delay int, distance int, origin text, destination text)
			WITH (append_only, topic = '`+topic+`', partitions = 48, shard_key = '_partition');
		CREATE TABLE airports (iata text PRIMARY KEY, name text, city text, state text, country text, latitude float8, longitude float8)
			WITH (topic = '`+topic+`.airports')`)
	if err == nil { // The writer may not have heard from every shard yet.
		err = awaitAnswer(ctx, conn, "SELECT count(*) FROM flights", 0)
	}
	if err == nil {
		_, err = conn.PgConn().CopyFrom(ctx, bytes.NewReader(b.flights.airports), "COPY airports FROM STDIN (FORMAT csv, HEADER)")
	}
	for i := 0; i < len(flightViews) && err == nil; i++ {
		v, options := flightViews[i], ""
		if byKey {
			options = " WITH (shard_key = '" + flightKeys[v.name] + "')"
		}
		_, err = answerRows(ctx, conn, "CREATE MATERIALIZED VIEW "+v.name+options+" AS "+v.query)
	}
	return err
}

// countFlights follows a view until its rows add up to a number of flights.
func countFlights(ctx context.Context, address, view string, want int64) error {
	request, _ := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+"/v1/subscribe?snapshot=true&relation="+view, nil)
	answer, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer func() { _ = answer.Body.Close() }()
	total, lines := int64(0), bufio.NewScanner(answer.Body)
	for total < want && lines.Scan() {
		var change struct {
			Before, After struct {
				Flights int64 `json:",string"`
			}
		}
		if frame, ok := bytes.CutPrefix(lines.Bytes(), []byte("data: ")); ok && json.Unmarshal(frame, &change) == nil {
			total += change.After.Flights - change.Before.Flights
		}
	}
	if total != want {
		return errors.Join(fmt.Errorf("the subscription (%s) has counted %d of %d flights", answer.Status, total, want), lines.Err())
	}
	return nil
}
