package share

import "time"

// Batch is a record batch that was found in the partition.
type Batch struct {
	First, Last int64
	// Skip is set when its records must not be delivered: it is a transaction's marker, or was aborted.
	Skip bool
}

// Want is what a member asks for.
type Want struct {
	Member string
	// Records is how many records the member wants. Unless Exact is set, it gets whole batches, and so possibly more.
	Records int
	Exact   bool
}

// Delivery is a run of records that a member gets, with how often they have been delivered by now.
type Delivery struct {
	First, Last int64
	Count       int
}

// atOnce bounds the records of one Acquire, however large a batch is, because their acknowledgement may need a span for each.
const atOnce = 32 << 10

// Acquire locks available records for a member, and returns them. found are the batches that the driver has read, starting at the offset
// from. The log has no records in the gaps between those batches, so the offsets there are archived.
func (p *Partition) Acquire(now time.Time, from int64, found []Batch, want Want, l Limits) []Delivery {
	for i := range p.spans {
		if s := &p.spans[i]; s.status == Available && s.deliveries >= l.Deliveries {
			s.become(Archived) // The limit on deliveries is lower than when these records were released.
		}
	}
	g := grant{Limits: l, Want: want, until: now.Add(l.Lock)}
	for _, b := range found {
		p.pass(from, b.First-1)
		from = max(from, b.First)
		if b.Skip {
			p.pass(from, b.Last)
		} else if !p.take(&g, from, b) {
			break
		}
		from = max(from, b.Last+1)
	}
	p.settle()
	return g.out
}

// pass archives the available records from first to last without delivering them.
func (p *Partition) pass(first, last int64) {
	if first = max(first, p.start); first > last {
		return
	}
	p.reach(last)
	spans := p.within(first, last)
	for i := range spans {
		if spans[i].status == Available {
			spans[i].become(Archived)
		}
	}
}

// reach extends the spans up to an offset, with records that are Available.
func (p *Partition) reach(last int64) {
	if end := p.end(); last >= end {
		p.spans = append(p.spans, span{first: end, last: last})
	}
}

// grant collects the deliveries of one Acquire.
type grant struct {
	Limits
	Want
	until time.Time
	given int64
	out   []Delivery
}

// take gives out what is available of a batch from first on, and reports whether the member may get more.
func (p *Partition) take(g *grant, first int64, b Batch) bool {
	if first = max(first, p.start); first > b.Last {
		return true
	}
	if first >= p.end() && p.unfinished() >= int64(g.Locks) {
		return false
	}
	p.reach(b.Last)
	room := atOnce - g.given
	if g.Exact {
		room = min(room, int64(g.Records)-g.given)
	}
	for first <= b.Last && room > 0 {
		i := p.cut(first)
		s := p.spans[i]
		last := min(s.last, b.Last)
		if s.status == Available {
			n, alone := g.company(s.deliveries, b.Last-b.First+1)
			if alone && g.given > 0 {
				return false
			}
			last = min(last, first+min(n, room)-1)
			p.give(g, first, last)
			room -= last - first + 1
			if alone {
				return false
			}
		}
		first = last + 1
	}
	return room > 0 && g.given < int64(g.Records)
}

// company returns how many records of a batch may be delivered together, given their number of earlier deliveries. alone is set if the
// response may have no other records. A record that crashes its consumer would use up the deliveries of its neighbours. So once half of the
// allowed deliveries are used, each further one halves n, and the last delivery is of a single record.
func (l *Limits) company(deliveries int, batch int64) (n int64, alone bool) {
	half := max(2, (l.Deliveries+1)/2)
	switch {
	case deliveries < half:
		return batch, false
	case deliveries == l.Deliveries-1:
		return 1, true
	}
	return max(1, batch>>(deliveries-half+1)), true
}

// give locks available records of one span for the member.
func (p *Partition) give(g *grant, first, last int64) {
	s := &p.within(first, last)[0]
	s.status, s.member, s.until = Acquired, g.Member, g.until
	s.deliveries++
	g.given += s.size()
	if n := len(g.out); n > 0 && g.out[n-1].Last == first-1 && g.out[n-1].Count == s.deliveries {
		g.out[n-1].Last = last
		return
	}
	g.out = append(g.out, Delivery{first, last, s.deliveries})
}
