package node

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/raft"
	"github.com/miracledb/miracledb/server/node/peerset"
	"github.com/miracledb/miracledb/server/node/raftmember"
)

func TestMemberWarnings(t *testing.T) {
	member := func(id uint64, c Config) raft.MemberStatus {
		return raft.MemberStatus{Member: log.Member{ID: id, Voter: true, Version: "1"}, Reachable: true, Heard: true, Report: raft.Report{Notes: c.sharedFlags()}}
	}
	for want, change := range map[string]func(*raft.MemberStatus){
		"": func(m *raft.MemberStatus) {
			*m = member(3, Config{History: time.Hour, WebhookHosts: []string{"b", "a"}})
		},
		"member 3 is 11s behind":                                                          func(m *raft.MemberStatus) { m.Lag = 11 * time.Second },
		"member 3 has a clock that differs from member 1's by 2s":                         func(m *raft.MemberStatus) { m.Skew = -2 * time.Second },
		"member 3 should not lead: its disk is full":                                      func(m *raft.MemberStatus) { m.Verdict = raft.Verdict{Fitness: raft.Unable, Reason: "its disk is full"} },
		`member 3 has stopped the views ["public.v"]`:                                     func(m *raft.MemberStatus) { m.Report.Notes[peerset.StoppedNote] = `["public.v"]` },
		"the version differs between members: on 1 and 2 it is 1, on 3 it is 2":           func(m *raft.MemberStatus) { m.Version = "2" },
		"--webhook-hosts differs between members: on 1 and 2 it is a,b, on 3 it is unset": func(m *raft.MemberStatus) { *m = member(3, Config{}) },
		"member 3 is not reachable: it does not answer":                                   func(m *raft.MemberStatus) { m.Reachable, m.Version = false, "2" },
	} {
		c := Config{WebhookHosts: []string{"a", "b"}}
		s := raft.Status{Self: 1, Leader: 1, Members: []raft.MemberStatus{member(1, c), member(2, c), member(3, c)}}
		change(&s.Members[2])
		var got []string
		raftmember.RaiseWarnings(s, func(_, message, _ string) { got = append(got, message) })
		if strings.Join(got, "; ") != want {
			t.Errorf("got %s, want %s", fmt.Sprint(got), want)
		}
	}
}

// Flags are compared unless they are listed as local, and no secret is sent with them.
func TestSharedFlags(t *testing.T) {
	status := func(leader Config, other Config) (got []string) {
		s := raft.Status{Self: 1, Leader: 1}
		for i, c := range []Config{leader, other, other} {
			s.Members = append(s.Members, raft.MemberStatus{Member: log.Member{ID: uint64(i + 1), Voter: true}, Reachable: true, Report: raft.Report{Notes: c.sharedFlags()}})
		}
		raftmember.RaiseWarnings(s, func(_, message, _ string) { got = append(got, message) })
		return got
	}
	archiving := Config{Archive: Archive{URL: "s3://ann:secret@bucket/db?token=secret", KeyFile: "/secret"}}
	for want, got := range map[string][]string{
		"": status(Config{Data: "a", Memory: 1 << 30, BootstrapPassword: "x", Join: []string{"b:1"}}, Config{}),
		"--archive differs between members: on 1 it is s3://bucket/db, on 2 and 3 it is unset; " +
			"--repo-key-file differs between members: on 1 it is set, on 2 and 3 it is unset": status(archiving, Config{}),
		"nothing is archived, because the leader, member 1, runs without --archive": status(Config{}, archiving)[:1],
		"--kafka-session differs between members: on 1 it is 1m0s, on 2 and 3 it is unset; " +
			"--table-log-retention differs between members: on 1 it is unset, on 2 and 3 it is 1h0m0s": status(Config{KafkaSession: time.Minute}, Config{TableLogRetention: time.Hour}),
	} {
		if strings.Join(got, "; ") != want {
			t.Errorf("got %q, want %s", got, want)
		}
	}
}
