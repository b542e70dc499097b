package publish

import (
	"context"

	"github.com/miracledb/miracledb/views/catalog"
)

// BeforeLead calls start, which runs SQL statements before the node serves clients. No publication runs yet, and none ever does if
// Options.Paused is set, so during the call Drain writes a publication's backlog itself. Drain then writes only to the log: it calls no
// webhook and exports nothing.
func (p *Publisher) BeforeLead(term Term, start func() error) error {
	p.starting.Store(&term)
	defer p.starting.Store(nil)
	return start()
}

// writeBacklog writes all that is committed to the topics of a publication, and reports whether it has.
func (p *Publisher) writeBacklog(ctx context.Context, term Term, pub *catalog.Publication) bool {
	if pub == nil || !pub.Is("enabled") || pub.Exports() {
		return false
	}
	j := &job{Publisher: p, term: term, publication: pub, members: p.o.Catalog.Current().MembersOf(pub)}
	err := guarded(ctx, func(ctx context.Context) error {
		if err := p.ledger.load(ctx); err != nil {
			return err
		}
		w, err := j.newWriter(ctx)
		if err != nil {
			return err
		}
		defer w.close()
		return w.catchUp(ctx)
	})
	if err != nil {
		p.o.Logger.Warn("a publication could not send its backlog during the start", "publication", pub.Name, "error", err)
	}
	return err == nil
}
