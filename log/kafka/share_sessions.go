package kafka

import (
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/miracledb/miracledb/log"
)

// maxShareSessions bounds the share sessions (group.share.max.share.sessions).
const maxShareSessions = 2000

// shareSessions tracks the partitions that each member of a share group fetches, and the connection that it uses (KIP-932). When the
// session or its connection ends, the records that the member has acquired are released.
type shareSessions struct {
	mu struct {
		sync.Mutex
		sessions   map[shareMemberID]*shareSession
		partitions int // of all sessions
	}
}

// shareMemberID is a member of a share group.
type shareMemberID struct{ group, member string }

type shareSession struct {
	conn       *conn
	epoch      int32 // of the next request
	partitions []log.Partition
}

// begin applies a request to a member's session. A request with firstEpoch opens a new session, and a request with finalEpoch closes it.
// partitions are the session's partitions, rotated with each request, so that the member's limit on records starves none. ended are the
// partitions of a session that has ended, in which the caller must release the member's records.
func (c *shareSessions) begin(who shareMemberID, conn *conn, epoch int32, add, forget []log.Partition) (partitions, ended []log.Partition, err error) {
	if len(who.group) > maxGroupName || len(who.member) > maxGroupName {
		return nil, nil, kerr.InvalidRequest
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.mu.sessions[who]
	switch {
	case epoch == firstEpoch:
		ended = c.remove(who)
		if len(c.mu.sessions) >= maxShareSessions {
			return nil, ended, kerr.ShareSessionLimitReached
		}
		s = &shareSession{conn: conn}
		if c.mu.sessions == nil {
			c.mu.sessions = map[shareMemberID]*shareSession{}
		}
		c.mu.sessions[who] = s
	case s == nil:
		return nil, nil, kerr.ShareSessionNotFound
	case epoch == finalEpoch:
		return nil, c.remove(who), nil
	case epoch != s.epoch:
		return nil, nil, kerr.InvalidShareSessionEpoch
	}
	s.epoch = max(1, s.epoch+1) // the epoch wraps around to 1
	c.mu.partitions -= len(s.partitions)
	s.change(add, forget)
	c.mu.partitions += len(s.partitions)
	if c.mu.partitions > sessionPartitions {
		return nil, append(ended, c.remove(who)...), kerr.ShareSessionLimitReached
	}
	turn := int(s.epoch) % max(1, len(s.partitions))
	return slices.Concat(s.partitions[turn:], s.partitions[:turn]), ended, nil
}

// has reports whether a member has a session on the given connection.
func (c *shareSessions) has(who shareMemberID, conn *conn) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.mu.sessions[who]
	return s != nil && s.conn == conn
}

func (s *shareSession) change(add, forget []log.Partition) {
	if len(add)+len(forget) == 0 {
		return
	}
	in := make(map[log.Partition]bool, len(s.partitions)+len(add))
	for _, p := range s.partitions {
		in[p] = true
	}
	for _, p := range add {
		if !in[p] {
			in[p], s.partitions = true, append(s.partitions, p)
		}
	}
	for _, p := range forget {
		delete(in, p)
	}
	s.partitions = slices.DeleteFunc(s.partitions, func(p log.Partition) bool { return !in[p] })
}

func (c *shareSessions) remove(who shareMemberID) (partitions []log.Partition) {
	if s := c.mu.sessions[who]; s != nil {
		partitions = s.partitions
		c.mu.partitions -= len(partitions)
		delete(c.mu.sessions, who)
	}
	return partitions
}

// removeConn ends the sessions of a closed connection, and returns their partitions by member.
func (c *shareSessions) removeConn(conn *conn) map[shareMemberID][]log.Partition {
	c.mu.Lock()
	defer c.mu.Unlock()
	var out map[shareMemberID][]log.Partition
	for who, s := range c.mu.sessions {
		if s.conn == conn {
			if out == nil {
				out = map[shareMemberID][]log.Partition{}
			}
			out[who] = c.remove(who)
		}
	}
	return out
}
