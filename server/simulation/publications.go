package simulation

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

func createPublication(name, relation string) string {
	return fmt.Sprintf("CREATE PUBLICATION %s FOR TABLE %s WITH (topic = '%[1]s', format = 'debezium', key = '%[3]s')", name, relation, views[relation].key)
}

// publishAgain drops the publications of a relation whose rows can be taken back, and creates them over their topics. They forget how far
// they have come, and must still add up.
func (r *run) publishAgain(relation string) error {
	if v, isView := views[relation]; relation != "accounts" && (!isView || strings.Contains(v.options, "retention")) {
		return nil
	}
	for _, name := range slices.Sorted(maps.Keys(r.published)) {
		if slices.ContainsFunc(r.model.worlds, func(w *world) bool { return w.of("definitions")[name]["of"] != relation }) {
			continue
		}
		if err := r.define("DROP PUBLICATION "+name+"; "+createPublication(name, relation), false, func(*world) {}); err != nil {
			return err
		}
	}
	return nil
}

// checkPublication waits until the changes in a publication's topic add up to its relation.
func (r *run) checkPublication(at *server, name, relation string) error {
	return eventually(func() error {
		want, err := r.client.rows(at, "SELECT * FROM "+relation)
		if stateOf(err) == "55000" { // The view is failing.
			return nil
		}
		if err != nil {
			return r.judge("reading "+relation, err)
		}
		got, err := r.readPublished(at, name)
		if err != nil {
			return err
		}
		if difference := r.erasures.describeDifference(got, want); difference != "" {
			status, _ := r.client.rows(at, "SELECT * FROM miracledb_publications") // It only explains the violation.
			return violation("changes add up", "the publication %s of %s: %s; %v", name, relation, difference, status)
		}
		if err := r.checkOrder(relation, got, want); err != nil {
			return fmt.Errorf("in the publication %s: %w", name, err)
		}
		return nil
	})
}

// readPublished returns the sum of the changes in a publication's topic.
func (r *run) readPublished(at *server, name string) ([]row, error) {
	records, err := r.client.rows(at, fmt.Sprintf("SELECT _key::text AS key, _value::text AS value FROM %s WHERE _value IS NOT NULL ORDER BY _offset", name))
	if err != nil && stateOf(err) != "42P01" { // The topic may be created with its first record.
		return nil, r.judge("reading "+name, err)
	}
	got, err := addUp(records)
	if err != nil {
		return nil, violation("changes add up", "the publication %s: %v", name, err)
	}
	return got, nil
}

// addUp applies records in Debezium's format to an empty relation. A record with a key may take back only the last row of that key.
func addUp(records []row) (rows []row, err error) {
	var texts []string
	byKey := map[string]string{}
	for offset, record := range records {
		var c struct{ Before, After row }
		if err := json.Unmarshal([]byte(record["value"]), &c); err != nil {
			return nil, err
		}
		if key := record["key"]; strings.HasPrefix(key, "{") {
			if c.Before != nil && byKey[key] != c.Before.String() {
				return nil, fmt.Errorf("change %d removes %v, and its key %s has %s", offset, c.Before, key, byKey[key])
			}
			byKey[key] = c.After.String()
		}
		if c.Before != nil {
			i := slices.Index(texts, c.Before.String())
			if i < 0 {
				return nil, fmt.Errorf("change %d removes %v, which is not there", offset, c.Before)
			}
			rows, texts = slices.Delete(rows, i, i+1), slices.Delete(texts, i, i+1)
		}
		if c.After != nil {
			rows, texts = append(rows, c.After), append(texts, c.After.String())
		}
	}
	return rows, nil
}

// checkPublishedReadings waits until a topic has each reading since its publication began, including those that have expired.
func (r *run) checkPublishedReadings(at *server, name string, worlds []*world) error {
	since := formatTime(r.published[name])
	isEarlier := func(reading row) bool { return normalize(reading["ts"]) < since }
	return eventually(func() error {
		got, err := r.readPublished(at, name)
		if err != nil {
			return err
		}
		published := bagOf(slices.DeleteFunc(got, isEarlier))
		var difference string
		for _, w := range worlds {
			difference = describeDifference(published, bagOf(slices.DeleteFunc(w.rows("readings"), isEarlier)))
			if difference == "" {
				return nil
			}
		}
		return violation("changes add up", "the publication %s of readings: %s", name, difference)
	})
}

// suspend disables all publications, and enables them once its changes are older than the retention and a short history.
func (r *run) suspend(o Operation) error {
	if err := r.settle(); err != nil {
		return err
	}
	if err := r.enablePublications(false); err != nil {
		return err
	}
	if err := r.writeSQL(o); err != nil {
		return err
	}
	if err := r.skip(Operation{Words: []string{fmt.Sprint("for=", 3*retention)}}); err != nil {
		return err
	}
	time.Sleep(35 * time.Second) // The history moves on with each periodic checkpoint.
	if err := r.writeSQL(o); err != nil {
		return err
	}
	return r.enablePublications(true)
}

func (r *run) enablePublications(enabled bool) error {
	for name := range r.published {
		if r.model.worlds[0].of("definitions")[name] == nil {
			continue
		}
		if err := r.exec(fmt.Sprintf("ALTER PUBLICATION %s SET (enabled = %t)", name, enabled)); err != nil {
			return err
		}
	}
	return nil
}
