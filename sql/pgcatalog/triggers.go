package pgcatalog

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/views/catalog"
)

// timingBits are those of pg_trigger.tgtype. Its lowest bit is set for the trigger of a row.
var timingBits = map[catalog.TriggerTiming]int{catalog.Before: 2, catalog.InsteadOf: 64}

func pgTrigger(c *scan) {
	for _, r := range c.users() {
		for _, t := range r.Triggers {
			kind := int(t.Events) | timingBits[t.Timing]
			if t.PerRow {
				kind |= 1
			}
			var columns []int
			for _, name := range t.Columns {
				columns = append(columns, r.ColumnIndex(name))
			}
			c.add(fields{"oid": num(t.ID), "tgrelid": num(r.OID()), "tgname": text(t.Name), "tgfoid": num(t.Function), "tgtype": num(kind), "tgenabled": text(t.Enabled),
				"tgdeferrable": boolean(t.Deferrable), "tginitdeferred": boolean(t.Deferred), "tgnargs": num(len(t.Args)), "tgattr": numbers(attnums(r, columns)),
				"tgargs": row.NewBytes([]byte(strings.Join(append(slices.Clip(t.Args), ""), "\x00"))), "tgqual": some(c.describer().triggerCondition(r, &t, false)),
				"tgoldtable": some(t.OldTable), "tgnewtable": some(t.NewTable)})
		}
	}
}

func isTriggers(c *scan) {
	d := c.describer()
	for _, r := range c.users() {
		order := map[string]int{}
		for _, t := range r.Triggers {
			for _, event := range catalog.TriggerEvents {
				if t.Events&event == 0 || event == catalog.OnTruncate || !c.visible(r) {
					continue
				}
				group := event.Name() + t.Level() + string(t.Timing)
				order[group]++
				c.add(fields{"trigger_catalog": c.here(), "trigger_schema": text(r.Schema), "trigger_name": text(t.Name), "event_manipulation": text(event.Name()),
					"event_object_catalog": c.here(), "event_object_schema": text(r.Schema), "event_object_table": text(r.Name), "action_order": num(order[group]),
					"action_condition": some(d.triggerCondition(r, &t, false)), "action_statement": text(d.triggerAction(&t)), "action_orientation": text(t.Level()),
					"action_timing": text(string(t.Timing)), "action_reference_old_table": some(t.OldTable), "action_reference_new_table": some(t.NewTable)})
			}
		}
	}
}

func (d *describer) triggerCondition(r *catalog.Relation, t *catalog.TriggerDef, pretty bool) string {
	if t.When == "" {
		return ""
	}
	// The stored condition has internal names for the columns of OLD and NEW. spellings pairs each with its name in SQL; -1 is the whole row.
	var spellings []string
	for _, side := range []string{"old", "new"} {
		spellings = append(spellings, quote(catalog.TriggerColumn(side, -1)), side+".*")
		for i := range r.Columns {
			spellings = append(spellings, quote(catalog.TriggerColumn(side, i)), side+"."+quote(r.Columns[i].Name))
		}
	}
	return strings.NewReplacer(spellings...).Replace(d.readable(d.printedKey(t.When, r.TriggerRows(), row.T(row.Bool)).print(d.snapshot).form(pretty)))
}

func (d *describer) triggerAction(t *catalog.TriggerDef) string {
	name := decimal(t.Function) // another session can drop the function of a temporary table's trigger
	if f := d.snapshot.Routine(t.Function); f != nil {
		name = d.routineName(f)
	} else if t.Function == catalog.SuppressUpdates {
		name = catalog.SuppressUpdatesName
	}
	return "EXECUTE FUNCTION " + name + "(" + literals(t.Args) + ")"
}

// triggerDefinition is pg_get_triggerdef.
func triggerDefinition(d *describer, args []row.Value) (row.Value, error) {
	for _, r := range objectsOf(d.snapshot).users {
		for i := range r.Triggers {
			if r.Triggers[i].ID == id(args[0]) {
				return text(d.triggerStatement(r, &r.Triggers[i], len(args) > 1 && args[1].Bool())), nil
			}
		}
	}
	return row.Null, nil
}

func (d *describer) triggerStatement(r *catalog.Relation, t *catalog.TriggerDef, pretty bool) string {
	var events, columns []string
	for _, name := range t.Columns {
		columns = append(columns, quote(name))
	}
	for _, event := range catalog.TriggerEvents {
		if t.Events&event != 0 {
			events = append(events, event.Name()+onlyIf(event == catalog.OnUpdate && columns != nil, " OF "+strings.Join(columns, ", ")))
		}
	}
	table := quote(r.Schema) + "." + quote(r.Name)
	if pretty {
		table = d.name(r.Schema, r.Name)
	}
	deferral := onlyIf(!t.Deferrable, " NOT") + " DEFERRABLE INITIALLY " + cmp.Or(onlyIf(t.Deferred, "DEFERRED"), "IMMEDIATE")
	tables := onlyIf(t.OldTable != "", " OLD TABLE AS "+quote(t.OldTable)) + onlyIf(t.NewTable != "", " NEW TABLE AS "+quote(t.NewTable))
	return fmt.Sprintf("CREATE %sTRIGGER %s %s %s ON %s", onlyIf(t.Constraint, "CONSTRAINT "), quote(t.Name), t.Timing, strings.Join(events, " OR "), table) +
		onlyIf(t.Constraint, deferral) + onlyIf(tables != "", " REFERENCING"+tables) + " FOR EACH " + t.Level() +
		onlyIf(t.When != "", " WHEN ("+d.triggerCondition(r, t, pretty)+")") + " " + d.triggerAction(t)
}
