package simulation

import (
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/miracledb/miracledb/server/simulation/machine"
)

// trafficViews are the final views over the stream of a traffic. Both leave out exactly the late events.
var trafficViews = [][2]string{
	{"punctual", "SELECT id, ts FROM %s WHERE id <> -%d ORDER BY ts"},
	{"tallied", "SELECT id, count(*) OVER (ORDER BY ts, id) AS n FROM %s WHERE id <> -%d"},
}

// traffic is one producer for each partition of a stream. No outcome is unknown, so the model tells exactly which events are late.
type traffic struct {
	*run
	*rand.Rand
	stream   string
	lateness *lateness
	// clocks has each producer's time, in seconds after firstEvent.
	clocks []int
	// punctual has the ids of the events that the views must have, and late counts the others.
	punctual []string
	late     int
	// earliest is the least time of a punctual event.
	earliest int
}

// trafficSteps are what the producers do, and what happens to them.
var trafficSteps = []func(t *traffic, partition int) error{
	(*traffic).sendNext, (*traffic).sendNext, (*traffic).sendRound, (*traffic).sendRound, (*traffic).sendOld, (*traffic).sendWrongTime,
	(*traffic).sendBorderline, (*traffic).sendTransaction, (*traffic).pause, (*traffic).interrupt, (*traffic).replaceViews,
}

// sendTraffic plays the steps of a seed on a stream of their own.
func (r *run) sendTraffic(o Operation) error {
	if err := r.heal(); err != nil {
		return err
	}
	t := &traffic{run: r, Rand: rand.New(rand.NewPCG(uint64(o.number("seed")), 1)), stream: "traffic" + r.source.next(), punctual: []string{"0"}, earliest: math.MaxInt}
	for range 2 + t.IntN(2) {
		t.clocks = append(t.clocks, t.IntN(60))
	}
	t.lateness = newLateness(len(t.clocks))
	err := t.exec(fmt.Sprintf("CREATE TABLE %s (id int, ts timestamptz) WITH (append_only, partitions = %d, event_time = 'ts', watermark = '%.0f seconds')",
		t.stream, len(t.clocks), watermark.Seconds()))
	if err == nil {
		err = t.defineViews()
	}
	for i := 0; i < o.number("steps") && err == nil; i++ {
		err = trafficSteps[t.IntN(len(trafficSteps))](t, t.IntN(len(t.clocks)))
	}
	if err != nil {
		return err
	}
	return t.finish()
}

func (t *traffic) defineViews() error {
	for _, v := range trafficViews {
		t.source.next()
		if err := t.exec(fmt.Sprintf("CREATE OR REPLACE MATERIALIZED VIEW %s WITH (%s) AS "+v[1], v[0], final, t.stream, t.source.serial)); err != nil {
			return err
		}
	}
	return nil
}

// replaceViews leaves views without rows alone. They would start again, and none of the earlier events would be late for them.
func (t *traffic) replaceViews(partition int) error {
	if err := t.pause(partition); err != nil || t.earliest >= t.lateness.watermark {
		return err
	}
	return t.defineViews()
}

// event returns the id and the record of a new event.
func (t *traffic) event(partition, second int) (string, []message) {
	id, at := t.source.next(), firstEvent.Add(time.Duration(second)*time.Second)
	t.trace.printf("event %s of partition %d has second %d, under the watermark %d", id, partition, second, t.lateness.watermark)
	return id, []message{{topic: t.stream, partition: partition, value: fmt.Appendf(nil, `{"id": %s, "ts": %q}`, id, at.Format(time.RFC3339))}}
}

func (t *traffic) note(id string, partition, second int) {
	if t.lateness.take(partition, second) {
		t.punctual, t.earliest = append(t.punctual, id), min(t.earliest, second)
	} else {
		t.late++
	}
}

func (t *traffic) send(partition, second int) error {
	id, records := t.event(partition, second)
	t.note(id, partition, second)
	return t.judge("producing", t.client.produce(t.leader(), records))
}

func (t *traffic) sendNext(partition int) error {
	t.clocks[partition] += t.IntN(30)
	return t.send(partition, t.clocks[partition])
}

func (t *traffic) sendOld(partition int) error {
	return t.send(partition, t.clocks[partition]-t.IntN(12))
}

// sendBorderline sends the last event that is late, and the first that is not.
func (t *traffic) sendBorderline(partition int) error {
	if err := t.sendRound(partition); err != nil || t.lateness.watermark <= nowhere { // A transaction may hold an unused partition.
		return err
	}
	if err := t.send(partition, t.lateness.watermark-1); err != nil {
		return err
	}
	return t.send(partition, t.lateness.watermark)
}

func (t *traffic) sendRound(first int) error {
	for i := range t.clocks {
		if err := t.sendNext((first + i) % len(t.clocks)); err != nil {
			return err
		}
	}
	return nil
}

// sendWrongTime sends an event that is minutes or days ahead of the server's clock, and then an ordinary event.
func (t *traffic) sendWrongTime(partition int) error {
	ahead := []time.Duration{10 * time.Minute, 90 * time.Hour}[t.IntN(2)]
	second := int((time.Since(firstEvent) + ahead).Seconds())
	_, records := t.event(partition, second)
	if err := t.judge("producing", t.client.produce(t.leader(), records)); err != nil {
		return err
	}
	return t.sendNext(partition)
}

// sendTransaction keeps a transaction open while all partitions go on, and then fall silent.
func (t *traffic) sendTransaction(partition int) error {
	second := t.clocks[partition]
	id, records := t.event(partition, second)
	t.lateness.begin(partition)
	err := t.client.produceInTransaction(t.leader(), records, func(p *producer) error {
		if err := t.sendRound(partition); err != nil {
			return err
		}
		if err := t.replaceViews(partition); err != nil {
			return err
		}
		return p.end(true)
	})
	t.note(id, partition, second)
	t.lateness.end(partition)
	return t.judge("a Kafka transaction", err)
}

func (t *traffic) pause(int) error {
	time.Sleep(4 * time.Second)
	return nil
}

// interrupt kills the leader between two rounds. A single node stays down for a minute.
func (t *traffic) interrupt(first int) error {
	if err := t.sendRound(first); err != nil {
		return err
	}
	t.leader().current.Crash(machine.Crash{PowerCut: t.IntN(2) == 0})
	if len(t.servers) == 1 {
		time.Sleep(time.Minute)
	} else {
		t.leader()
	}
	if err := t.revive(); err != nil {
		return err
	}
	if err := t.sendRound(first); err != nil || len(t.servers) == 1 {
		return err
	}
	t.disturbed = true
	return t.heal()
}

// finish closes all events, and compares the views with their queries over the punctual events.
func (t *traffic) finish() error {
	for partition := range t.clocks {
		_, records := t.event(partition, int((24 * time.Hour).Seconds()))
		if err := t.judge("producing", t.client.produce(t.leader(), records)); err != nil {
			return err
		}
	}
	punctual := fmt.Sprintf("(SELECT * FROM %s WHERE id IN (%s)) p", t.stream, strings.Join(t.punctual, ", "))
	for _, v := range trafficViews {
		for _, s := range t.servers {
			results, err := t.client.snapshot(s, "TABLE "+v[0], fmt.Sprintf(v[1], punctual, 0))
			if err != nil {
				return t.judge("reading "+v[0], err)
			}
			if difference := describeDifference(bagOf(results[0]), bagOf(results[1])); difference != "" {
				return violation("exactly the punctual events count", "%s on %s, with %d late events: %s", v[0], s.Address, t.late, difference)
			}
		}
	}
	return t.exec("DROP TABLE " + t.stream + " CASCADE")
}
