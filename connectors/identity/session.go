package identity

import (
	"encoding/json"
	"fmt"
	"net/http"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
)

// maxLogin bounds the bodies of this package's routes.
const maxLogin = 16 << 10

// cookieName is the cookie's: browsers keep those of all ports of a host together.
func (d *handler) cookieName() string { return fmt.Sprintf("miracledb_%.8s", d.o.Sessions.Cluster()) }

func (d *handler) cookie(r *http.Request) string {
	c, err := r.Cookie(d.cookieName())
	if err != nil {
		return ""
	}
	return c.Value
}

func (d *handler) setCookie(w http.ResponseWriter, r *http.Request, value string) {
	http.SetCookie(w, &http.Cookie{Name: d.cookieName(), Value: value, Path: "/", HttpOnly: true, SameSite: http.SameSiteStrictMode,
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
	d.endSession(r)
	d.setCookie(w, r, d.o.Sessions.issue(r.Context(), session{role: v.role.OID, began: time.Now().UnixNano()}, v.role))
	v.by = "session"
	answer(w, http.StatusOK, v.account())
}

func (d *handler) endSession(r *http.Request) {
	if s, role := d.o.Sessions.find(r.Context(), d.cookie(r), d.o.Gate.Store.Current()); role != nil {
		d.o.Sessions.end(r.Context(), s)
	}
}

func (d *handler) logout(w http.ResponseWriter, r *http.Request) {
	d.endSession(r)
	if d.cookie(r) != "" { // without any cookie, the user's other tabs could go on as the superuser of this machine
		d.setCookie(w, r, "ended")
	}
	w.WriteHeader(http.StatusNoContent)
}

func (d *handler) me(w http.ResponseWriter, r *http.Request) {
	answer(w, http.StatusOK, visitorOf(r).account())
}
