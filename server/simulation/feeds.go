package simulation

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// A feed is a publication of one relation of the pipeline. Its topic has its name, which ends with its format.
const feedPrefix = "feed_"

// publish creates a feed.
func (m *migration) publish(subject string, form int) error {
	format := []string{"debezium", "json", "avro", "protobuf"}[form%4]
	name := feedPrefix + m.source.next() + "_" + format
	return m.execute(fmt.Sprintf("CREATE PUBLICATION %s FOR TABLE @ WITH (topic = '%[1]s', format = '%s')", name, format), subject, false)
}

// alterFeed returns a production that runs a statement for one of the feeds.
func alterFeed(format string) func(*migration, string, int) error {
	return func(m *migration, subject string, form int) error {
		feeds := m.inventory.publications
		if len(feeds) == 0 {
			return errLeftOut
		}
		return m.execute(fmt.Sprintf(format, feeds[form%len(feeds)]["name"]), subject, false)
	}
}

// onlyAddRows are the relations that may be append-only. Nothing takes the events of a dropped one back.
var onlyAddRows = []string{"plain", "keyed", "clean", "paired", "sized", "spots", "whole"}

// republish gives the feeds that have lost their relation since an earlier inventory the one that has its role now.
func (m *migration) republish(before *inventory) error {
	for _, feed := range before.publications {
		was := before.byOID[feed["relation"]]
		if was == nil || m.inventory.byOID[feed["relation"]] != nil {
			continue
		}
		if role := roleOf(was.row["name"]); m.inventory.objects[role] != nil && !slices.Contains(onlyAddRows, role) {
			if err := m.execute("ALTER PUBLICATION "+feed["name"]+" ADD TABLE @", role, false); err != nil {
				return err
			}
		}
	}
	return nil
}

// resume enables all feeds.
func (r *run) resume(Operation) error {
	if err := r.settle(); err != nil {
		return err
	}
	feeds, err := r.client.rows(r.leader(), "SELECT name FROM miracledb_publications WHERE state = 'disabled' AND name LIKE '"+feedPrefix+"%'")
	for _, feed := range feeds {
		if err := r.exec("ALTER PUBLICATION " + feed["name"] + " SET (enabled = true)"); err != nil {
			return err
		}
	}
	return r.judge("finding the paused feeds", err)
}

// checkFeeds waits until the consumer of each feed has the rows of its relation.
func (p *pipelineInspection) checkFeeds() error {
	if p.isPaused || time.Since(p.trace.began) > topicRetention {
		return nil
	}
	for _, feed := range p.publications {
		if o := p.byOID[feed["relation"]]; o != nil {
			if err := p.checkFeed(feed["name"], o); err != nil {
				return err
			}
		}
	}
	return nil
}

func (p *pipelineInspection) checkFeed(name string, o *object) error {
	texts, err := p.read("SELECT row_to_json(w) AS json FROM " + o.qualifiedName() + " w")
	if isQueryFault(err) {
		return nil
	}
	if err != nil {
		return p.judge("reading a published relation", err)
	}
	want, err := decodeRows(texts)
	if err != nil {
		return err
	}
	format := name[strings.LastIndex(name, "_")+1:]
	c := feedConsumer{isOfEvents: o == p.objects["keyed"], columns: comparedColumns(o)}
	hasSchema := format == "avro" || format == "protobuf"
	if hasSchema { // They have a composite in other forms than JSON.
		c.columns = slices.DeleteFunc(c.columns, func(role string) bool { return role == "spot" })
	}
	decoder := newFeedDecoder(p, format)
	return eventually(func() error {
		status, err := p.read("SELECT state, error, options FROM miracledb_publications WHERE name = '" + name + "'")
		if err != nil || strings.Contains(status[0]["options"], "enabled=false") { // On a follower the state does not say so.
			return p.judge("the state of a publication", err)
		}
		if hasSchema && strings.Contains(status[0]["error"], "which is incompatible with the type") { // Its field cannot follow every change of type.
			return nil
		}
		records, err := p.read("SELECT _key::text AS key, _value::text AS value FROM " + name + " ORDER BY _offset")
		if err != nil && stateOf(err) != "42P01" { // The topic may be created with its first record.
			return p.judge("reading "+name, err)
		}
		changes, err := decoder.decode(records)
		if err != nil {
			return violation("a feed adds up", "%s of %s: %v", name, o.qualifiedName(), err)
		}
		// Only Debezium's format has the old rows.
		for _, byImages := range slices.Compact([]bool{false, format == "debezium"}) {
			got, err := c.addUp(changes, byImages)
			if difference := describeDifference(got, c.bagOf(want)); err != nil || difference != "" {
				return violation("a feed adds up", "%s of %s (by images: %t): %s (%v); %v", name, o.qualifiedName(), byImages, difference, err, status)
			}
		}
		return nil
	})
}

// comparedColumns returns the roles of the columns in which a consumer must agree with a relation. A record has the columns that its relation
// had at the time, and no row of a table or stream is sent again only because columns or attributes were added or have exchanged their names.
func comparedColumns(o *object) (roles []string) {
	switch role := roleOf(o.row["name"]); {
	case slices.Contains(pipelineTables, role):
		return []string{"id", "k", "n", "tag"}
	case slices.Contains(onlyAddRows, role):
		return []string{"id", "k", "n"}
	}
	for _, m := range o.members {
		roles = append(roles, roleOf(m["member"]))
	}
	return roles
}

// feedConsumer adds up the changes of a feed.
type feedConsumer struct {
	// isOfEvents says that the records of a key do not replace each other.
	isOfEvents bool
	columns    []string
}

func (c feedConsumer) project(r row) row {
	named := byRole(r)
	maps.DeleteFunc(named, func(role, _ string) bool { return !slices.Contains(c.columns, role) })
	return named
}

func (c feedConsumer) bagOf(rows []row) bag {
	b := bag{}
	for _, r := range rows {
		b[c.project(r).String()]++
	}
	return b
}

// addUp keeps the last record of each key, as compaction does. Records without a key remove their old row and add their new one, and with
// byImages all records do.
func (c feedConsumer) addUp(changes []feedChange, byImages bool) (bag, error) {
	byKey, keyless := map[string]row{}, bag{}
	for offset, change := range changes {
		key, hasKey := change.key, change.hasKey && !c.isOfEvents && !byImages
		switch {
		case hasKey && change.After == nil:
			delete(byKey, key)
		case hasKey:
			byKey[key] = change.After
		default:
			if change.Before != nil {
				text := c.project(change.Before).String()
				if keyless[text] == 0 {
					return nil, fmt.Errorf("change %d removes %s, which is not there", offset, text)
				}
				keyless[text]--
			}
			if change.After != nil {
				keyless[c.project(change.After).String()]++
			}
		}
	}
	for text, n := range c.bagOf(slices.Collect(maps.Values(byKey))) {
		keyless[text] += n
	}
	return keyless, nil
}
