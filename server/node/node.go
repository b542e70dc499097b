package node

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miracledb/miracledb/connectors/bus"
	"github.com/miracledb/miracledb/connectors/identity"
	"github.com/miracledb/miracledb/connectors/publish"
	"github.com/miracledb/miracledb/features/zk/merkle"
	"github.com/miracledb/miracledb/internal/certs"
	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/spill"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/access"
	"github.com/miracledb/miracledb/log/kafka"
	"github.com/miracledb/miracledb/log/schemas"
	"github.com/miracledb/miracledb/server/runner"
	"github.com/miracledb/miracledb/server/runner/checkpoint"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/duck"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/sql/pgcatalog"
	"github.com/miracledb/miracledb/sql/schemachange"
	"github.com/miracledb/miracledb/sql/temporary"
	"github.com/miracledb/miracledb/sql/write"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/version"
)

// Node is one server.
type Node struct {
	config Config
	budget budget
	slog   *slog.Logger
	dir    *dataDir
	disk   *disk
	// sandbox says that the node is only opened to be read, and does not run its analytical engine.
	sandbox bool

	mode   mode
	traits traits
	modeParts

	Log        Log
	Catalog    *catalog.Catalog
	Tables     *heap.Store
	Views      *heap.Store
	Columnar   *columnar.Store
	Mirrors    *columnar.Store
	Versions   *views.Latest[*version.Version]
	Runner     *runner.Runner
	rebuild    tick.Rebuild // of this start
	compaction *runner.Compaction
	Engine     *duck.Engine
	Schemas    *schemas.Store
	Bus        *bus.Bus
	publisher  *publish.Publisher
	holders    views.Holders
	purger     *purger
	backups    backupState
	archive    archiveState

	present atomic.Pointer[term]
	// formerLeader is the member that this node has last followed, or nil.
	formerLeader atomic.Pointer[log.Member]
	// waitMarked is when markWait last appended an event.
	waitMarked  atomic.Pointer[time.Time]
	temporaries *temporary.Store
	spill       *spill.Space

	gate         *access.Gate
	audited      chan access.Event
	metrics      *metrics
	streams      streamFaults
	started      time.Time
	running      time.Time // since Run was called
	announced    sync.Once
	kafka        atomic.Pointer[kafka.Server]                               // nil while no Kafka server runs
	listeners    struct{ kafka, kafkaTLS, pg, pgLeader, http net.Listener } // kafkaTLS and pgLeader may be nil
	tls          struct{ kafka, pg, http *certs.Files }                     // nil: none
	certificates []certificate
	recovered    chan struct{} // closed when sessions and appends are admitted
	ready        chan struct{}
	failed       chan error
	closers      []func() error

	sessions *identity.Sessions
	provider *identity.Provider
}

// Open opens the data directory and recovers. The node listens, but does not serve requests yet.
func Open(c Config, l *slog.Logger) (*Node, error) { return open(context.Background(), c, l) }

// open is Open with a context that ends the wait of a node that joins a cluster, or whose Kafka cluster is down.
func open(ctx context.Context, c Config, l *slog.Logger) (_ *Node, err error) {
	c = c.withDefaults()
	if err := c.Validate(); err != nil {
		return nil, err
	}
	n := newNode(c, l)
	defer func() {
		if err != nil {
			err = errors.Join(n.afterFailure(n.explainFullDisk(err)), n.Close())
		}
	}()
	if n.dir, err = openDataDir(c.Host.FS, c.Data); err != nil {
		return nil, err
	}
	n.onClose(n.dir.close)
	if err := n.openArchive(); err != nil {
		return nil, err
	}
	if err := n.dir.checkShard(c.Shard); err != nil {
		return nil, err
	}
	if err := n.openTLS(); err != nil {
		return nil, err
	}
	if err := n.listen(); err != nil {
		return nil, err
	}
	if err := n.findStartSpace(); err != nil {
		return nil, err
	}
	if err := n.mode.enter(ctx); err != nil {
		return nil, err
	}
	if err := n.openStores(ctx); err != nil {
		return nil, err
	}
	if err := n.openSQL(); err != nil {
		return nil, err
	}
	return n, nil
}

func newNode(c Config, l *slog.Logger) *Node {
	n := &Node{config: c, slog: l, recovered: make(chan struct{}), ready: make(chan struct{}), failed: make(chan error, 8), audited: make(chan access.Event, auditPending), metrics: newMetrics(), started: time.Now()}
	n.divideMemory()
	n.disk, n.purger = &disk{n: n}, &purger{Node: n}
	n.modeParts = newModeParts(n)
	n.mode = chooseMode(n)
	return n
}

func (n *Node) onClose(f func() error) { n.closers = append(n.closers, f) }

func (n *Node) listen() error {
	var plain, encrypted Address
	if n.traits.servesKafka {
		plain, encrypted = n.config.kafkaListeners()
	} else if n.config.Kafka.Asked {
		n.slog.Warn("ignoring --kafka: this server has no Kafka listener, because its database belongs to a Kafka cluster", "address", n.config.Kafka.HostPort)
	}
	for _, d := range []struct {
		name string
		a    Address
		ln   *net.Listener
	}{{"Kafka", plain, &n.listeners.kafka}, {"Kafka with TLS", encrypted, &n.listeners.kafkaTLS},
		{"PostgreSQL", n.config.PG, &n.listeners.pg}, {"PostgreSQL on the leader", n.config.PGLeader, &n.listeners.pgLeader},
		{"HTTP", n.config.HTTP, &n.listeners.http}} {
		if d.a.HostPort == "" {
			continue
		}
		ln, err := n.config.Host.listen(d.a)
		if err != nil {
			return err
		}
		*d.ln = ln
		n.onClose(func() error {
			if err := ln.Close(); !errors.Is(err, net.ErrClosed) {
				return err
			}
			return nil
		})
		if ln.Addr().String() != d.a.HostPort && !d.a.Asked {
			n.slog.Warn(d.name+" moved: its usual port is taken", "usual", d.a.HostPort, "now", ln.Addr().String())
		}
	}
	return nil
}

// openTLS reads the certificate. PostgreSQL clients may show theirs in place of a password; none has to.
func (n *Node) openTLS() (err error) {
	if o := n.config.ClusterTLS; o.Enabled() {
		files, err := certs.Open(o)
		if err != nil {
			return err
		}
		n.certificates = append(n.certificates, certificate{"cluster-tls-cert", files})
	}
	o := n.config.TLS
	if !o.Enabled() {
		return nil
	}
	o.Report = n.report
	if n.tls.kafka, err = certs.Open(o); err != nil {
		return err
	}
	if n.tls.http, err = certs.Open(certs.Options{Cert: o.Cert, Key: o.Key, Report: o.Report}); err != nil {
		return err
	}
	n.certificates = append(n.certificates, certificate{"tls-cert", n.tls.http})
	if o.ClientCA != "" && o.ClientAuth != certs.ClientNone {
		o.ClientAuth = certs.ClientOffered
	}
	n.tls.pg, err = certs.Open(o)
	return err
}

// openSpill empties the directory of temporary data, and the one in which earlier releases kept large transactions.
func (n *Node) openSpill() (err error) {
	if err := n.dir.fs.RemoveAll(n.dir.dir("transactions")); err != nil {
		return err
	}
	buffer := n.budget.viewRows(heap.Options{Batch: n.config.Spill.Batch}).Batch
	n.spill, err = spill.Open(spill.Options{FS: n.dir.fs, Dir: n.dir.dir("spill"), Memory: n.budget.temporary(), Buffer: buffer, Room: n.disk.Room})
	return err
}

func (n *Node) openStores(ctx context.Context) (err error) {
	if err := n.openSpill(); err != nil {
		return err
	}
	if err := n.findStartSpace(); err != nil { // a clone or a restore may have taken the space
		return err
	}
	n.disk.circuits = checkpoint.FindDamage(n.dir.fs, n.dir.dir("circuits"))
	if err := n.dir.fs.RemoveAll(n.dir.dir(linksFolder)); err != nil {
		return err
	}
	if err := n.mode.openLog(ctx); err != nil {
		return err
	}
	if err := n.dir.raiseFormat(log.LevelOf(n.Log)); err != nil {
		return err
	}
	n.Log.RefuseUntil(n.recovered)
	n.gate = access.NewGate(access.NewStore(termWriter{n.Log, n}), n.config.Trust)
	n.gate.SetLimits(n.config.Limits)
	n.gate.Audit, n.gate.Secure = n.audit, n.config.Secure
	n.metrics.registry.MustRegister(refusals{n.gate})
	if err := n.openRowStores(); err != nil {
		return err
	}
	// Checkpoints flush the mirrors. A mirror that is flushed in between does not outlast a crash.
	if n.Mirrors, err = columnar.Open(n.budget.columns(columnar.Options{FS: n.dir.fs, Dir: n.dir.dir("columnar/views"), OutliveDamage: true, FlushEvery: time.Hour})); err != nil {
		return err
	}
	n.onClose(n.Mirrors.Close)
	n.Versions = &views.Latest[*version.Version]{}
	n.onClose(n.Versions.Close)
	return n.openEngine()
}

// openEngine leaves Engine nil where a child process could not read the node's files.
func (n *Node) openEngine() (err error) {
	if n.dir.fs != vfs.Default {
		return nil
	}
	n.Engine, err = duck.Open(duck.Options{Command: n.config.EngineCommand, MemoryLimit: n.config.EngineMemory, Report: n.engineFailed,
		Lazy: !n.config.WarmEngine, TempDir: n.dir.dir("engine"), Directories: []string{n.dir.dir("columnar")}})
	if err != nil {
		return err
	}
	n.onClose(n.Engine.Close)
	return nil
}

// newCatalog returns a catalog of the system relations alone.
func newCatalog() *catalog.Catalog {
	c := catalog.New(pgcatalog.Relations()...)
	c.Compile(func(r *catalog.Relation) (catalog.Program, error) { return bind.CompileIndexes(r) })
	return c
}

func (n *Node) openSQL() (err error) {
	n.Catalog = newCatalog()
	n.Schemas = schemas.New(schemas.Options{Log: termWriter{n.Log, n}, Clock: clock.System{}, ReadOnly: n.schemasReadOnly,
		Create: func(ctx context.Context, name string, partitions int32, config map[string]string) (log.Topic, error) {
			return n.term().database.CreateTopic(ctx, name, partitions, config)
		}})
	if err := n.mode.attach(); err != nil {
		return err
	}
	n.announceLosses()
	if err := n.openChanges(); err != nil {
		return err
	}
	if n.temporaries, err = temporary.Open(n.dir.fs, n.dir.dir("temporary"), n.spill, n.disk.checkTemporaryRoom, n.fatal); err != nil {
		return err
	}
	n.onClose(n.temporaries.Close)
	n.Versions.Asked = func() { n.Runner.Hurry() }
	n.compaction = runner.NewCompaction(n.Log, n.codec)
	markTime := n.markTime
	if n.traits.failsOver {
		markTime = nil // a leader's runner gets the term's handle
	}
	n.Runner, err = runner.Open(runner.Options{Replicated: n.traits.sharedTicks,
		ChangeMemory: n.config.Spill.Changes, BeforeStep: n.config.BeforeStep, EvictAlways: n.config.Spill.State, Frozen: n.traits.frozen, LargeTick: n.config.Spill.Tick, FS: n.dir.fs, Dir: n.dir.dir("circuits"), Log: n.Log, Catalog: n.Catalog,
		Tables: n.Tables, Views: n.Views, Columnar: n.Columnar, Mirrors: n.Mirrors, Versions: n.Versions, Clock: n.config.Log.Clock, Window: n.config.History, MarkTime: markTime,
		Codec: n.codec, Compile: n.compile, Applied: func(p log.Position) { n.term().sequencer.Applied(p) }, Defined: n.defined,
		Cuts: n.publisher.Cuts(), Holders: &n.holders, Memory: n.budget.views, Spill: n.spill, WithoutViews: n.config.WithoutViews,
		Rejected: n.noteRejected, Broken: n.broken, Delayed: n.delayed, Pace: n.config.Pace, Rebuild: n.rebuild, Shard: n.dir.meta.Shard, Split: n.dir.meta.Split,
		OlderMembers:      func() bool { return log.LevelOf(n.Log) < log.LevelOwnSettings },
		CheckpointRecords: n.config.Spill.Checkpoint, Sizes: n.config.Spill.Circuit, RecoveryPatience: n.recoveryPatience()})
	if err != nil {
		return err
	}
	table := func(id log.TopicID) *catalog.Relation {
		rel, _ := n.Catalog.Current().ByTopic(id)
		return rel
	}
	n.Log.AdmitTxns(func(ctx context.Context, batches []log.PartitionBatch, submit func() (*log.Ticket, error)) (*log.Ticket, error) {
		return n.term().sequencer.AdmitTxn(table)(ctx, batches, submit)
	})
	n.openTerm()
	return nil
}

func (n *Node) markTime(ctx context.Context, freesSpace bool) error {
	t, key := n.term(), "tick"
	if log.Recovering(t.ready) != nil {
		key = catalog.WaitKey
	}
	mark := t.database.MarkTime
	if freesSpace {
		mark = t.database.MarkTimeInReserve
	}
	_, err := mark(ctx, key)
	return err
}

func (n *Node) codec(rel *catalog.Relation) (*ingest.Codec, error) {
	rules, err := write.Rules(rel)
	if err != nil {
		return nil, err
	}
	return ingest.New(rel, rules, n.Schemas)
}

// compile compiles a view against the catalog as it was when the view was made.
func (n *Node) compile(rel *catalog.Relation, snap *catalog.Snapshot, query ivm.Query) (*ivm.Program, error) {
	return schemachange.CompileStored(rel, snap, query)
}

// defined keeps a table's topic under the sequencer's order, and topics that want schemas under the registry's.
func (n *Node) defined(before, after *catalog.Relation) {
	if after == nil {
		n.disk.removeBallast() // The session of a DROP does this only on the node that writes.
		if _, owned := n.Catalog.Current().ByTopic(before.Topic); !owned && !before.Topic.IsZero() {
			n.Log.Admit(before.Topic, nil)
		}
		return
	}
	n.relationDefined(before, after)
	n.setHook(after, after.AsTable().Kind == catalog.Table || after.Options["on_fault"] == "refuse")
}

// orderStream puts a stream's topic under the sequencer's order until the stream's next definition: see txn.Options.OrderStream.
func (n *Node) orderStream(ctx context.Context, stream *catalog.Relation) error {
	n.setHook(stream, true)
	behindEarlier, err := n.term().database.MarkTime(ctx, "tick")
	if err != nil {
		return err
	}
	return behindEarlier.Wait(ctx)
}

// setHook sets the admission hook of a relation's topic. With ordered, produced batches pass the sequencer.
func (n *Node) setHook(rel *catalog.Relation, ordered bool) {
	var hook log.AdmissionHook
	if ordered {
		id := rel.ID
		current := func() *catalog.Relation {
			rel, _ := n.Catalog.Current().ByID(id)
			return rel
		}
		hook = func(ctx context.Context, a log.Append, submit func(log.Append) (*log.Ticket, error)) (*log.Ticket, error) {
			return n.term().sequencer.Admit(current)(ctx, a, submit)
		}
	}
	if t, ok := n.Log.TopicByID(rel.Topic); ok {
		if schemas.Validates(&t) {
			hook = n.Schemas.Admit(t.ID, hook)
		}
		n.Log.Admit(t.ID, hook)
	}
}

func (n *Node) delayed(err error) {
	n.slog.Warn("the views are waiting for system resources, and will retry", "error", err)
}

// Addresses returns the addresses of the listeners.
func (n *Node) Addresses() (kafkaAddr, pgAddr, httpAddr string) {
	if n.listeners.kafka != nil {
		kafkaAddr = n.listeners.kafka.Addr().String()
	}
	return kafkaAddr, n.listeners.pg.Addr().String(), n.listeners.http.Addr().String()
}

// KafkaTLSAddress returns the address of the Kafka TLS listener, or "" if there is none.
func (n *Node) KafkaTLSAddress() string {
	if n.listeners.kafkaTLS == nil {
		return ""
	}
	return n.listeners.kafkaTLS.Addr().String()
}

// Ready is closed once recovery is over and every listener answers. A follower must also have caught up with a leader.
func (n *Node) Ready() <-chan struct{} { return n.ready }

// group runs functions until the first of them fails or its context ends.
type group struct {
	wg     sync.WaitGroup
	ctx    context.Context
	cancel context.CancelFunc
	fail   func(error)
}

func newGroup(ctx context.Context, fail func(error)) *group {
	g := &group{fail: fail}
	g.ctx, g.cancel = context.WithCancel(ctx)
	return g
}

func (g *group) run(name string, f func(context.Context) error) {
	g.wg.Add(1)
	go func() {
		defer g.wg.Done()
		if err := f(g.ctx); err != nil && !errors.Is(err, context.Canceled) {
			g.fail(errs.New(errs.KindOf(err), "%s: %w", name, err))
		} else if g.ctx.Err() == nil {
			g.fail(errs.New(errs.Internal, "%s ended unexpectedly", name))
		}
	}()
}

func (g *group) stop() {
	g.cancel()
	g.wg.Wait()
}

// Run serves until ctx ends or a part fails, and gives the fault.
func (n *Node) Run(ctx context.Context) error {
	n.running = time.Now()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	base := context.WithoutCancel(ctx)
	ground, stores, records := newGroup(base, cancel0(cancel)), newGroup(base, cancel0(cancel)), newGroup(base, cancel0(cancel))
	ground.run("memory", returnMemory)
	stores.run("block cache", n.lendMemory)
	ground.run("log", n.Log.Run)
	ground.run("disk", n.disk.watch)
	ground.run("identity provider", n.provider.Run)
	ground.run("stop", func(running context.Context) error { n.disk.boundStop(ctx, running); return nil })
	if n.Engine != nil {
		stores.run("analytical engine", n.Engine.Run)
	}
	stores.run("column store", n.Columnar.Run)
	stores.run("mirrors of views", n.Mirrors.Run)
	stores.run("views", n.Runner.Run)
	if n.traits.sharedTicks && !n.traits.frozen {
		stores.run("features", func(ctx context.Context) error { expr.RunMembers(ctx, n.Log, n.dir.dir(featuresFolder)); return nil })
	} else {
		stores.run("Merkle trees", func(ctx context.Context) error { n.trees().Follow(ctx); return nil })
	}
	stores.run("stores", n.awaitFatal)
	if n.traits.failsOver {
		stores.run("age", n.replica.watch)
		n.metrics.observeRole(n)
	}
	n.mode.run(ground, stores)
	records.run("audit", n.writeAudit)
	records.run("erasures", n.purger.run)
	n.metrics.observe(n)
	context.AfterFunc(ctx, n.Runner.BeginStop)
	n.serveTerms(ctx, cancel0(cancel))
	records.stop()
	n.finishArchive(ctx)
	stores.stop()
	err := n.Runner.Close()
	ground.stop()
	if failed := n.mode.finish(); failed != nil {
		return errors.Join(failed, err)
	}
	if cause := context.Cause(ctx); cause != nil && !errors.Is(cause, context.Canceled) {
		err = errors.Join(cause, err)
	}
	return err
}

// awaitFatal returns the first fault of a store.
func (n *Node) awaitFatal(ctx context.Context) error {
	select {
	case err := <-n.failed:
		return err
	case <-ctx.Done():
		return nil
	}
}

func cancel0(cancel context.CancelCauseFunc) func(error) { return func(err error) { cancel(err) } }

// announce closes Ready and logs where clients connect. Only its first call does anything.
func (n *Node) announce() {
	n.announced.Do(func() {
		close(n.ready)
		k, p, h := n.Addresses()
		k = cmp.Or(n.config.brokerList(), k)
		scheme := "http://"
		if n.config.Secure {
			scheme, k, h = "https://", cmp.Or(k, n.KafkaTLSAddress()), n.advertised(h)
		}
		told := []any{"kafka", k, "postgresql", p, "http", scheme + h, "data", n.dir.path, "after", time.Since(n.running).Round(time.Millisecond).String()}
		if a := n.KafkaTLSAddress(); a != "" {
			told = append(told, "kafka-tls", a)
		}
		n.slog.Info("ready", told...)
		n.tellWhoComesIn()
	})
}

func (n *Node) report(err error) { n.slog.Error("a connection failed", "error", err) }

// Close lets go of everything, newest first. Run has returned.
func (n *Node) Close() error { return n.closeFrom(0) }

// closeFrom closes what was opened after there were so many closers, the last first.
func (n *Node) closeFrom(first int) (err error) {
	for i := len(n.closers) - 1; i >= first; i-- {
		err = errors.Join(err, n.closers[i]())
	}
	n.closers = n.closers[:first]
	return err
}

// trees are the Merkle trees of the log. There are none until a client asks for a root.
func (n *Node) trees() *merkle.Store {
	return &merkle.Store{Log: n.Log, Dir: filepath.Dir(n.dir.dir(signingKey)), Shared: n.Runner.Replicated(), External: n.dir.meta.Log != ""}
}
