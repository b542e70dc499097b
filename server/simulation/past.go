package simulation

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/miracledb/miracledb/backup"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/simulation/machine"
)

// restorePoint is the last acknowledged operation "mark". Its zero value is none.
type restorePoint struct {
	name, position string
	// time lies between the point and the next write.
	time time.Time
	// erasedSince is set once a key may have been erased after it. A read of the past may then show the key or not.
	erasedSince bool
	// restorable is set if a repository has begun before it. Otherwise records may be gone when the first backup reads the log.
	restorable bool
	// census has the result of readCensus.
	census []row
}

// pastRefusals are the SQLSTATEs of a Position that is older than the history.
var pastRefusals = []string{"72000", "55000"}

func (r *run) mark(Operation) error {
	if err := errors.Join(r.joinBackground(), r.joinBackup()); err != nil {
		return err
	}
	if len(r.model.worlds) > 1 {
		return nil // A write whose outcome is unknown might still commit after the mark.
	}
	name := "m" + r.source.next()
	rows, err := r.client.rows(r.leader(), "SELECT create_restore_point('"+name+"') AS position")
	if err != nil {
		return r.judge("a restore point", err)
	}
	r.marked = restorePoint{name: name, position: rows[0]["position"], restorable: r.hasBackup || r.setup.has("archive")}
	time.Sleep(time.Millisecond)
	r.marked.time = time.Now()
	time.Sleep(time.Millisecond)
	w := r.model.worlds[0]
	w.mark = nil
	w.mark = w.clone()
	if !r.hasLostCheckpoint {
		r.marked.census, err = r.readCensus(r.leader())
	}
	return err
}

// readPast compares tables and a stream as of the mark with the model.
func (r *run) readPast(Operation) error {
	if r.marked.name == "" || r.marked.erasedSince {
		return nil
	}
	return r.comparePast(r.leader(), r.marked.position, r.model.worlds[0].mark)
}

func (r *run) comparePast(at *server, asOf string, want *world) error {
	relations := []string{"accounts", "orders", "items", "clicks"}
	statements := []string{fmt.Sprintf("SET miracledb.as_of = '%s'", asOf)}
	for _, relation := range relations {
		statements = append(statements, modeled[relation])
	}
	results, err := r.client.query(at, statements...)
	if err != nil {
		return r.judge("a read of the past", err, pastRefusals...)
	}
	for i, relation := range relations {
		if difference := describeDifference(bagOf(results[1+i]), bagOf(want.rows(relation))); difference != "" {
			return violation("the past stays", "%s as of %s: %s", relation, asOf, difference)
		}
	}
	return nil
}

// moment is a time between two operations, with the only state that the database could have then.
type moment struct {
	time  time.Time
	world *world
}

// noteMoment needs an option, because its pauses keep operations from overlapping with the work that earlier ones have caused.
func (r *run) noteMoment() {
	w := r.model.worlds[0]
	if !r.setup.has("moments") || len(r.model.worlds) > 1 || len(r.moments) > 0 && r.moments[len(r.moments)-1].world.equals(w) {
		return
	}
	time.Sleep(time.Millisecond)
	r.moments = append(r.moments, moment{time.Now(), w.clone()})
	time.Sleep(time.Millisecond)
}

func (r *run) readMoments(at *server) error {
	for _, m := range r.moments {
		if err := r.comparePast(at, formatTime(m.time), m.world); err != nil {
			return err
		}
	}
	return nil
}

func (r *run) undo(Operation) error {
	if r.marked.name == "" {
		return nil
	}
	if err := r.joinBackground(); err != nil { // An undo that has waited for a new index must be repeated.
		return err
	}
	sql := fmt.Sprintf("SELECT undo_table('accounts', '%s')", r.marked.position)
	_, err := r.client.query(r.leader(), sql)
	r.trace.printf("%v: %s", outcomeOfSQL(err), sql)
	r.model.record(outcomeOfSQL(err), (*world).undo)
	return r.judge(sql, err, pastRefusals...)
}

// backUp makes a backup. With "background" the history goes on meanwhile, so that the stores in its snapshot are ahead of its checkpoint.
func (r *run) backUp(o Operation) error {
	if err := r.joinBackup(); err != nil {
		return err
	}
	s := r.leader()
	if !s.isServing() {
		return nil
	}
	running, result := s.current, make(chan error, 1)
	r.backupResult = result
	go func() {
		result <- running.withNode(func(ctx context.Context, n *node.Node) error {
			_, err := n.Backup(ctx, backup.CreateOptions{Store: backup.NewDirectory(running.FS(), backupDir)})
			return err
		})
	}()
	if o.has("background") {
		return nil
	}
	return r.joinBackup()
}

// joinBackup waits for the backup that is under way.
func (r *run) joinBackup() error {
	if r.backupResult == nil {
		return nil
	}
	err := <-r.backupResult
	r.backupResult = nil
	r.hasBackup = r.hasBackup || err == nil
	return r.judge("a backup", err)
}

// forgetBackups ends the hold with which the log keeps its files for the next backup.
func (r *run) forgetBackups() error {
	s := r.leader()
	err := s.current.withNode(func(ctx context.Context, n *node.Node) error {
		return n.Log.(log.Holder).Release(ctx, backup.NewDirectory(s.current.FS(), backupDir).URL())
	})
	if errs.Is(err, errs.NotFound) {
		return nil
	}
	return r.judge("forgetting the backups", err)
}

// prune removes the older backups, and verifies the others.
func (r *run) prune(o Operation) error {
	if err := r.joinBackup(); err != nil || !r.hasBackup {
		return err
	}
	ctx, store := context.Background(), backup.NewDirectory(r.client.FS(), backupDir)
	pruned, err := backup.Prune(ctx, backup.PruneOptions{Store: store, Keep: o.number("keep")})
	if err != nil {
		return r.judge("pruning", err)
	}
	if len(pruned.Backups) > 0 && !r.setup.has("archive") {
		r.marked.restorable = false
	}
	report, err := backup.Verify(ctx, store, backup.Full, nil)
	if err != nil || len(report.Faults) > 0 {
		return violation("backups stay whole", "%v %v", err, report.Faults)
	}
	return nil
}

// restore starts a copy of the database on a new machine, at the mark or at the present, and checks it like the original.
func (r *run) restore(o Operation) error {
	if err := r.check(Operation{}); err != nil {
		return err
	}
	repository := backupDir
	if r.setup.has("archive") {
		repository = archiveDir
		time.Sleep(3 * archiveEvery)
	} else if err := r.backUp(o); err != nil {
		return err
	}
	target, worlds := backup.Target{Latest: true}, r.model.worlds
	var census []row
	if o.has("mark") && r.marked.restorable {
		target, worlds, census = backup.Target{Point: r.marked.name}, nil, r.marked.census
		if o.has("by-time") {
			target = backup.Target{Time: r.marked.time}
		}
		for _, w := range r.model.worlds {
			worlds = append(worlds, w.mark)
		}
	}
	s := newServer(r.network.NewMachine(), configOf(r.setup))
	if o.has("member") && !r.hadStoppedView { // A member never computes a stopped final view again.
		s.config.ClusterAddress = s.Address + clusterPort
	}
	tool := s.Start()
	_, err := node.Restore(context.Background(), backup.RestoreOptions{Store: backup.NewDirectory(tool.FS(), repository), Target: target,
		FS: tool.FS(), Data: dataDir, TakeOver: !o.has("paused")})
	if err != nil {
		return violation("a restore starts", "restoring %v: %v", target, err)
	}
	tool.Crash(machine.Crash{PowerCut: true}) // A restore that has succeeded is durable.
	if err := r.startAndWait(s); err != nil {
		return violation("a restore starts", "%v", err)
	}
	if err := r.checkCopy(s, worlds, o.has("paused")); err != nil {
		return fmt.Errorf("in the copy of %v: %w", target, err)
	}
	if err := r.checkCensus(s, census); err != nil {
		return err
	}
	return r.stopCleanly(s)
}

func (r *run) checkCopy(s *server, worlds []*world, isPaused bool) error {
	copied := &inspection{run: r, at: s, finalRows: map[string]bag{}, isCopy: true, isPaused: isPaused}
	if _, err := copied.checkAll(worlds); err != nil {
		return err
	}
	if err := r.checkTopics(s, worlds); err != nil {
		return err
	}
	return r.checkRestoredErasures(s, worlds)
}
