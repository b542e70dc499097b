package simulation

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"
)

// racedRelations are those that the changes of a race write. Clicks are not among them, because they would be late.
var racedRelations = []string{"accounts", "orders", "items", "ledger"}

// racer is one of several concurrent writes. Its word is like serializable/1ms/3ms/put(1,2,3)/delete(2): the kind of write, when it begins,
// how long it waits before its commit, and its changes.
type racer struct {
	kind        string
	start, hold time.Duration
	change
	err error
}

// isolationLevels are the kinds of racers that use SQL. Below SERIALIZABLE only a single change of one key is sure to have a serial order,
// unless all racers are "locked", and so first lock the same row.
var isolationLevels = map[string]string{
	"committed":    "READ COMMITTED",
	"nested":       "READ COMMITTED",
	"locked":       "READ COMMITTED",
	"repeatable":   "REPEATABLE READ",
	"serializable": "SERIALIZABLE",
}

// race runs writes concurrently. The result must be that of the acknowledged writes in some order.
func (r *run) race(o Operation) error {
	if err := r.settle(); err != nil {
		return err
	}
	var racers []*racer
	for _, word := range o.Words {
		one, err := r.parseRacer(word)
		if err != nil {
			return err
		}
		racers = append(racers, one)
	}
	leader := r.leader()
	var running sync.WaitGroup
	for _, one := range racers {
		running.Go(func() { one.err = one.write(r.client, leader) })
	}
	running.Wait()
	var effects []func(*world)
	for i, one := range racers {
		r.trace.printf("%s: %v", o.Words[i], one.err)
		if err := r.judge(o.Words[i], one.err, "40001", "40P01", "23503"); err != nil {
			return err
		}
		if one.err == nil {
			effects = append(effects, one.effect)
		}
	}
	r.model.recordInAnyOrder(effects)
	return r.findOrder(leader, racers)
}

func (r *run) parseRacer(word string) (*racer, error) {
	parts := strings.Split(word, "/")
	if len(parts) < 4 {
		return nil, fmt.Errorf("%q is not kind/start/hold/change", word)
	}
	one := &racer{kind: parts[0]}
	one.start, _ = time.ParseDuration(parts[1])
	one.hold, _ = time.ParseDuration(parts[2])
	all, err := r.parseChanges(Operation{Words: parts[3:]}, hasSQL)
	one.change = together(all)
	if one.kind == "nested" {
		one.sql = "SAVEPOINT a; " + one.sql + "; SAVEPOINT b; " + one.sql + "; ROLLBACK TO b"
	}
	if one.kind == "locked" {
		one.sql = "INSERT INTO mutex VALUES (1) ON CONFLICT (id) DO UPDATE SET id = 1; " + one.sql
	}
	return one, err
}

func (w *racer) write(c client, s *server) error {
	time.Sleep(w.start)
	level := isolationLevels[w.kind]
	switch {
	case level != "" || len(w.records) == 0:
		if level != "" {
			level = "ISOLATION LEVEL " + level
		}
		// A session that reads the latest state would wait for the applier, and never meet a pending row.
		_, err := c.query(s, "BEGIN "+level, w.sql, fmt.Sprintf("SELECT pg_sleep(%f)", w.hold.Seconds()), "COMMIT")
		return err
	case w.kind == "kafka-commit" && w.records[0].topic != "ledger":
		return c.produceInTransaction(s, w.records, func(p *producer) error {
			time.Sleep(w.hold)
			return p.end(true)
		})
	}
	return c.produce(s, w.records)
}

// findOrder keeps the worlds that agree with the relations which racers have written.
func (r *run) findOrder(at *server, racers []*racer) error {
	relations := slices.DeleteFunc(slices.Clone(racedRelations), func(name string) bool {
		if name == "items" {
			name = "orders"
		}
		return !slices.ContainsFunc(racers, func(one *racer) bool { return strings.Contains(one.sql, name) })
	})
	var queries []string
	for _, name := range relations {
		queries = append(queries, modeled[name])
	}
	results, err := r.client.query(at, queries...)
	if err != nil {
		return r.judge("reading after a race", err)
	}
	for i, name := range relations {
		if r.model.worlds, err = narrow(r.model.worlds, name, results[i]); err != nil {
			return violation("concurrent writes have a serial order", "%v", err)
		}
	}
	return nil
}

// races adds several races over so few keys that most writes meet.
func (g *generator) races() {
	for range 6 + g.IntN(10) {
		family := g.oneOf("row", "row", "range", "range", "order", "order", "order", "event")
		kinds := []string{"committed", "committed", "nested", "nested", "repeatable", "serializable", "produce", "kafka-commit"}
		g.Shuffle(len(kinds), func(i, j int) { kinds[i], kinds[j] = kinds[j], kinds[i] }) // A second Kafka transaction would fence the first.
		serialKind := g.oneOf("serializable", "locked")
		var words []string
		for _, kind := range kinds[:2+g.IntN(3)] {
			changes := g.racingChange(family)
			if family == "range" {
				kind = serialKind
				changes += g.oneOf("", "", "/"+g.racingChange("row"))
			}
			words = append(words, fmt.Sprintf("%s/%dms/%dms/%s", kind, g.IntN(4), g.IntN(2)*g.IntN(6), changes))
		}
		g.add("race %s", strings.Join(words, " "))
	}
}

func (g *generator) racingChange(family string) string {
	switch family {
	case "range":
		team := g.IntN(2)
		return g.oneOf(fmt.Sprintf("raise(%d,1)", team), fmt.Sprintf("count(%d,%d)", g.IntN(accounts), team), fmt.Sprintf("count(%d,%d)", g.IntN(accounts), team))
	case "order":
		item := fmt.Sprintf("item(%d,%d)", orders*g.IntN(4), g.IntN(30))
		return g.oneOf("order(0)", "order(0)", "cancel(0)", item, item)
	case "event":
		return fmt.Sprintf("event(1,%d)", 1+g.IntN(9))
	}
	put, credit := fmt.Sprintf("put(1,%d,%d)", g.IntN(teams), g.IntN(20)), fmt.Sprintf("credit(1,%d)", 1+g.IntN(9))
	return g.oneOf(put, put, put, credit, credit, credit, "delete(1)")
}
