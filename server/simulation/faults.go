package simulation

import (
	"context"
	"errors"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/simulation/machine"
)

// electionTime is how long a client looks for a leader before it tries any member.
const electionTime = 10 * time.Second

// leftByPebble matches the files and the goroutine that Pebble leaves behind when the disk is too full to open a store.
var leftByPebble = regexp.MustCompile(`/(MANIFEST-\d+|OPTIONS-\d+|[\w.]+\.dbtmp)$|\.periodicGranter\(`)

// revive starts the servers again whose process has ended. It waits for a single node, because no other could serve meanwhile.
func (r *run) revive() error {
	for _, s := range r.servers {
		for s.current.hasEnded() && !s.staysDown {
			if err := r.judgeEnd(s); err != nil {
				return err
			}
			if s.staysDown {
				break
			}
			p := r.start(s)
			if len(r.servers) > 1 {
				break
			}
			if !await(func() bool { return isClosed(p.ready) || p.hasEnded() }) && !r.disturbed {
				return violation("a node starts", "%s is not ready after %v", s.Address, patience)
			}
		}
	}
	return nil
}

// judgeEnd accepts the end of a process by a crash or a stop. After a failure for lack of space, the server stays down.
func (r *run) judgeEnd(s *server) error {
	failure := s.current.failure
	if failure == nil {
		return nil
	}
	r.trace.printf("%s has ended: %v", s.Address, failure)
	if !vfs.Scarce(failure) {
		return violation("a node keeps running", "%s: %v", s.Address, failure)
	}
	s.current.failure = nil
	s.staysDown = true
	return nil
}

// heal ends all faults, and waits until all servers serve.
func (r *run) heal() error {
	r.network.Heal()
	for _, s := range r.servers {
		s.CancelCrash()
		s.SetFree(machine.Capacity)
		s.SetLatency(nil)
	}
	if err := errors.Join(r.joinBackground(), r.joinBackup()); err != nil {
		return err
	}
	if s := r.servers[0]; s.current.hasStoppedView {
		if err := r.stopCleanly(s); err != nil {
			return err
		}
	}
	var failure error
	err := eventually(func() error {
		for _, s := range r.servers {
			s.staysDown = false
		}
		if failure = r.revive(); failure != nil {
			return nil
		}
		return r.tryWrite()
	})
	r.disturbed = false
	if failure != nil {
		return failure
	}
	return err
}

// tryWrite fails unless all servers serve, and a write commits. No earlier write can commit after that.
func (r *run) tryWrite() error {
	for _, s := range r.servers {
		if !s.isServing() {
			return violation("a node starts", "%s does not serve %v after the last fault", s.Address, patience)
		}
	}
	if !r.disturbed {
		return nil
	}
	if len(r.servers) > 1 {
		time.Sleep(electionTime) // A member that returns may still cause an election.
	}
	for _, s := range r.servers {
		if !s.isServing() { // A crash was under way, or else revive reports why the process has ended.
			return violation("a node starts", "%s has ended after the last fault", s.Address)
		}
	}
	if _, err := r.client.query(r.leader(), "SELECT create_restore_point('healed')"); err != nil {
		return violation("requests succeed", "a write %v after the last fault: %v", patience, err)
	}
	return nil
}

// leader returns a server that takes itself for the leader, or else the first.
func (r *run) leader() *server {
	for began := time.Now(); len(r.servers) > 1 && time.Since(began) < electionTime; time.Sleep(electionTime / 20) {
		for _, s := range r.servers {
			if !s.isServing() {
				continue
			}
			rows, err := r.client.rows(s, "SHOW in_hot_standby")
			if err == nil && rows[0]["in_hot_standby"] == "off" {
				return s
			}
		}
	}
	return r.servers[0]
}

// victim returns the server that an operation names by its number from 1, and by default the leader.
func (r *run) victim(o Operation) *server {
	if n := o.number("member"); n > 0 {
		return r.servers[n%len(r.servers)]
	}
	return r.leader()
}

func (r *run) sleep(o Operation) error {
	time.Sleep(o.duration("for"))
	return nil
}

// stop stops a server in order. A single node starts again after the given time, and a member at the next operation or check.
// With "power" the machine is then switched off.
func (r *run) stop(o Operation) error {
	s := r.victim(o)
	r.disturbed = r.disturbed || len(r.servers) > 1 || r.background != nil
	s.SetFree(machine.Capacity) // Otherwise the node would end its process, which the simulation cannot do.
	if err := r.stopCleanly(s); err != nil {
		return err
	}
	if o.has("power") {
		s.Start().Crash(machine.Crash{PowerCut: true})
	}
	if len(r.servers) > 1 {
		s.staysDown = o.duration("for") > 0
		return nil
	}
	r.pauseSubscribers(o.duration("for"))
	time.Sleep(o.duration("for"))
	return nil
}

func (r *run) stopCleanly(s *server) error {
	p := s.current
	if p.hasEnded() {
		return nil
	}
	p.stop()
	if !closesInTime(p.returned) {
		return violation("a node stops", "%s still runs %v after its stop began", s.Address, patience)
	}
	open := slices.DeleteFunc(p.OpenFiles(), func(name string) bool { return r.wasFull && leftByPebble.MatchString(name) })
	if len(open) > 0 {
		return violation("nothing leaks", "%s has left %v open", s.Address, open)
	}
	return r.judgeEnd(s)
}

// crash ends a process at once, or plans its end after so many changes of files. With "all" it ends those of all members at once.
func (r *run) crash(o Operation) error {
	s := r.victim(o)
	r.disturbed = true
	c := machine.Crash{PowerCut: o.has("power"), KeptPercent: o.number("kept"), Seed: uint64(r.source.serial)}
	if o.has("all") {
		for _, member := range r.servers {
			member.current.Crash(c)
		}
	} else if after := o.number("after"); after > 0 {
		s.PlanCrash(after, c)
	} else {
		s.current.Crash(c)
	}
	return nil
}

// flush writes stores to their files, as they do when their memory is full. After a crash they are ahead of the others. With "checkpoint" it
// saves everything, so that the next replay is short.
func (r *run) flush(o Operation) error {
	s := r.victim(o)
	if r.wasFull || !s.isServing() { // A flush would wait for space.
		return nil
	}
	s.SetLatency(nil)
	time.Sleep(50 * time.Millisecond) // The stores take the last writes meanwhile.
	err := s.current.withNode(func(ctx context.Context, n *node.Node) error {
		if o.has("checkpoint") {
			return n.Runner.Checkpoint(ctx)
		}
		for name, flush := range map[string]func() error{"tables": n.Tables.Flush, "views": n.Views.Flush, "columnar": n.Columnar.Flush} {
			if !o.has(name) {
				continue
			}
			if err := flush(); err != nil {
				return err
			}
		}
		return nil
	})
	if errors.Is(err, errNotSent) { // An operation in the background has the node.
		return nil
	}
	return r.judge("a flush", err)
}

// loseCheckpoint ends a single node, and removes the saved state of its views. It leaves out the runs in which the manual lets a view fail then:
// those with a temporal join or a census. A member of a cluster would not compute its final views again.
func (r *run) loseCheckpoint(o Operation) error {
	if err := r.check(Operation{}); err != nil {
		return err
	}
	s := r.servers[0]
	if len(r.servers) > 1 || len(r.swappedSchemas) > 0 || r.censusStage > 0 || r.model.worlds[0].of("definitions")[lookupView] != nil {
		return nil
	}
	if o.has("kill") {
		r.disturbed = true
		s.current.Crash(machine.Crash{})
	} else if err := r.stopCleanly(s); err != nil {
		return err
	}
	r.hasLostCheckpoint = true
	files, err := vfs.Walk(s.Files(), dataDir)
	for _, file := range files {
		if err == nil && filepath.Ext(file.Path) == ".circuit" {
			err = s.Files().Remove(file.Path)
		}
	}
	return err
}

// fillDisk leaves a server so many bytes, until the next check. It first lets a starting member open its stores, because a disk that fills
// up meanwhile makes the member end its process, which the simulation cannot do.
func (r *run) fillDisk(o Operation) error {
	s := r.victim(o)
	if !await(func() bool { return s.current.hasEnded() || s.current.isOpen() }) {
		return nil
	}
	s.SetFree(int64(o.number("free")))
	r.wasFull = true
	r.disturbed = true
	return nil
}

// slowDisk delays the changes in one folder of the data directory until the next check, so that one store falls behind the others.
func (r *run) slowDisk(o Operation) error {
	r.victim(o).SetLatency(func(path string) time.Duration {
		// The other files may be written under a mutex, where a delay would stop the virtual time.
		if strings.HasPrefix(path, dataDir+"/"+o.subject()) && slices.Contains([]string{".sst", ".circuit"}, filepath.Ext(path)) {
			return o.duration("by")
		}
		return 0
	})
	r.disturbed = true
	return nil
}

// cut separates a member from the others until the next check. With "deaf" it can still send.
func (r *run) cut(o Operation) error {
	s := r.victim(o)
	for _, other := range r.servers {
		if other == s {
			continue
		}
		r.disturbed = true
		r.network.Cut(other.Machine, s.Machine)
		if !o.has("deaf") {
			r.network.Cut(s.Machine, other.Machine)
		}
	}
	return nil
}
