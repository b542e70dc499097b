package identity

import (
	"sync"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log/access"
)

// places counts the requests that run, each of which holds a connection.
type places struct {
	mu struct {
		sync.Mutex
		all int
		of  map[uint32]int
	}
}

// take admits a request of a role. The last tenth of the most connections is for superusers, probes, and roles that hold less than a hundredth.
func (p *places) take(role *access.Role, most int) (release func(), err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if most > 0 && !role.Superuser && p.mu.all >= most*9/10 && p.mu.of[role.OID] > most/100 {
		return nil, errs.SQL(codes.TooManyConnections, "role %q has too many open requests and subscriptions", role.Name)
	}
	if p.mu.of == nil {
		p.mu.of = map[uint32]int{}
	}
	p.mu.all++
	p.mu.of[role.OID]++
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.mu.all--
		p.mu.of[role.OID]--
		if p.mu.of[role.OID] == 0 {
			delete(p.mu.of, role.OID)
		}
	}, nil
}
