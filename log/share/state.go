package share

import "github.com/miracledb/miracledb/internal/errs"

// State is the part of a Partition that must be durable.
type State struct {
	Start int64
	// Runs are contiguous from Start on. Acquired records are stored as Available, because no member holds them after a restart.
	Runs []Run
}

// Run is a run of records of one state, with how often they were delivered.
type Run struct {
	First, Last int64
	Status      Status
	Deliveries  int
}

// State returns the state as it is now.
func (p *Partition) State() State {
	out := State{Start: p.start}
	for i := range p.spans {
		s := &p.spans[i]
		r := Run{First: s.first, Last: s.last, Status: s.status, Deliveries: s.deliveries}
		if s.status == Acquired {
			r.Status = Available
		}
		if n := len(out.Runs); n > 0 && out.Runs[n-1].Status == r.Status && out.Runs[n-1].Deliveries == r.Deliveries {
			out.Runs[n-1].Last = r.Last
			continue
		}
		out.Runs = append(out.Runs, r)
	}
	return out
}

// Load makes a Partition of what was its State. Errors: Corrupt.
func Load(s State) (*Partition, error) {
	p := New(s.Start)
	for _, r := range s.Runs {
		isStoredStatus := r.Status == Available || r.Status.done()
		if r.First != p.end() || r.Last < r.First || !isStoredStatus || r.Deliveries < 0 {
			return nil, errs.New(errs.Corrupt, "share: run %+v of a place that has begun at %d", r, s.Start)
		}
		p.spans = append(p.spans, span{first: r.First, last: r.Last, status: r.Status, deliveries: r.Deliveries})
	}
	p.settle()
	return p, nil
}
