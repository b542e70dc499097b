package simulation

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"
)

// orders is the number of keys of the table orders. An item belongs to the order that is its id modulo that number.
const orders = 3

// order writes an order with a code that no other has.
func (s *source) order(id, _, _ int) change {
	key := strconv.Itoa(id)
	c := insert("orders", key, row{"id": key, "code": s.next()}, "id", "code")
	c.sql += " ON CONFLICT (id) DO UPDATE SET code = excluded.code"
	c.records[0].key = []byte(key)
	return c
}

// cancel deletes an order, and its items by the foreign key's action.
func (s *source) cancel(id, _, _ int) change {
	key := strconv.Itoa(id)
	return change{
		sql:     "DELETE FROM orders WHERE id = " + key,
		records: []message{{topic: "orders", key: []byte(key)}},
		effect: func(w *world) {
			delete(w.of("orders"), key)
			maps.DeleteFunc(w.of("items"), func(_ string, r row) bool { return r["parent"] == key })
		},
	}
}

// item writes an item if its order exists. Otherwise SQL writes nothing, and a record is rejected.
func (s *source) item(id, second, _ int) change {
	key, parent := strconv.Itoa(id), strconv.Itoa(id%orders)
	r := row{"id": key, "parent": parent, "ts": formatTime(firstEvent.Add(time.Duration(second) * time.Second))}
	c := insert("items", key, r)
	c.sql = fmt.Sprintf("INSERT INTO items (id, parent, ts) SELECT %s, id, '%s' FROM orders WHERE id = %s ON CONFLICT (id) DO UPDATE SET ts = excluded.ts", key, r["ts"], parent)
	c.records[0].key = []byte(key)
	c.effect = func(w *world) {
		if w.of("orders")[parent] != nil {
			w.of("items")[key] = r
		}
	}
	return c
}

// recode passes the unique code of an order on to another, and gives the first a new code.
func (s *source) recode(id, distance, _ int) change {
	from, to, code := strconv.Itoa(id), strconv.Itoa((id+1+distance%(orders-1))%orders), s.next()
	return change{
		sql: fmt.Sprintf("UPDATE orders SET code = -code WHERE id = %[1]s; UPDATE orders SET code = -o.code FROM orders o WHERE o.id = %[1]s AND orders.id = %[2]s; "+
			"UPDATE orders SET code = %[3]s WHERE id = %[1]s", from, to, code),
		effect: func(w *world) {
			all := w.of("orders")
			if all[from] == nil {
				return
			}
			if all[to] != nil {
				all[to] = all[to].with("code", all[from]["code"])
			}
			all[from] = all[from].with("code", code)
		},
	}
}

// inOneAppend is together for records that take effect at once, so that an item may precede its order. It keeps only the first change of
// each order, because nothing says whether an item comes before or after a deletion in another topic.
func inOneAppend(all []change) change {
	var kept, items, others []change
	seen := map[string]bool{}
	for _, c := range all {
		m := c.records[0]
		if m.topic == "orders" {
			if seen[string(m.key)] {
				continue
			}
			seen[string(m.key)] = true
		}
		kept = append(kept, c)
		if m.topic == "items" {
			items = append(items, c)
		} else {
			others = append(others, c)
		}
	}
	sum := together(kept)
	sum.effect = together(slices.Concat(others, items)).effect
	return sum
}

// inOneRequest is inOneAppend for HTTP, which stores nothing if an item lacks its order. It leaves out the records that do not fit, and the
// items of the orders that the request deletes.
func inOneRequest(all []change) change {
	written := map[string]bool{} // by the id of an order, whether its first change writes it
	for _, c := range slices.Backward(all) {
		if m := c.records[0]; m.topic == "orders" {
			written[string(m.key)] = m.value != nil
		}
	}
	var needed []string
	all = slices.DeleteFunc(all, func(c change) bool {
		if c.records[0].topic != "items" {
			return false
		}
		id, _ := strconv.Atoi(string(c.records[0].key))
		parent := strconv.Itoa(id % orders)
		writes, changes := written[parent]
		if !changes {
			needed = append(needed, parent)
		}
		return changes && !writes
	})
	sum := inOneAppend(all)
	sum.records = slices.DeleteFunc(sum.records, func(m message) bool { return string(m.value) == unfitValue })
	store := sum.effect
	sum.effect = func(w *world) {
		if !slices.ContainsFunc(needed, func(id string) bool { return w.of("orders")[id] == nil }) {
			store(w)
		}
	}
	return sum
}
