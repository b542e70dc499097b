package simulation

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
)

// change is one word of a write, such as put(3,1,40), in the forms that the protocols and the model need.
type change struct {
	// sql is "" for a change that only a producer can make, and records is nil for one that only SQL can make.
	sql     string
	records []message
	effect  func(*world)
	// conflicts is set if the change must make its whole write fail.
	conflicts bool
}

// message is a record for a topic.
type message struct {
	topic      string
	partition  int
	key, value []byte
	// expected is the revision that the record states for its key; nil: none.
	expected *int
}

// firstEvent is where the event time of the stream clicks begins. It is before the virtual time, so no event is in the future.
var firstEvent = time.Date(1999, 1, 1, 21, 0, 0, 0, time.UTC)

// source makes the values that a History leaves out, so that they stay unique and in order in any part of it.
type source struct {
	partitions int
	serial     int
	eventTime  time.Time
	// notes has the notes that were written under each key, by relation and key.
	notes map[[2]string][]string
}

func newSource(partitions int) *source {
	return &source{partitions: partitions, eventTime: firstEvent, notes: map[[2]string][]string{}}
}

func (s *source) next() string {
	s.serial++
	return strconv.Itoa(s.serial)
}

// note returns a text that occurs nowhere else. Its parts do not repeat, so compression leaves it whole.
func (s *source) note(relation, key string) string {
	s.serial++
	note := fmt.Sprintf("n%016x", uint64(s.serial)*0x9e3779b97f4a7c15)
	s.notes[[2]string{relation, key}] = append(s.notes[[2]string{relation, key}], note)
	return note
}

// changes has the constructor of each change. A missing argument is zero.
var changes = map[string]func(s *source, a, b, c int) change{
	"put":      (*source).put,
	"load":     (*source).load,
	"tally":    (*source).tally,
	"delete":   (*source).delete,
	"raise":    (*source).raise,
	"credit":   (*source).credit,
	"count":    (*source).count,
	"order":    (*source).order,
	"cancel":   (*source).cancel,
	"item":     (*source).item,
	"recode":   (*source).recode,
	"visit":    (*source).visit,
	"truncate": (*source).truncate,
	"admit":    (*source).admit,
	"expel":    (*source).expel,
	"click":    (*source).click,
	"burst":    (*source).burst,
	"junk":     (*source).junk,
	"event":    (*source).event,
	"stale":    (*source).stale,
	"reading":  (*source).reading,
}

// parse reads a word such as put(3,1,40).
func (s *source) parse(word string) (change, error) {
	name, list, _ := strings.Cut(strings.TrimSuffix(word, ")"), "(")
	build := changes[name]
	if build == nil {
		return change{}, fmt.Errorf("unknown change %q", word)
	}
	var arguments [3]int
	for i, text := range strings.SplitN(list, ",", len(arguments)) {
		arguments[i], _ = strconv.Atoi(text)
	}
	return build(s, arguments[0], arguments[1], arguments[2]), nil
}

// insert returns the change that stores a row under a key of the model.
func insert(relation, key string, r row, columns ...string) change {
	values := make([]string, len(columns))
	for i, column := range columns {
		values[i] = "NULL"
		if text, ok := r[column]; ok {
			values[i] = "'" + text + "'"
		}
	}
	value, _ := json.Marshal(r) // A map of strings always encodes.
	return change{
		sql:     fmt.Sprintf("INSERT INTO %s (%s) VALUES (%s)", relation, strings.Join(columns, ", "), strings.Join(values, ", ")),
		records: []message{{topic: relation, value: value}},
		effect:  func(w *world) { w.of(relation)[key] = r },
	}
}

// together returns the change that makes several in turn.
func together(all []change) change {
	var sum change
	var statements []string
	for _, c := range all {
		statements = append(statements, c.sql)
		sum.records = append(sum.records, c.records...)
		sum.conflicts = sum.conflicts || c.conflicts
	}
	sum.sql = strings.Join(statements, "; ")
	sum.effect = func(w *world) {
		for _, c := range all {
			c.effect(w)
		}
	}
	return sum
}

// put writes an account. A negative balance stands for NULL.
func (s *source) put(id, team, balance int) change {
	key := strconv.Itoa(id)
	r := row{"id": key, "team": strconv.Itoa(team), "note": s.note("accounts", key)}
	if balance >= 0 {
		r["balance"] = strconv.Itoa(balance)
	}
	c := insert("accounts", key, r, "id", "team", "balance", "note")
	c.sql += " ON CONFLICT (id) DO UPDATE SET team = excluded.team, balance = excluded.balance, note = excluded.note"
	c.records[0].key = []byte(key)
	return c
}

// load writes a range of accounts with one statement.
func (s *source) load(first, count, factor int) change {
	return change{
		sql: fmt.Sprintf("INSERT INTO accounts (id, team, balance) SELECT i, i %% %d, i * %d %% 50 FROM generate_series(%d, %d) i "+
			"ON CONFLICT (id) DO UPDATE SET team = excluded.team, balance = excluded.balance, note = NULL", teams, factor, first, first+count-1),
		effect: func(w *world) {
			for i := first; i < first+count; i++ {
				w.of("accounts")[strconv.Itoa(i)] = row{"id": strconv.Itoa(i), "team": strconv.Itoa(i % teams), "balance": strconv.Itoa(i * factor % 50)}
			}
		},
	}
}

func (s *source) delete(id, _, _ int) change {
	key := strconv.Itoa(id)
	return change{
		sql:     "DELETE FROM accounts WHERE id = " + key,
		records: []message{{topic: "accounts", key: []byte(key)}},
		effect:  func(w *world) { delete(w.of("accounts"), key) },
	}
}

// raise adds to the balances of a team.
func (s *source) raise(team, amount, _ int) change {
	return change{
		sql: fmt.Sprintf("UPDATE accounts SET balance = balance + %d WHERE team = %d", amount, team),
		effect: func(w *world) {
			for id, r := range w.of("accounts") {
				if r["team"] == strconv.Itoa(team) && r["balance"] != "" {
					w.add("accounts", id, "balance", amount)
				}
			}
		},
	}
}

// credit adds to one balance.
func (s *source) credit(id, amount, _ int) change {
	key := strconv.Itoa(id)
	return change{
		sql: fmt.Sprintf("UPDATE accounts SET balance = balance + %d WHERE id = %d", amount, id),
		effect: func(w *world) {
			if w.of("accounts")[key]["balance"] != "" {
				w.add("accounts", key, "balance", amount)
			}
		},
	}
}

// count puts an account into a team, with the team's size before that as its balance.
func (s *source) count(id, team, _ int) change {
	r := row{"id": strconv.Itoa(id), "team": strconv.Itoa(team)}
	return change{
		sql: fmt.Sprintf("INSERT INTO accounts (id, team, balance) SELECT %d, %d, count(*) FROM accounts WHERE team = %[2]d "+
			"ON CONFLICT (id) DO UPDATE SET team = excluded.team, balance = excluded.balance, note = NULL", id, team),
		effect: func(w *world) {
			others := slices.DeleteFunc(w.rows("accounts"), func(other row) bool { return other["team"] != r["team"] })
			w.of("accounts")[r["id"]] = r.with("balance", strconv.Itoa(len(others)))
		},
	}
}

// visit is an event of the stream that is dropped and declared again.
func (s *source) visit(_, _, _ int) change {
	id := s.next()
	return insert("visits", id, row{"id": id}, "id")
}

func (s *source) truncate(_, _, _ int) change {
	return change{sql: "TRUNCATE accounts", effect: func(w *world) { clear(w.of("accounts")) }}
}

// admit lets the role reader see a team. A trigger records that.
func (s *source) admit(team, _, _ int) change {
	r := row{"team": strconv.Itoa(team), "ticket": s.next()}
	return change{
		sql: insert("members", r["team"], r, "team", "ticket").sql + " ON CONFLICT DO NOTHING",
		effect: func(w *world) {
			if w.of("members")[r["team"]] == nil {
				w.of("members")[r["team"]] = r
				w.of("admissions")[r["ticket"]] = r
			}
		},
	}
}

func (s *source) expel(team, _, _ int) change {
	return change{
		sql:    fmt.Sprintf("DELETE FROM members WHERE team = %d", team),
		effect: func(w *world) { delete(w.of("members"), strconv.Itoa(team)) },
	}
}

// click is an event after so many seconds of event time. It is out of order, but never late, and no other event has its time.
func (s *source) click(k, v, seconds int) change {
	id := s.next()
	s.eventTime = s.eventTime.Add(time.Duration(seconds) * time.Second)
	behind := time.Duration(s.serial*7) * time.Second % (watermark - time.Second)
	at := s.eventTime.Add(time.Duration(s.serial)*time.Microsecond - behind)
	c := insert("clicks", id, row{"id": id, "k": strconv.Itoa(k), "v": strconv.Itoa(v), "ts": formatTime(at)}, "id", "k", "v", "ts")
	c.records[0].partition = k % s.partitions
	return c
}

// burst is many clicks of one partition.
func (s *source) burst(k, count, _ int) change {
	var all []change
	for i := range count {
		all = append(all, s.click(k+i%3*s.partitions, 1+i%9, i%2))
	}
	return together(all)
}

// unfitValue is the value of a record that no relation takes.
const unfitValue = `{"id": "no number"}`

// junk is a record that does not fit its stream.
func (s *source) junk(_, _, _ int) change {
	return change{
		records: []message{{topic: "clicks", value: []byte(unfitValue)}},
		effect:  func(w *world) { w.add("rejected", "", "n", 1) },
	}
}

// event appends 1 + more events to a key of the keyed stream.
func (s *source) event(k, amount, more int) change {
	if more > 0 {
		return together([]change{s.event(k, amount, 0), s.event(k, amount, more-1)})
	}
	key := "k" + strconv.Itoa(k)
	r := row{"k": key, "id": "e" + s.next(), "amount": strconv.Itoa(amount), "note": s.note("ledger", key)}
	c := insert("ledger", r["id"], r, "k", "id", "amount", "note")
	c.records[0].key = []byte(key)
	c.effect = func(w *world) {
		others := maps.Clone(w.of("ledger"))
		maps.DeleteFunc(others, func(_ string, e row) bool { return e["k"] != key })
		w.of("ledger")[r["id"]] = r.with("_revision", strconv.Itoa(len(others)+1))
	}
	return c
}

// stale is an event that states a revision which its key does not have.
func (s *source) stale(k, _, _ int) change {
	const revision = 100_000
	c := s.event(k, 0, 0)
	c.sql = fmt.Sprintf("INSERT INTO ledger (k, id, _revision) VALUES ('k%d', 'e%s', %d)", k, s.next(), revision+1)
	c.records[0].expected = new(revision)
	c.conflicts = true
	return c
}

// reading is an event of the stream that expires. The model keeps it in the tier's bucket for good.
func (s *source) reading(v, _, _ int) change {
	id, now := s.next(), time.Now()
	c := insert("readings", id, row{"id": id, "v": strconv.Itoa(v), "ts": formatTime(now)}, "id", "v", "ts")
	if v == 0 { // this record is rejected, and expires too
		c.records = append(c.records, message{topic: "readings", value: []byte(unfitValue)})
	}
	store, minute := c.effect, formatTime(now.Truncate(time.Minute))
	c.effect = func(w *world) {
		store(w)
		w.add(tierView, minute, "n", 1)
		w.add(tierView, minute, "total", v)
		w.of(tierView)[minute]["minute"] = minute
	}
	return c
}
