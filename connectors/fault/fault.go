// Package fault defines how HTTP reports an error: its status, the same on every route, and its parts as JSON.
//
// It deliberately knows no route.
package fault

import (
	"encoding/json"
	"errors"
	"net/http"
	"strings"

	"github.com/danielgtaylor/huma/v2"
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/sql/pgwire"
	"github.com/miracledb/miracledb/sql/txn"
)

// Status maps an error to HTTP. A canceled statement does not get 408, which says that the request has not arrived: browsers send it again.
func Status(err error) int {
	var e *errs.Error
	if errors.As(err, &e) {
		switch {
		case e.State == codes.QueryCanceled:
			return http.StatusBadRequest
		case strings.HasPrefix(string(e.State), "53"): // the server lacks something now, such as room for another session
			return http.StatusServiceUnavailable
		}
	}
	switch errs.KindOf(err) {
	case errs.Invalid:
		return http.StatusBadRequest
	case errs.NotFound, errs.Unsupported:
		return http.StatusNotFound
	case errs.Conflict, errs.Constraint, errs.Exists:
		return http.StatusConflict
	case errs.Limit:
		return http.StatusRequestEntityTooLarge
	case errs.Denied:
		return http.StatusForbidden
	case errs.Unavailable, errs.Unknown:
		return http.StatusServiceUnavailable
	case errs.Canceled:
		return http.StatusBadRequest
	}
	return http.StatusInternalServerError
}

// Detail is an error in streaming answers, whose status has gone before it.
type Detail struct {
	Code            string `json:"code" doc:"SQLSTATE" example:"42703"`
	Message         string `json:"message"`
	Detail          string `json:"detail,omitempty"`
	Hint            string `json:"hint,omitempty"`
	Position        int    `json:"position,omitempty" doc:"1-based character position in the request's sql"`
	CurrentRevision *int64 `json:"current_revision,omitempty" doc:"of the key whose events are in conflict with an append"`
}

// Of returns an error's parts.
func Of(err error) Detail {
	var e *errs.Error
	if !errors.As(err, &e) {
		return Detail{Code: string(codes.Internal), Message: err.Error()}
	}
	d := Detail{Code: string(pgwire.State(e)), Message: err.Error(), Detail: e.Detail, Hint: e.Hint, Position: e.Position}
	if current, ok := errors.AsType[txn.StaleRevision](err); ok {
		d.CurrentRevision = new(int64(current))
	}
	return d
}

// Problem is an error response (RFC 9457), extended by the fields of a PostgreSQL error.
type Problem struct {
	huma.ErrorModel
	Code            string        `json:"code,omitempty" doc:"SQLSTATE" example:"42703"`
	Hint            string        `json:"hint,omitempty"`
	Position        int           `json:"position,omitempty" doc:"1-based character position in the request's sql"`
	CurrentRevision *int64        `json:"current_revision,omitempty" doc:"of the key whose events are in conflict with an append"`
	Notices         []QueryNotice `json:"notices,omitempty" doc:"the warnings and notices that preceded the error"`
}

// QueryNotice is a sql.Notice in an answer.
type QueryNotice struct {
	Severity string `json:"severity" example:"NOTICE"`
	Code     string `json:"code,omitempty"`
	Message  string `json:"message"`
	Detail   string `json:"detail,omitempty"`
	Hint     string `json:"hint,omitempty"`
}

// Notices converts a session's notices.
func Notices(list []sql.Notice) (out []QueryNotice) {
	for _, n := range list {
		out = append(out, QueryNotice{n.Severity, n.State, n.Message, n.Detail, n.Hint})
	}
	return out
}

func init() {
	// What huma finds wrong with a request has the same form.
	make := huma.NewError
	huma.NewError = func(status int, message string, details ...error) huma.StatusError {
		p := &Problem{}
		if m, ok := make(status, message, details...).(*huma.ErrorModel); ok {
			p.ErrorModel = *m
		}
		return p
	}
}

// New returns the answer to an error.
func New(err error) *Problem {
	d, status := Of(err), Status(err)
	p := &Problem{ErrorModel: huma.ErrorModel{Title: http.StatusText(status), Status: status, Detail: d.Message}, Code: d.Code, Hint: d.Hint, Position: d.Position}
	p.CurrentRevision = d.CurrentRevision
	var e *errs.Error
	if !errors.As(err, &e) {
		return p
	}
	add := func(message, location string, value any) {
		p.Errors = append(p.Errors, &huma.ErrorDetail{Message: message, Location: location, Value: value})
	}
	if e.State != "" {
		add("SQLSTATE", "", string(e.State))
	}
	if e.Detail != "" {
		add(e.Detail, "detail", nil)
	}
	if e.Hint != "" {
		add(e.Hint, "hint", nil)
	}
	if e.Position > 0 {
		add("position in the statement", "", e.Position)
	}
	return p
}

// Write answers a request with an error.
func Write(w http.ResponseWriter, err error) { New(err).Write(w) }

// Write answers a request with the problem.
func (p *Problem) Write(w http.ResponseWriter) {
	b, merr := json.Marshal(p)
	if merr != nil {
		p.Status = http.StatusInternalServerError
	}
	w.Header().Set("Content-Type", "application/problem+json")
	w.WriteHeader(p.Status)
	_, _ = w.Write(append(b, '\n'))
}
