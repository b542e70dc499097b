package simulation

import (
	"fmt"
	"slices"
	"strings"
)

// queryFaults are the SQLSTATEs, or their classes, of a query that fails on a row, or reads a view that does.
var queryFaults = []string{"22", "23", "55000"}

func isQueryFault(err error) bool {
	return slices.ContainsFunc(queryFaults, func(class string) bool { return strings.HasPrefix(stateOf(err), class) })
}

// inspect checks the pipeline alone, because a later migration that computes a view again would hide its wrong rows.
func (r *run) inspect(Operation) (err error) {
	if err := r.joinBackground(); err != nil {
		return err
	}
	if r.disturbed {
		return r.check(Operation{})
	}
	leader := r.leader()
	if r.model.worlds, err = (&inspection{run: r, at: leader}).checkPipeline(r.model.worlds); err != nil {
		return err
	}
	return r.checkWatchers(leader)
}

// pipelineInspection reads the pipeline in one session.
type pipelineInspection struct {
	*inspection
	session *session
	*inventory
}

// checkPipeline returns the worlds that the pipeline agrees with.
func (in *inspection) checkPipeline(worlds []*world) (_ []*world, err error) {
	if !in.pipeline.isUsed {
		return worlds, nil
	}
	p := &pipelineInspection{inspection: in}
	if p.session, err = in.client.connect(in.at); err != nil {
		return nil, in.judge("connecting", err)
	}
	defer p.session.close()
	if p.inventory, err = readInventory(p.session); err != nil {
		return nil, in.judge("reading the inventory", err)
	}
	if worlds, err = narrow(worlds, inventoryRelation, p.rows); err != nil {
		return nil, err
	}
	for _, role := range storedRelations {
		if worlds, err = p.checkStored(role, worlds); err != nil {
			return nil, err
		}
	}
	for _, role := range rolesOf(kindView, kindLiveView) {
		if view := p.objects[role]; view != nil {
			if err := p.checkView(role, view); err != nil {
				return nil, err
			}
		}
	}
	if err := p.checkFeeds(); err != nil {
		return nil, err
	}
	return worlds, p.checkSlots()
}

// read returns the rows of one query.
func (p *pipelineInspection) read(query string) ([]row, error) {
	results, err := p.session.exec(query)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", query, err)
	}
	return results[0], nil
}

// byRole returns a row with the roles of its columns for their names.
func byRole(r row) row {
	named := row{}
	for name, value := range r {
		named[roleOf(name)] = value
	}
	return named
}

// checkStored compares a table or stream with the model.
func (p *pipelineInspection) checkStored(role string, worlds []*world) ([]*world, error) {
	o := p.objects[role]
	if o == nil {
		return narrow(worlds, role, nil)
	}
	stamp := map[string]string{"plain": "_partition", "keyed": "_revision"}[role]
	if stamp != "" {
		stamp = ", concat_ws(' ', _position, _timestamp, _offset, " + stamp + ") AS stamp"
	}
	rows, err := p.read("SELECT *" + stamp + " FROM " + o.qualifiedName())
	if err != nil {
		return nil, p.judge("reading "+role, err)
	}
	var modeled []row
	for _, r := range rows {
		named := byRole(r)
		if err := p.checkStoredRow(o, named); err != nil {
			return nil, err
		}
		modeled = append(modeled, row{"id": named["id"], "k": named["k"], "n": named["n"]})
		delete(r, "stamp")
	}
	if worlds, err = narrow(worlds, role, modeled); err != nil {
		return nil, err
	}
	if slices.Contains(pipelineTables, role) {
		found, err := p.read("SELECT check_relation('" + o.qualifiedName() + "') AS findings")
		if err != nil {
			return nil, p.judge("checking "+role, err)
		}
		if found[0]["findings"] != "[]" {
			return nil, violation("the stores agree", "%s: %s", role, found[0]["findings"])
		}
	}
	return worlds, p.checkLookups(o, rows)
}

func (p *pipelineInspection) checkStoredRow(o *object, r row) error {
	var n int
	_, _ = fmt.Sscan(r["n"], &n) // The model finds any other text.
	if o.member("twice") != nil && r["twice"] != fmt.Sprint(2*n) {
		return violation("a generated column has its value", "%s: %v", o.qualifiedName(), r)
	}
	wasProduced := strings.HasPrefix(r["id"], "-")
	if o.member("echo") != nil && wasProduced && r["echo"] != r["id"] && !p.mayHaveLostRecords() {
		return violation("a new column is filled from the records", "%s: %v", o.qualifiedName(), r)
	}
	if first, isKnown := p.pipeline.stamps[r["id"]]; isKnown && first != r["stamp"] {
		return violation("an event keeps its position, time and revision", "%s: %v had %s", o.qualifiedName(), r, first)
	}
	p.pipeline.stamps[r["id"]] = r["stamp"]
	return nil
}

// checkView compares a materialized view with its present query. Of a plain view it only asks that it can be read.
func (p *pipelineInspection) checkView(role string, view *object) error {
	name := view.qualifiedName()
	got, failure := p.read("TABLE " + name)
	if failure != nil && !isQueryFault(failure) {
		return p.judge("reading "+role, failure)
	}
	if view.row["kind"] == kindView {
		return nil
	}
	want, err := p.read(view.row["query"])
	switch {
	case err != nil && !isQueryFault(err):
		return p.judge("the query of "+role, err)
	case failure != nil && (err != nil || p.pipeline.keepsRows[view.row["oid"]]):
		return p.checkAnswer("SELECT state AS answer, error FROM miracledb_views WHERE name = '"+view.row["name"]+"'", "failing")
	case failure != nil:
		return violation("a view equals its query", "%v, although its query succeeds", failure)
	case p.pipeline.keepsRows[view.row["oid"]]:
	case err != nil && role == skippingView:
		return p.checkAnswer("SELECT verify_view('"+name+"') AS answer", "t")
	case err != nil:
		return violation("a view equals its query", "%s can be read, although its query fails: %v", name, err)
	default:
		if difference := describeDifference(bagOf(got), bagOf(byPlace(view, want))); difference != "" {
			return violation("a view equals its query", "%s: %s", name, difference)
		}
	}
	return p.checkLookups(view, got)
}

// byPlace gives the rows of a view's query the names that the view's columns have now.
func byPlace(view *object, rows []row) (named []row) {
	for _, r := range rows {
		next := row{}
		for role, value := range byRole(r) {
			next[view.member(role)["member"]] = value
		}
		named = append(named, next)
	}
	return named
}

func (p *pipelineInspection) checkAnswer(query, want string) error {
	rows, err := p.read(query)
	if err != nil {
		return p.judge("asking about a view", err)
	}
	if len(rows) != 1 || rows[0]["answer"] != want {
		return violation("a view equals its query", "%s gives %v instead of %s", query, rows, want)
	}
	return nil
}

// checkLookups compares the rows of a scan with reads by the columns that a key or an index may have.
func (p *pipelineInspection) checkLookups(o *object, rows []row) error {
	for i, m := range o.members {
		column := m["member"]
		isIndexed := slices.ContainsFunc(o.members, func(index row) bool { return index["role"] == "index" && index["indkey"] == m["attnum"] })
		if role := roleOf(column); role != "id" && role != "k" && !isIndexed {
			continue
		}
		if len(rows) == 0 || rows[i%len(rows)][column] == "" {
			continue
		}
		value, cast := rows[i%len(rows)][column], ""
		if roleOf(column) == "spot" {
			cast = "::" + p.objects["spot"].qualifiedName()
		}
		query := fmt.Sprintf("SELECT * FROM %s WHERE %s = '%s'%s", o.qualifiedName(), column, value, cast)
		got, err := p.read(query)
		if err != nil {
			return p.judge("a lookup", err)
		}
		want := slices.DeleteFunc(slices.Clone(rows), func(r row) bool { return r[column] != value })
		if difference := describeDifference(bagOf(got), bagOf(want)); difference != "" {
			return violation("an index equals its relation", "%s: %s", query, difference)
		}
	}
	return nil
}
