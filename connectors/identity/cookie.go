package identity

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/access"
)

const (
	// sessionIdle is how long a cookie lasts. A request renews a cookie that is older than renewAfter.
	sessionIdle = 12 * time.Hour
	renewAfter  = 5 * time.Minute
	// maxLogouts bounds the ended sessions that are listed for one role. Beyond it, the role's oldest sessions end too.
	maxLogouts = 500
)

// session is the content of a cookie. The cookie is signed, so every member of a cluster can check it, and a login stores nothing.
type session struct {
	role    uint32
	began   int64 // Unix nanoseconds; with the role it identifies the session
	renewed int64 // Unix seconds
}

const sessionFormat = "%d.%d.%d."

func (s session) age() time.Duration { return time.Since(time.Unix(s.renewed, 0)) }

// Sessions signs and checks the cookies of logins. A session ends with its logout, and with its role's password.
type Sessions struct {
	// Cluster returns the database's id. A branch has the same secret, and its cookies must not be valid on the original.
	Cluster func() string
	// Store keeps the logouts.
	Store log.PropertyStore
	// Secret returns the database's secret, which it may have to create.
	Secret func(context.Context) ([]byte, error)
	// Share has the leader call RecordLogout.
	Share func(ctx context.Context, logout []byte) error

	// unshared has the logouts that have not reached a leader, by their property.
	mu struct {
		sync.Mutex
		unshared map[string][]byte
	}
}

// processSecret signs cookies while the database has no secret and cannot store one, as on a full disk.
var processSecret = []byte(rand.Text())

func (all *Sessions) sign(ctx context.Context, s session, r *access.Role) string {
	text := fmt.Sprintf(sessionFormat, s.role, s.began, s.renewed)
	mac := hmac.New(sha256.New, all.secret(ctx))
	mac.Write([]byte("session " + all.Cluster() + " " + text))
	if r.Password != nil {
		mac.Write(r.Password.StoredKey)
	}
	return text + base64.RawURLEncoding.EncodeToString(mac.Sum(nil))
}

func (all *Sessions) secret(ctx context.Context) []byte {
	if secret, err := all.Secret(ctx); err == nil {
		return secret
	}
	return processSecret
}

// issue returns a fresh cookie of a session.
func (all *Sessions) issue(ctx context.Context, s session, r *access.Role) string {
	s.renewed = time.Now().Unix()
	return all.sign(ctx, s, r)
}

// find returns the session of a cookie and its role; nil if the cookie is forged or too old, or its session has ended.
func (all *Sessions) find(ctx context.Context, cookie string, users *access.Snapshot) (s session, _ *access.Role) {
	if _, err := fmt.Sscanf(cookie, sessionFormat, &s.role, &s.began, &s.renewed); err != nil {
		return s, nil
	}
	r := users.RoleByOID(s.role)
	if r.MayLogin() != nil || s.age() > sessionIdle || !hmac.Equal([]byte(cookie), []byte(all.sign(ctx, s, r))) || all.ended(s) {
		return s, nil
	}
	return s, r
}

func (s session) property() string {
	return access.LogoutPrefix + strconv.FormatUint(uint64(s.role), 10)
}

// logouts is the value of a role's property.
type logouts struct {
	// Ended maps the beginning of each ended session to the Unix time of its logout. All sessions that began up to Before have ended too.
	Ended  map[int64]int64 `json:"ended"`
	Before int64           `json:"before,omitempty"`
}

func readLogouts(value []byte) logouts {
	l := logouts{Ended: map[int64]int64{}}
	if value != nil && json.Unmarshal(value, &l) != nil {
		l.Before = time.Now().UnixNano() // an unreadable value authenticates nobody
	}
	return l
}

func (l logouts) has(s session) bool { return s.began <= l.Before || l.Ended[s.began] != 0 }

// expire drops the sessions whose cookies are too old anyway, and reports whether nothing is left.
func (l logouts) expire() bool {
	maps.DeleteFunc(l.Ended, func(_, at int64) bool { return time.Since(time.Unix(at, 0)) > 2*sessionIdle })
	return len(l.Ended) == 0
}

func withLogout(value []byte, s session) []byte {
	l := readLogouts(value)
	l.expire()
	l.Ended[s.began] = time.Now().Unix()
	if len(l.Ended) > maxLogouts {
		oldest := slices.Min(slices.Collect(maps.Keys(l.Ended)))
		l.Before = max(l.Before, oldest)
		delete(l.Ended, oldest)
	}
	value, _ = json.Marshal(l) // numbers always have a JSON form
	return value
}

func (all *Sessions) ended(s session) bool {
	all.mu.Lock()
	unshared := all.mu.unshared[s.property()]
	all.mu.Unlock()
	return readLogouts(unshared).has(s) || readLogouts(all.Store.Properties().Values[s.property()]).has(s)
}

// end ends a session on all members or, if no leader can be reached, on this one.
func (all *Sessions) end(ctx context.Context, s session) {
	if all.Share(ctx, fmt.Appendln(nil, s.role, s.began)) == nil && all.ended(s) {
		return
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.mu.unshared == nil {
		all.mu.unshared = map[string][]byte{}
	}
	all.mu.unshared[s.property()] = withLogout(all.mu.unshared[s.property()], s)
}

// RecordLogout stores what Sessions.Share was given, and removes the properties whose logouts have all expired.
func RecordLogout(ctx context.Context, store log.PropertyStore, logout []byte) error {
	var s session
	if _, err := fmt.Sscan(string(logout), &s.role, &s.began); err != nil {
		return errs.New(errs.Invalid, "invalid logout: %w", err)
	}
	expired := maps.Clone(store.Properties().Values)
	maps.DeleteFunc(expired, func(name string, value []byte) bool {
		return !strings.HasPrefix(name, access.LogoutPrefix) || !readLogouts(value).expire()
	})
	return store.ChangeProperties(ctx, func(p *log.Properties) (map[string][]byte, error) {
		set := map[string][]byte{}
		for name, value := range expired {
			if bytes.Equal(p.Values[name], value) {
				set[name] = nil
			}
		}
		set[s.property()] = withLogout(p.Values[s.property()], s)
		return set, nil
	})
}
