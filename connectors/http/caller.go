package http

import (
	"cmp"
	"context"
	"errors"

	"github.com/miracledb/miracledb/connectors/identity"
	"github.com/miracledb/miracledb/log/access"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/sql/auth"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// caller is the user whose request this is: the role of its session.
func caller(ctx context.Context) string { return cmp.Or(access.RoleOf(ctx), "miracledb") }

// ownerKey identifies the caller in all that is kept for it: its history, saved queries, answers and running queries. A name would also
// stand for a later role.
func ownerKey(ctx context.Context) string { return cmp.Or(access.StorageKeyOf(ctx), caller(ctx)) }

// sessionOf describes the session of a request.
func sessionOf(ctx context.Context, application string) sql.Options {
	client := access.ClientOf(ctx)
	return sql.Options{User: caller(ctx), Claims: identity.ClaimsOf(ctx), Remote: client.Remote(), TLS: client.TLS, Mark: markOf(ctx),
		Settings: map[string]string{"application_name": application}}
}

// Viewer decides what a status report shows the role that asks for it.
type Viewer struct {
	sql.Caller
	guard *auth.Guard
}

// viewer is the Viewer of a request.
func (o *Options) viewer(ctx context.Context) (Viewer, error) {
	c, err := o.Caller(caller(ctx))
	return Viewer{c, o.Guard}, err
}

// Superuser reports whether the role is one.
func (v Viewer) Superuser() bool { return v.guard.Superuser(v.Role) }

// Monitors reports whether the role sees the whole server's status: names, sizes and paths, but no values of rows.
func (v Viewer) Monitors() bool { return v.guard.Monitors(v.Role) }

// Sees reports whether a relation is listed.
func (v Viewer) Sees(rel *catalog.Relation) bool { return v.guard.Sees(v.Role, rel) }

// SeesTopic reports whether a topic is listed.
func (v Viewer) SeesTopic(name string) bool { return v.guard.SeesTopic(v.Role, name) }

func (v Viewer) reads(rel *catalog.Relation) bool {
	return v.guard.Allowed(v.Role, rel, catalog.Select) == nil
}

// measures reports whether the role sees a relation's size and activity.
func (v Viewer) measures(rel *catalog.Relation) bool { return v.Monitors() || v.reads(rel) }

// Reason is the text of the error that has stopped a view; "" for nil. It may quote a row, so it is for roles that may read the view.
func (v Viewer) Reason(view *catalog.Relation, err error) string {
	switch {
	case err == nil:
		return ""
	case v.reads(view):
		return err.Error()
	}
	return "the reason is shown to roles that may read the view"
}

// Failure describes the fault because of which a view cannot be read; "" when there is none.
func (v Viewer) Failure(at *version.Version, view *catalog.Relation) string {
	var f *version.Failure
	switch {
	case !errors.As(at.Failure(view), &f):
		return ""
	case v.reads(view):
		return f.Cause(v.reads)
	}
	return v.Reason(view, f)
}
