package access

import (
	"strings"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
)

// Event is something that an administrator wants to know of later: who came in, who did not, who changed what.
type Event struct {
	At      time.Time `json:"at"`
	Kind    string    `json:"kind"` // login, refusal, grant, definition, backup, setting, cluster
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
