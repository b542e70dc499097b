package simulation

// A view that is created over the stream readings counts only the rows that have not expired yet. No model knows which those are, but a
// restored copy must agree with the original.

const censusQuery = "SELECT * FROM passing.census"

// takeCensus creates that view, once.
func (r *run) takeCensus(Operation) error {
	if r.hasCensus {
		return nil
	}
	if err := r.settle(); err != nil {
		return err
	}
	err := r.exec("CREATE SCHEMA passing; CREATE MATERIALIZED VIEW passing.census AS SELECT count(*) AS n, sum(id) AS ids FROM readings")
	r.hasCensus = err == nil
	return err
}

// readCensus returns the rows of the view on a server, or nil if it has not been created or cannot be read now.
func (r *run) readCensus(at *server) ([]row, error) {
	if !r.hasCensus {
		return nil, nil
	}
	rows, err := r.client.rows(at, censusQuery)
	r.trace.printf("the census on %s: %v", at.Address, rows)
	return rows, r.judge(censusQuery, err)
}

// checkCensus compares the view of a copy with the rows that the original had at the copy's Position, if those are known.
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
	g.add("backup")
	for _, write := range []string{"sql", "produce"} {
		g.add("%s reading(%d)", write, 1+g.IntN(9))
		g.add("skip for=%s", 3*retention/4)
	}
	g.add("sleep for=2s")
	g.add("census")
	g.add("mark")
	g.add("restore mark %s", g.maybe("by-time"))
}
