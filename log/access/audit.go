package access

import (
	"regexp"
	"strings"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
)

// Event is something that an administrator wants to know of later: who came in, who did not, who changed what.
type Event struct {
	At      time.Time `json:"at"`
	Kind    string    `json:"kind"` // login, refusal, grant, definition, backup, setting
	Role    string    `json:"role"`
	Door    string    `json:"door,omitempty"`
	Address string    `json:"address,omitempty"`
	Detail  string    `json:"detail,omitempty"`
}

// maxDetail bounds an event's detail: a statement may have megabytes.
const maxDetail = 8 << 10

// Note has Audit hear of an event. As long as nobody has a password there are only refusals: all others are everybody's.
func (g *Gate) Note(e Event) {
	if g.Audit == nil || e.Kind != "refusal" && !g.Store.Current().AnyPassword() {
		return
	}
	if e.Detail = Redact(e.Detail); len(e.Detail) > maxDetail {
		e.Detail = strings.ToValidUTF8(e.Detail[:maxDetail], "") + "…"
	}
	e.At = clock.System{}.Now()
	g.Audit(e)
}

func (g *Gate) audit(v Visit, kind, detail string) {
	e := Event{Kind: kind, Role: v.Name, Door: v.Door, Detail: detail}
	if v.From.IsValid() {
		e.Address = v.From.Unmap().String()
	}
	g.Note(e)
}

var secret = regexp.MustCompile(`(?is)(\bpassword\s+)(?:E?'(?:[^']|'')*'|\$[a-z_]*\$.*?\$[a-z_]*\$)`)

// connection matches the first string of a statement about a subscription, which is its connection string if it has one. The string may
// have any of SQL's forms, and the statement may be mistyped.
var connection = regexp.MustCompile(`(?is)(\b(?:create|alter)` + gap + `subscription\b(?:"[^"]*"|/\*.*?\*/|--[^\n]*|[^;'])*?)` +
	`(?:\bE(?:` + gap + `'(?:[^'\\]|\\.)*'?)+|'[^']*'?(?:` + gap + `'[^']*'?)*|\$\w*\$.*)`)

// gap matches white space and comments.
const gap = `(?:\s|/\*.*?\*/|--[^\n]*)*`

// Redact takes the texts of passwords out of a statement: they are nobody's to read again.
func Redact(statement string) string {
	return secret.ReplaceAllString(connection.ReplaceAllString(redactWebhook(statement), "$1'…'"), "$1'…'")
}
