package publish

import (
	"context"
	"errors"
	"log/slog"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miracledb/miracledb/connectors/bus"
	"github.com/miracledb/miracledb/connectors/iceberg"
	"github.com/miracledb/miracledb/connectors/webhook"
	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/schemas"
	"github.com/miracledb/miracledb/sql/dist"
	"github.com/miracledb/miracledb/sql/schemachange"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
)

const (
	// lookEvery is the least time between two comparisons of the definitions. Not every write to the catalog's topic is a definition: sequences
	// write there too.
	lookEvery = 50 * time.Millisecond
	// firstPause and longestPause bound the wait before a failed writer or sender starts again.
	firstPause, longestPause = 100 * time.Millisecond, 10 * time.Second
)

// Options are the parts that a Publisher works with.
type Options struct {
	Log     log.Log
	Catalog *catalog.Catalog
	Views   *heap.Store
	Bus     *bus.Bus
	Schemas *schemas.Store
	Hosts   webhook.Hosts
	// Iceberg is the catalog of exports, and ExportDir a directory for their local files.
	Iceberg   iceberg.Config
	ExportDir string
	// Paused says that Lead is never called, so nothing waits for a publication.
	Paused bool
	// Shards is nil outside a sharded cluster.
	Shards *dist.Cluster
	// Allowed returns an error unless a role may send the changes of a relation to a topic. An empty topic stands for Iceberg, and checks only
	// the relation.
	Allowed func(role uint32, rel *catalog.Relation, topic string) error
	// Route fails unless a published relation may be written to a topic that one of its rows names, and creates the topic if it is missing.
	Route  func(ctx context.Context, records *schemachange.Records, topic string) error
	Logger *slog.Logger
}

// Term is what a Publisher writes through while its node leads.
type Term struct {
	Log     log.Log
	Schemas *schemas.Store
	// Confirm is called before each effect outside the log, such as a webhook's request. It fails if another node has taken the lead.
	Confirm func(context.Context) error
}

// Publisher runs all publications.
type Publisher struct {
	o      Options
	ledger ledger
	// term is nil unless the node leads.
	term atomic.Pointer[Term]
	// starting is set during BeforeLead.
	starting atomic.Pointer[Term]
	// hooks is held while the progress of a webhook is changed, which its sender and SettleDeadLetters both do.
	hooks sync.Mutex
	// registering is held from reading a subject's history to registering its next version, so that two writers give no number twice.
	registering sync.Mutex
	mu          struct {
		sync.Mutex
		jobs map[delta.RelationID]*job // by publication; Lead replaces the map and never changes it
	}
}

// job runs one definition of a publication.
type job struct {
	*Publisher
	term        Term
	publication *catalog.Publication
	members     []*catalog.Member
	cancel      context.CancelFunc
	running     sync.WaitGroup
	// hurry makes an export commit now.
	hurry chan struct{}

	// written is the Position up to which all changes are in the topics, and sent is the offset that the webhook has reached. Unlike the
	// stored progress, both also advance while there is nothing to store.
	written atomic.Pointer[log.Position]
	sent    atomic.Int64
	// writeFault and sendFault are the current errors of the writer and the sender, or nil.
	writeFault, sendFault atomic.Pointer[error]
}

// Open reads how far the publications have come. It starts nothing.
func Open(o Options) (*Publisher, error) {
	p := newPublisher(o)
	o.Shards.Serve(p.uploads())
	return p, p.ledger.load(context.Background())
}

func newPublisher(o Options) *Publisher {
	p := &Publisher{o: o}
	p.ledger.log, p.ledger.mu.entries = o.Log, map[delta.RelationID]progress{}
	return p
}

// Cuts returns, for each published relation (member), the Positions from which publications resume. Views that are recomputed from the log
// must end a tick at each.
func (p *Publisher) Cuts() map[delta.RelationID][]log.Position {
	cuts := map[delta.RelationID][]log.Position{}
	for id, e := range p.ledger.all() {
		cuts[id] = []log.Position{e.Place.After, e.Place.Within}
	}
	return cuts
}

// Run is Lead for a node that always leads.
func (p *Publisher) Run(ctx context.Context) error {
	return p.Lead(ctx, Term{Log: p.o.Log, Schemas: p.o.Schemas, Confirm: context.Context.Err})
}

// Lead runs the publications of the catalog until ctx ends, from the progress that the log has stored. Recovery must be over.
func (p *Publisher) Lead(ctx context.Context, term Term) error {
	p.follow()
	p.term.Store(&term)
	defer func() {
		for _, j := range p.jobs() {
			j.stop()
		}
		p.setJobs(nil)
		p.term.Store(nil)
	}()
	defined := make(chan struct{}, 1)
	defer p.o.Log.Notify([]log.Partition{{Topic: log.CatalogTopicID}}, defined)()
	versions, err := p.o.Bus.Subscribe(ctx)
	if err != nil {
		return err
	}
	defer versions.Close()
	for seen := (*catalog.Snapshot)(nil); err == nil; err = versions.Advance(ctx, false) {
		if snap := versions.Catalog(); snap != seen {
			seen = snap
			p.reconcile(ctx, term, snap)
			if err := errors.Join(p.sweep(ctx, term, snap), p.sweepExports(snap)); err != nil && ctx.Err() == nil {
				p.o.Logger.Warn("cleanup after dropped publications failed and will be retried", "error", err)
			}
		}
		versions.Close()
		clock.Sleep(ctx, lookEvery)
		select {
		case <-defined:
		case <-ctx.Done():
		}
	}
	return err
}

func (p *Publisher) leading() (Term, error) {
	if term := p.term.Load(); term != nil {
		return *term, nil
	}
	return Term{}, errs.New(errs.Unavailable, "publications are not running on this server")
}

func (p *Publisher) jobs() map[delta.RelationID]*job {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.jobs
}

// reconcile stops the jobs whose definition has changed and starts those that are missing.
func (p *Publisher) reconcile(ctx context.Context, term Term, snap *catalog.Snapshot) {
	jobs := map[delta.RelationID]*job{}
	for id, j := range p.jobs() {
		if j.definedBy(snap) {
			jobs[id] = j
		} else {
			j.stop()
		}
	}
	for _, pub := range snap.Publications() {
		if jobs[pub.ID] != nil || !pub.Active() || !pub.Is("enabled") {
			continue
		}
		ctx, cancel := context.WithCancel(ctx)
		j := &job{Publisher: p, term: term, publication: pub, members: snap.MembersOf(pub), cancel: cancel, hurry: make(chan struct{}, 1)}
		work := j.write
		if pub.Exports() {
			work = j.export
		}
		j.running.Go(func() { j.repeat(ctx, work, &j.writeFault) })
		if pub.Endpoint != "" {
			j.running.Go(func() { j.repeat(ctx, j.send, &j.sendFault) })
		}
		jobs[pub.ID] = j
	}
	p.setJobs(jobs)
}

func (p *Publisher) setJobs(jobs map[delta.RelationID]*job) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.jobs = jobs
}

// sweep removes the progress and the properties of what was dropped.
func (p *Publisher) sweep(ctx context.Context, term Term, snap *catalog.Snapshot) (err error) {
	gone := map[delta.RelationID]*progress{}
	for id := range p.ledger.all() {
		if snap.PublicationByID(id) == nil && snap.MemberByID(id) == nil {
			gone[id] = nil
		}
	}
	if len(gone) > 0 {
		err = p.ledger.commit(ctx, term.Log, newOutput(), gone)
	}
	stale := map[string][]byte{}
	for name := range p.o.Log.Properties().Values {
		hasItsLoss := func(pub *catalog.Publication) bool { return lostQueueProperty(pub) == name }
		if snap.StaleEndpoint(name) || strings.HasPrefix(name, lostQueuePrefix) && !slices.ContainsFunc(snap.Publications(), hasItsLoss) {
			stale[name] = nil
		}
	}
	if len(stale) == 0 {
		return err
	}
	return errors.Join(err, term.Log.ChangeProperties(ctx, func(*log.Properties) (map[string][]byte, error) { return stale, nil }))
}

func (j *job) definedBy(snap *catalog.Snapshot) bool {
	return snap.PublicationByID(j.publication.ID) == j.publication && slices.Equal(snap.MembersOf(j.publication), j.members)
}

func (j *job) stop() {
	j.cancel()
	j.running.Wait()
}

// repeat starts work again from the stored progress whenever it fails.
func (j *job) repeat(ctx context.Context, work func(context.Context) error, fault *atomic.Pointer[error]) {
	backoff := clock.Backoff{First: firstPause, Longest: longestPause}
	for ctx.Err() == nil {
		err := j.ledger.load(ctx)
		if err == nil {
			err = guarded(ctx, work)
		}
		if err == nil || ctx.Err() != nil {
			return
		}
		j.report(fault, err)
		backoff.Sleep(ctx)
	}
}

// guarded returns a panic of work as its error. A crash would not help: the same change would cause the panic again after a restart, and keep
// the whole server down.
func guarded(ctx context.Context, work func(context.Context) error) (err error) {
	defer func() {
		if fault := recover(); fault != nil {
			err = errs.New(errs.Internal, "publishing: %v", fault).WithDetail("%s", debug.Stack())
		}
	}()
	return work(ctx)
}

// report stores the latest error, or nil, in fault for the status. It logs only the first of a series of failures.
func (j *job) report(fault *atomic.Pointer[error], err error) {
	if err == nil {
		fault.Store(nil)
	} else if fault.Swap(&err) == nil {
		j.o.Logger.Warn("a publication failed and will retry", "publication", j.publication.Name, "error", err)
	}
}
