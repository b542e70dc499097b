package identity

import (
	"crypto/rand"
	"encoding/json"
	"net/http"
	"sync"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log/access"
)

const (
	// maxSessions bounds the pages that are logged in; the one that was used longest ago goes first.
	maxSessions = 10_000
	// sessionIdle is how long a session lasts that is not used.
	sessionIdle = 12 * time.Hour
	// maxLogin bounds the bodies of this package's routes.
	maxLogin = 16 << 10
)

// sessions are those of pages. They end with the process, and with their user's password.
type sessions struct {
	mu struct {
		sync.Mutex
		open map[string]*session
	}
}

type session struct {
	role     uint32
	password *access.Credential
	used     time.Time
}

func (s *sessions) init() { s.mu.open = map[string]*session{} }

func (s *sessions) begin(r *access.Role) (id string) {
	id = rand.Text()
	now := clock.System{}.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	oldest, at := "", now
	for k, one := range s.mu.open {
		if now.Sub(one.used) > sessionIdle {
			delete(s.mu.open, k)
		} else if one.used.Before(at) {
			oldest, at = k, one.used
		}
	}
	if len(s.mu.open) >= maxSessions {
		delete(s.mu.open, oldest)
	}
	s.mu.open[id] = &session{r.OID, r.Password, now}
	return id
}

// find returns the role of a session that goes on.
func (s *sessions) find(id string, users *access.Snapshot) (*access.Role, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	one := s.mu.open[id]
	if one == nil {
		return nil, false
	}
	now, r := clock.System{}.Now(), users.RoleByOID(one.role)
	if now.Sub(one.used) > sessionIdle || r.MayLogin() != nil || !r.Password.Same(one.password) {
		delete(s.mu.open, id)
		return nil, false
	}
	one.used = now
	return r, true
}

func (s *sessions) end(id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.mu.open, id)
}

// cookieName is the cookie's: browsers keep those of all ports of a host together.
func (d *handler) cookieName() string { return "miracledb_" + d.o.Server }

func (d *handler) cookie(r *http.Request) string {
	c, err := r.Cookie(d.cookieName())
	if err != nil {
		return ""
	}
	return c.Value
}

func (d *handler) setCookie(w http.ResponseWriter, r *http.Request, value string, age int) {
	http.SetCookie(w, &http.Cookie{Name: d.cookieName(), Value: value, Path: "/", MaxAge: age, HttpOnly: true, SameSite: http.SameSiteStrictMode,
		Secure: r.TLS != nil || r.Header.Get("X-Forwarded-Proto") == "https"})
}

// account is what a page learns of who it is.
type account struct {
	User      string `json:"user"`
	Superuser bool   `json:"superuser"`
	By        string `json:"by"`
}

func (v visitor) account() account { return account{v.role.Name, v.role.Superuser, v.by} }

// read reads a request's JSON.
func read(w http.ResponseWriter, r *http.Request, into any) error {
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxLogin)).Decode(into); err != nil {
		return errs.New(errs.Invalid, "invalid JSON body for this route: %w", err)
	}
	return nil
}

// login begins a session: {"user": …, "password": …}.
func (d *handler) login(w http.ResponseWriter, r *http.Request) {
	var who struct{ User, Password string }
	err := read(w, r, &who)
	var v visitor
	if err == nil {
		v, err = d.byPassword(r.Context(), visitorOf(r).visit, who.User, who.Password)
	}
	if err = d.spend(visitorOf(r).visit, v, err); err != nil {
		refuse(w, r, err)
		return
	}
	d.sessions.end(d.cookie(r))
	d.setCookie(w, r, d.sessions.begin(v.role), 0)
	v.by = "session"
	answer(w, http.StatusOK, v.account())
}

func (d *handler) logout(w http.ResponseWriter, r *http.Request) {
	d.sessions.end(d.cookie(r))
	d.setCookie(w, r, "", -1)
	w.WriteHeader(http.StatusNoContent)
}

func (d *handler) me(w http.ResponseWriter, r *http.Request) {
	answer(w, http.StatusOK, visitorOf(r).account())
}
