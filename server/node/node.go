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
	"github.com/miracledb/miracledb/connectors/walsender"
	"github.com/miracledb/miracledb/features/zk/merkle"
	"github.com/miracledb/miracledb/internal/certs"
	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/spill"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/access"
	"github.com/miracledb/miracledb/log/kafka"
	"github.com/miracledb/miracledb/log/schemas"
	"github.com/miracledb/miracledb/server/node/datadir"
	"github.com/miracledb/miracledb/server/node/losses"
	"github.com/miracledb/miracledb/server/node/memory"
	"github.com/miracledb/miracledb/server/node/mode"
	"github.com/miracledb/miracledb/server/node/purge"
	"github.com/miracledb/miracledb/server/node/tasks"
	"github.com/miracledb/miracledb/server/runner"
	"github.com/miracledb/miracledb/server/runner/checkpoint"
	"github.com/miracledb/miracledb/server/runner/exchange"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/sql/dist"
	"github.com/miracledb/miracledb/sql/duck"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/temporary"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/columnar"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/version"
)

// This file has the Node and its lifecycle: Open opens the components in the order of their dependencies, Run runs them, and Close closes
// them in reverse. A node keeps its log in one of several modes (mode.go), and runs as a sequence of terms, in each of which it either
// leads or follows (roles.go).

// Node is one server.
type Node struct {
	config Config
	budget memory.Budget
	slog   *slog.Logger
	dir    *datadir.Dir
	disk   *disk
	// sandbox says that the node is only opened to be read, and does not run its analytical engine.
	sandbox bool

	// mode is the way in which the node keeps its log. traits are facts about the mode, which all other code tests instead of the flags:
	// for example that the node may be a follower (FailsOver), or that its log is in a Kafka cluster (ExternalLog). parts are the
	// components and callbacks that the mode supplies.
	mode   mode.Mode
	traits mode.Traits
	parts  mode.Parts
	// roles reports who leads.
	roles log.Replicated
	// shards is nil unless queries run across shards.
	shards *dist.Cluster

	Log Log
	// Stores has the components that the mode uses too, such as the catalog, the heap of tables, the versions and the runner.
	mode.Stores
	Views    *heap.Store
	Columnar *columnar.Store
	// Mirrors is a second column store. A mirror is a copy by column of a view in the heap, which the analytical engine reads.
	Mirrors    *columnar.Store
	rebuild    tick.Rebuild // how this start rebuilds missing stores
	compaction *runner.Compaction
	Engine     *duck.Engine
	Bus        *bus.Bus
	slots      *walsender.Slots
	holders    views.Holders
	cascaded   cascadedTables
	purger     *purge.Purger
	backups    backupState
	archive    archiveState

	// currentTerm has everything that writes or serves clients in the node's current role: see roles.go.
	currentTerm atomic.Pointer[term]
	// formerLeader is the member that this node has last followed, or nil.
	formerLeader atomic.Pointer[log.Member]
	// waitMarked is when markWait last appended an event.
	waitMarked  atomic.Pointer[time.Time]
	temporaries *temporary.Store
	spill       *spill.Space

	gate       *access.Gate
	auditQueue chan pendingAudit
	// isAuditStalled is set from when an event has waited in vain until one is stored.
	isAuditStalled atomic.Bool
	metrics        *metrics
	streams        losses.Streams
	exchange       exchangeFault
	started        time.Time
	runningSince   time.Time // when Run was called
	announced      sync.Once
	kafka          atomic.Pointer[kafka.Server]                               // nil while no Kafka server runs
	listeners      struct{ kafka, kafkaTLS, pg, pgLeader, http net.Listener } // kafkaTLS and pgLeader may be nil
	tls            struct{ kafka, pg, http *certs.Files }                     // nil without TLS
	certificates   []certificate
	recovered      chan struct{} // closed when sessions and appends are admitted
	ready          chan struct{} // see Ready
	failed         chan error    // receives the fatal errors of the stores
	closers        []func() error

	sessions *identity.Sessions
	provider *identity.Provider
	rejected rejectedSearches
}

// Open opens the data directory and recovers. The node listens, but does not serve requests yet.
func Open(c Config, l *slog.Logger) (*Node, error) { return open(context.Background(), c, l) }

// open is Open with a context that ends the wait of a node that joins a cluster, or whose Kafka cluster is down.
func open(ctx context.Context, c Config, l *slog.Logger) (_ *Node, err error) {
	c = c.withDefaults()
	if err := c.Validate(); err != nil {
		return nil, err
	}
	n := newNode(c, l, datadir.At(c.Host.FS, c.Data))
	defer func() {
		if err != nil {
			err = errors.Join(n.mode.AfterFailure(n.explainFullDisk(err)), n.Close())
		}
	}()
	if err := n.dir.Open(); err != nil {
		return nil, err
	}
	n.onClose(n.dir.Close)
	if err := n.openArchive(); err != nil {
		return nil, err
	}
	if err := n.dir.CheckShard(c.Shard); err != nil {
		return nil, err
	}
	if err := n.openTLS(); err != nil {
		return nil, err
	}
	if err := n.checkProtection(); err != nil {
		return nil, err
	}
	if err := n.listen(); err != nil {
		return nil, err
	}
	if err := n.ensureStartSpace(); err != nil {
		return nil, err
	}
	if err := n.mode.Enter(ctx); err != nil {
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

// newNode returns a node that has opened nothing. It neither opens nor closes dir.
func newNode(c Config, l *slog.Logger, dir *datadir.Dir) *Node {
	n := &Node{
		config:     c,
		slog:       l,
		dir:        dir,
		recovered:  make(chan struct{}),
		ready:      make(chan struct{}),
		cascaded:   cascadedTables{added: make(chan struct{}, 1)},
		failed:     make(chan error, 8),
		auditQueue: make(chan pendingAudit, maxPendingAudits),
		metrics:    newMetrics(),
		started:    time.Now(),
	}
	n.divideMemory()
	n.disk, n.parts = &disk{n: n}, mode.NewParts(nil, dir)
	n.useMode(n.chooseMode())
	return n
}

func (n *Node) onClose(f func() error) { n.closers = append(n.closers, f) }

// listen opens the sockets for clients. Nothing accepts on them yet.
func (n *Node) listen() error {
	var plain, encrypted Address
	if n.traits.ServesKafka {
		plain, encrypted = n.config.kafkaListeners()
	} else if n.config.Kafka.Asked { // Without --brokers, only the data directory shows this.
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

// openSpill opens an empty directory for temporary data, and removes the directory in which earlier releases kept large transactions.
func (n *Node) openSpill() (err error) {
	if err := n.dir.FS.RemoveAll(n.dir.Join("transactions")); err != nil {
		return err
	}
	buffer := n.budget.ViewRows(heap.Options{Batch: n.config.Spill.Batch}).Batch
	n.spill, err = spill.Open(spill.Options{FS: n.dir.FS, Dir: n.dir.Join("spill"), Memory: n.budget.Temporary(), Buffer: buffer, Room: n.disk.Room})
	return err
}

// openStores opens the log, the stores that are computed from it, and the analytical engine.
func (n *Node) openStores(ctx context.Context) (err error) {
	if err := n.openSpill(); err != nil {
		return err
	}
	if err := n.ensureStartSpace(); err != nil { // a clone or a restore may have taken the space
		return err
	}
	n.disk.noteCheckpointDamage(checkpoint.FindDamagedManifest(n.dir.FS, n.dir.Join("circuits")))
	if err := n.dir.FS.RemoveAll(n.dir.Join(datadir.LinksFolder)); err != nil {
		return err
	}
	if err := n.openLog(ctx); err != nil {
		return err
	}
	if err := n.dir.RaiseFormat(log.LevelOf(n.Log)); err != nil {
		return err
	}
	n.Log.RefuseUntil(n.recovered)
	n.gate = access.NewGate(access.NewStore(termWriter{n.Log, n}), n.config.Trust)
	n.gate.SetLimits(n.config.Limits)
	n.gate.Audit, n.gate.Secure = n.audit, n.config.Secure
	if n.traits.FailsOver {
		n.gate.AwaitRoles = func(ctx context.Context) { n.parts.Replica.AwaitRoles(ctx) }
	}
	n.metrics.registry.MustRegister(refusalCollector{n.gate})
	if err := n.openRowStores(); err != nil {
		return err
	}
	// Checkpoints flush the mirrors. A mirror that is flushed between checkpoints does not survive a crash, so the timed flush is rare.
	mirrors := columnar.Options{FS: n.dir.FS, Dir: n.dir.Join("columnar/views"), TolerateDamage: true, FlushEvery: time.Hour}
	if n.Mirrors, err = columnar.Open(n.budget.Columns(mirrors)); err != nil {
		return err
	}
	n.onClose(n.Mirrors.Close)
	n.Versions = &views.Latest[*version.Version]{}
	n.onClose(n.Versions.Close)
	return n.openEngine()
}

// openEngine leaves Engine nil where a child process could not read the node's files.
func (n *Node) openEngine() (err error) {
	if n.dir.FS != vfs.Default {
		return nil
	}
	n.Engine, err = duck.Open(duck.Options{Command: n.config.EngineCommand, MemoryLimit: n.config.EngineMemory, Report: n.logEngineFailure,
		Lazy: !n.config.WarmEngine, TempDir: n.dir.Join("engine"), Directories: []string{n.dir.Join("columnar")}})
	if err != nil {
		return err
	}
	n.onClose(n.Engine.Close)
	return nil
}

// openSQL opens everything above the stores: the catalog, the schema registry, the change feed, the runner and the first term.
func (n *Node) openSQL() (err error) {
	n.Catalog = mode.NewCatalog()
	n.Schemas = schemas.New(schemas.Options{Log: termWriter{n.Log, n}, Clock: clock.System{}, ReadOnly: n.parts.SchemasReadOnly,
		Create: func(ctx context.Context, name string, partitions int32, config map[string]string) (log.Topic, error) {
			return n.term().Database.CreateTopic(ctx, name, partitions, config)
		}})
	if n.shards, err = n.mode.Attach(); err != nil {
		return err
	}
	n.shards.ServeStream(exchange.StoredRows(n.shards.Shard()))
	n.announceLosses()
	if err := n.openChanges(); err != nil {
		return err
	}
	if n.temporaries, err = temporary.Open(n.dir.FS, n.dir.Join("temporary"), n.spill, n.disk.checkTemporaryRoom, n.fatal); err != nil {
		return err
	}
	n.onClose(n.temporaries.Close)
	n.Versions.Asked = func() { n.Runner.NoteReader() }
	n.compaction = runner.NewCompaction(n.Log, n.codec)
	if n.Runner, err = runner.Open(n.runnerOptions()); err != nil {
		return err
	}
	n.setTxnHook()
	n.purger = purge.New(purge.Options{
		Dir:       n.dir,
		Log:       n.Log,
		Catalog:   n.Catalog,
		Tables:    n.Tables,
		Views:     n.Views,
		Columnar:  n.Columnar,
		Mirrors:   n.Mirrors,
		Runner:    n.Runner,
		Publisher: n.Publisher,
		Codec:     n.codec,
		MarkTime:  n.markTime,
		Holds:     n.parts.Files.Holds,
		Solitary:  n.traits.Solitary,
		Members:   n.parts.AskPurges,
	})
	n.openTerm()
	return nil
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

// Run serves until ctx ends or a component fails, and returns that failure.
//
// The goroutines run in groups, which stop from the top down: first the listeners, clients and background writers of the node's current
// role, then the writers of audit records and erasures (records), then the stores and views (stores), and last the log (logTasks).
func (n *Node) Run(ctx context.Context) error {
	n.runningSince = time.Now()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	base := context.WithoutCancel(ctx)
	logTasks, stores, records := tasks.NewGroup(base, cancel), tasks.NewGroup(base, cancel), tasks.NewGroup(base, cancel)
	logTasks.Run("memory", memory.Release)
	stores.Run("block cache", func(ctx context.Context) error { return n.budget.Lend(ctx, n.Tables) })
	logTasks.Run("log", n.Log.Run)
	logTasks.Run("disk", n.disk.watch)
	logTasks.Run("identity provider", n.provider.Run)
	logTasks.Run("stop", func(running context.Context) error { n.disk.boundStop(ctx, running); return nil })
	if n.Engine != nil {
		stores.Run("analytical engine", n.Engine.Run)
	}
	stores.Run("column store", n.Columnar.Run)
	stores.Run("mirrors of views", n.Mirrors.Run)
	stores.Run("views", n.Runner.Run)
	if isMemberOfLiveCluster := n.traits.SharedTicks && !n.traits.Frozen; isMemberOfLiveCluster {
		stores.Run("features", func(ctx context.Context) error {
			expr.RunMembers(ctx, n.Log, n.dir.Join(datadir.FeaturesFolder))
			return nil
		})
	} else {
		stores.Run("Merkle trees", func(ctx context.Context) error { n.merkleTrees().Follow(ctx); return nil })
	}
	stores.Run("stores", n.awaitFatal)
	if n.traits.FailsOver {
		stores.Run("age", n.watchAge)
		n.metrics.observeRole(n)
	}
	n.mode.Run(logTasks, stores)
	records.Run("audit", n.writeAudit)
	records.Run("erasures", n.purger.Run)
	n.metrics.observe(n)
	context.AfterFunc(ctx, n.Runner.BeginStop)
	n.serveTerms(ctx, cancel)
	records.Stop()
	n.finishArchive(ctx)
	stores.Stop()
	err := n.Runner.Close()
	logTasks.Stop()
	if failed := n.mode.Finish(); failed != nil {
		return errors.Join(failed, err)
	}
	if cause := context.Cause(ctx); cause != nil && !errors.Is(cause, context.Canceled) {
		err = errors.Join(cause, err)
	}
	return err
}

// awaitFatal waits for the first fatal error of a store, and returns it.
func (n *Node) awaitFatal(ctx context.Context) error {
	select {
	case err := <-n.failed:
		return err
	case <-ctx.Done():
		return nil
	}
}

// announceReady closes Ready and logs where clients connect. Only its first call does anything.
func (n *Node) announceReady() {
	n.announced.Do(func() {
		close(n.ready)
		k, p, h := n.Addresses()
		k = cmp.Or(n.config.brokerList(), k)
		scheme := "http://"
		if n.config.Secure {
			scheme, k, h = "https://", cmp.Or(k, n.KafkaTLSAddress()), n.advertised(h)
		}
		attributes := []any{"kafka", k, "postgresql", p, "http", scheme + h, "data", n.dir.Path, "after", time.Since(n.runningSince).Round(time.Millisecond).String()}
		if a := n.KafkaTLSAddress(); a != "" {
			attributes = append(attributes, "kafka-tls", a)
		}
		n.slog.Info("ready", attributes...)
		n.logAccessWarnings()
	})
}

func (n *Node) logConnectionError(err error) { n.slog.Error("a connection failed", "error", err) }

// Close releases everything, in the reverse order of opening. Run must have returned.
func (n *Node) Close() error { return n.closeFrom(0) }

// closeFrom calls the closers from index first on, in reverse order, and removes them.
func (n *Node) closeFrom(first int) (err error) {
	for i := len(n.closers) - 1; i >= first; i-- {
		err = errors.Join(err, n.closers[i]())
	}
	n.closers = n.closers[:first]
	return err
}

// merkleTrees returns the store of the log's Merkle trees. No tree exists until a client asks for a root.
func (n *Node) merkleTrees() *merkle.Store {
	return &merkle.Store{Log: n.Log, Dir: filepath.Dir(n.dir.Join(datadir.SigningKey)), Shared: n.Runner.Replicated(), External: n.dir.Meta.Log != ""}
}
