package access

import (
	"context"
	"regexp"
	"strings"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
)

// Event is an entry of the audit log: a login, a failed login or a change.
type Event struct {
	At       time.Time `json:"at"`
	Kind     string    `json:"kind"` // login, refusal, token, grant, definition, backup, setting, cluster
	Role     string    `json:"role"`
	Listener string    `json:"door,omitempty"` // kafka, postgresql, http
	Address  string    `json:"address,omitempty"`
	Detail   string    `json:"detail,omitempty"`
}

// maxDetail bounds an event's detail: a statement may have megabytes.
const maxDetail = 8 << 10

// Note passes an event to Audit. Until a role has a password or the gate is Secure, it passes only refusals, tokens, erasures and the
// setting of passwords, because anybody could have caused the other events.
func (g *Gate) Note(e Event) {
	if g.Audit == nil {
		return
	}
	if g.Store.Current().AnyPassword() {
		g.guarded.Store(true)
	}
	notesAll := g.Secure || g.guarded.Load()
	isAlwaysNoted := e.Kind == "refusal" || e.Kind == "token" || e.Kind == "erasure"
	if !notesAll && !isAlwaysNoted && !setsPassword(e.Detail) {
		return
	}
	e.Role, e.Detail = asText(e.Role, maxUserName), asText(Redact(e.Detail), maxDetail)
	e.At = clock.System{}.Now()
	g.Audit(e)
}

// asText shortens a client's text, and makes it valid UTF-8 without NUL. One NUL would fail every query of the audit log.
func asText(s string, most int) string {
	if len(s) > most {
		s = strings.ToValidUTF8(s[:most], "") + "…"
	}
	return strings.ToValidUTF8(strings.ReplaceAll(s, "\x00", "\ufffd"), "\ufffd")
}

var aboutRole = regexp.MustCompile(`(?i)^(?:create|alter)\s+(?:role|user)\b`)

func setsPassword(statement string) bool {
	return aboutRole.MatchString(statement) && rolePassword.MatchString(statement)
}

// NoteRequest notes an event of the HTTP request that ctx belongs to.
func (g *Gate) NoteRequest(ctx context.Context, listener, kind, detail string) {
	g.audit(Visit{Listener: listener, Name: RoleOf(ctx), From: ClientOf(ctx).Address.Addr()}, kind, detail)
}

func (g *Gate) audit(v Visit, kind, detail string) {
	e := Event{Kind: kind, Role: v.Name, Listener: v.Listener, Detail: detail}
	if v.From.IsValid() {
		e.Address = v.From.Unmap().String()
	}
	g.Note(e)
}
