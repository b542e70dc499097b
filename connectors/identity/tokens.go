package identity

import (
	"cmp"
	"fmt"
	"net/http"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log/access"
)

// Token is a token as this package's routes return it. Text is set only in the response that creates it.
type Token struct {
	ID      string    `json:"id"`
	Role    string    `json:"role"`
	Made    time.Time `json:"made"`
	Expires time.Time `json:"expires"`
	Comment string    `json:"comment,omitempty"`
	Text    string    `json:"token,omitempty"`
	Parent  string    `json:"parent,omitempty"` // the token that has created it, and with which it ends
}

// NewToken asks for a token.
type NewToken struct {
	Role    string `json:"role"`    // "": who asks
	Expires string `json:"expires"` // a duration such as 720h
	Comment string `json:"comment,omitempty"`
}

// may refuses whoever is neither a superuser nor the role that a token is of. Errors: Denied.
func (v visitor) may(role string) error {
	if v.role.Superuser || v.role.Name == role {
		return nil
	}
	return errs.New(errs.Denied, "only a superuser can manage the tokens of other roles")
}

func (d *handler) listTokens(w http.ResponseWriter, r *http.Request) {
	users, out := d.o.Gate.Store.Current(), []Token{}
	for _, t := range users.Tokens() {
		if role := users.RoleByOID(t.Role); role != nil && visitorOf(r).may(role.Name) == nil {
			out = append(out, Token{t.ID, role.Name, t.Made, t.Expires, t.Comment, "", t.Parent})
		}
	}
	answer(w, http.StatusOK, out)
}

func (d *handler) createToken(w http.ResponseWriter, r *http.Request) {
	var want NewToken
	var lifetime time.Duration
	who := visitorOf(r)
	err := read(w, r, &want)
	want.Role = cmp.Or(want.Role, who.role.Name)
	if err == nil {
		err = who.may(want.Role)
	}
	if err == nil {
		if lifetime, err = time.ParseDuration(want.Expires); err != nil {
			err = errs.New(errs.Invalid, "expires must be a duration such as 720h, not %q", want.Expires)
		}
	}
	var text string
	var t access.Token
	if err == nil {
		text, t, err = d.o.Gate.Store.DeriveToken(r.Context(), who.token, want.Role, want.Comment, lifetime)
	}
	if err != nil {
		refuse(w, r, err)
		return
	}
	d.o.Gate.NoteRequest(r.Context(), ListenerName, "token", fmt.Sprintf("created token %s of role %q, until %s", t.ID, want.Role, t.Expires.Format(time.RFC3339)))
	answer(w, http.StatusCreated, Token{t.ID, want.Role, t.Made, t.Expires, t.Comment, text, t.Parent})
}

func (d *handler) revokeToken(w http.ResponseWriter, r *http.Request) {
	users, id := d.o.Gate.Store.Current(), r.PathValue("id")
	err := visitorOf(r).may("")
	for _, t := range users.Tokens() {
		if role := users.RoleByOID(t.Role); t.ID == id && role != nil {
			err = visitorOf(r).may(role.Name)
		}
	}
	if err == nil {
		err = d.o.Gate.Store.RevokeToken(r.Context(), id)
	}
	if err != nil {
		refuse(w, r, err)
		return
	}
	d.o.Gate.NoteRequest(r.Context(), ListenerName, "token", "revoked token "+id)
	w.WriteHeader(http.StatusNoContent)
}
