package simulation

import "fmt"

// A view that is created over the stream readings, or over a view of it with the same retention, counts only the rows that have not expired
// yet. No model knows which those are, but all members and a restored copy must agree.

const censusQuery = "SELECT * FROM passing.census"

// lookupOfClock joins each reading with a count that changes with the time alone, so that its rows show where ticks have ended.
const lookupOfClock = `; CREATE TABLE passing.deadlines AS SELECT now() + 1.25 ^ i * interval '1 second' AS due FROM generate_series(1, 40) i;
	CREATE MATERIALIZED VIEW passing.ahead AS SELECT count(*) AS n FROM passing.deadlines WHERE due > now();
	CREATE MATERIALIZED VIEW passing.seen AS SELECT n FROM readings JOIN lookup(passing.ahead) ON true`

// censusDefinitions are the statements of the first and of the second operation "census".
var censusDefinitions = []string{
	fmt.Sprintf("CREATE SCHEMA passing; CREATE MATERIALIZED VIEW passing.recent WITH (retention = '%.0f seconds') AS TABLE readings", retention.Seconds()) +
		lookupOfClock,
	`CREATE MATERIALIZED VIEW passing.census AS SELECT 'readings' AS input, count(*) AS n, sum(id) AS ids FROM readings
		UNION ALL SELECT 'recent', count(*), sum(id) FROM passing.recent
		UNION ALL SELECT 'seen', count(*), sum(n) FROM passing.seen`,
}

func (r *run) hasCensus() bool { return r.censusStage == len(censusDefinitions) }

// takeCensus runs the next of censusDefinitions.
func (r *run) takeCensus(Operation) error {
	if r.hasCensus() {
		return nil
	}
	if err := r.settle(); err != nil {
		return err
	}
	r.censusStage++
	return r.exec(censusDefinitions[r.censusStage-1])
}

// readCensus returns the rows of the view on a server, or nil if it has not been created or cannot be read now.
func (r *run) readCensus(at *server) ([]row, error) {
	if !r.hasCensus() {
		return nil, nil
	}
	rows, err := r.client.rows(at, censusQuery)
	r.trace.printf("the census on %s: %v", at.Address, rows)
	return rows, r.judge(censusQuery, err)
}

// compareCensuses checks that all servers have the view, with the same rows.
func (r *run) compareCensuses() error {
	want, err := r.readCensus(r.servers[0])
	if err != nil {
		return err
	}
	for _, s := range r.servers[1:] {
		if err := r.checkCensus(s, want); err != nil {
			return err
		}
	}
	return nil
}

// checkCensus compares the view of a member or a restored copy with the rows that the original had at its Position, if those are known.
func (r *run) checkCensus(copied *server, want []row) error {
	if want == nil {
		return nil
	}
	got, err := r.readCensus(copied)
	if err != nil {
		return err
	}
	if difference := describeDifference(bagOf(got), bagOf(want)); difference != "" {
		return violation("a copy has the views of its original", "census: %s", difference)
	}
	return nil
}

// restoreAfterExpiry makes a restore replay the definition of a view, before which some readings have expired and some have not.
func (g *generator) restoreAfterExpiry() {
	g.add("census")
	g.add("backup")
	for _, write := range []string{"sql", "produce"} {
		g.add("%s reading(%d)", write, 1+g.IntN(9))
		g.add("skip for=%s", 3*retention/4)
	}
	g.add("sleep for=2s")
	g.add("census")
	if g.IntN(2) == 0 {
		g.add("crash %s all", g.oneOf("kill", "power"))
		g.add("check")
	}
	g.add("mark")
	g.add("restore mark %s", g.maybe("by-time"))
}
