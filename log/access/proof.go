package access

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"sync"

	"golang.org/x/sync/semaphore"

	"github.com/miracledb/miracledb/internal/workers"
)

// maxProven bounds the cache of correct passwords. It exists because HTTP clients send their password with each request, and salting a
// password (PBKDF2) takes milliseconds.
const maxProven = 1000

// proofs checks the passwords that clients send in clear. It bounds how many are salted at once, and caches the correct ones.
type proofs struct {
	salting   *semaphore.Weighted
	addresses turns
	key       [32]byte
	mu        struct {
		sync.Mutex
		// right maps a hash of a name and a password to the credential that the password has matched. The hash includes the random key.
		right map[[32]byte]*Credential
	}
}

func (p *proofs) init() {
	p.salting = semaphore.NewWeighted(int64(max(1, workers.Cores()/2)))
	_, _ = rand.Read(p.key[:])
	p.mu.right = map[[32]byte]*Credential{}
}

// Password authenticates a visitor that sends its password. known says that the same one was right before. Errors: Limited,
// ErrAuthentication, what Role.MayLogin gives, ctx's.
func (g *Gate) Password(ctx context.Context, v Visit, password string) (role *Role, known bool, err error) {
	p := &g.proofs
	hash := sha256.Sum256(append(p.key[:], v.Name+"\x00"+password...))
	err = g.Attempt(ctx, v, func() error {
		users := g.Store.Current()
		role = users.Role(v.Name)
		if known = role != nil && p.remembers(hash, role.Password); known {
			return role.MayLogin()
		}
		done, err := g.Salting(ctx, v)
		if err != nil {
			return err
		}
		defer done()
		if !users.proves(v.Name, password) {
			return ErrAuthentication
		}
		if err = role.MayLogin(); err == nil {
			p.remember(hash, role.Password)
		}
		return err
	})
	if err != nil {
		return nil, false, err
	}
	if !known {
		g.Entered(v, role.Name)
	}
	return role, known, nil
}

// Salting waits until a visitor's password may be salted, which takes milliseconds of a processor. An address has one place in the queue,
// so its flood delays others by one salting.
func (g *Gate) Salting(ctx context.Context, v Visit) (done func(), err error) {
	p := &g.proofs
	leave, err := p.addresses.take(ctx, v.origin())
	if err != nil {
		return nil, err
	}
	defer leave()
	if err := p.salting.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	return func() { p.salting.Release(1) }, nil
}

func (p *proofs) remembers(hash [32]byte, present *Credential) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return present != nil && present.Same(p.mu.right[hash])
}

func (p *proofs) remember(hash [32]byte, c *Credential) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.mu.right) >= maxProven {
		clear(p.mu.right) // all are salted once more
	}
	p.mu.right[hash] = c
}

// Wrong returns the error to show a client for err. It is the same for every wrong name and password.
func Wrong(name string, err error) error {
	if errors.Is(err, ErrAuthentication) {
		return WrongPassword(name)
	}
	return err
}
