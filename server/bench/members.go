package bench

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"time"

	doorhttp "github.com/miracledb/miracledb/connectors/http"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log/raft"
)

const clusterSize = 3

// members are the processes of a cluster. They join one by one, so member n is at index n-1.
type members struct {
	dir     string
	founder string // its --cluster
	all     []*server
}

// startMembers returns when three members vote. Close them.
func startMembers(ctx context.Context, dir string, flags ...string) (m *members, err error) {
	m = &members{dir: dir}
	for i := 0; i < clusterSize && err == nil; i++ {
		_, err = m.add(ctx, slices.Clip(flags)...)
	}
	if err == nil {
		_, _, err = m.settled(ctx)
	}
	if err != nil {
		m.close()
		return nil, err
	}
	return m, nil
}

// add starts a member on an empty directory, and returns the time until it answers queries.
func (m *members) add(ctx context.Context, flags ...string) (time.Duration, error) {
	a, err := freeAddresses(4)
	if err != nil {
		return 0, err
	}
	s := &server{dir: filepath.Join(m.dir, fmt.Sprint("member", len(m.all)+1)), kafka: a[0], pg: a[1], http: a[2], flags: append(flags, "--cluster", a[3], "--join", m.founder)}
	took, err := s.start(ctx)
	if err != nil {
		return 0, err
	}
	m.all = append(m.all, s)
	if m.founder == "" {
		m.founder = a[3]
	}
	return took, nil
}

func (m *members) close() {
	for _, s := range m.all {
		s.kill()
	}
}

func (m *members) brokers() (addresses []string) {
	for _, s := range m.all {
		addresses = append(addresses, s.kafka)
	}
	return addresses
}

func (m *members) others(s *server) []*server {
	return slices.DeleteFunc(slices.Clone(m.all), func(other *server) bool { return other == s })
}

// settled waits until a leader takes writes and all members vote and have caught up.
func (m *members) settled(ctx context.Context) (leader *server, term uint64, err error) {
	err = until(ctx, "three members that have caught up", func() bool {
		var s doorhttp.ClusterStatus
		if m.all[0].ask(ctx, http.MethodGet, "/v1/cluster", &s) != nil || s.Leader == 0 || len(s.Members) != clusterSize {
			return false
		}
		leader, term = m.all[s.Leader-1], s.Term
		return leader.ask(ctx, http.MethodGet, "/readyz?leader", nil) == nil && !slices.ContainsFunc(s.Members, func(x doorhttp.ClusterMember) bool {
			return !x.Reachable || x.Role == raft.RoleLearner || x.Age == nil || *x.Age > 1
		})
	})
	return leader, term, err
}

// equal fails unless all members have the same rows.
func (m *members) equal(ctx context.Context) error {
	var c doorhttp.ClusterCheck
	if err := m.all[0].ask(ctx, http.MethodPost, "/v1/cluster/check", &c); err != nil || c.Equal {
		return err
	}
	return fmt.Errorf("%+v", c)
}

// lastWords are the ends of the members' messages.
func (m *members) lastWords() string {
	var b strings.Builder
	for i, s := range m.all {
		fmt.Fprintf(&b, "\nmember %d: %s", i+1, s.output.String())
	}
	return b.String()
}

// ask sends a request without a body, and decodes its answer unless into is nil.
func (s *server) ask(ctx context.Context, method, path string, into any) error {
	r, err := http.NewRequestWithContext(ctx, method, "http://"+s.http+path, nil)
	if err != nil {
		return err
	}
	r.Close = true // a change of role ends idle connections
	answer, err := http.DefaultClient.Do(r)
	if err != nil {
		return err
	}
	defer func() { _ = answer.Body.Close() }()
	body, err := io.ReadAll(answer.Body)
	switch {
	case err == nil && answer.StatusCode != http.StatusOK:
		return errs.New(errs.Unavailable, "%s %s: %s: %s", method, path, answer.Status, body)
	case err == nil && into != nil:
		return json.Unmarshal(body, into)
	}
	return err
}
