package schemachange

import (
	"context"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log/access"
	"github.com/miracledb/miracledb/sql/auth"
)

// CommitRoles stores the transaction's changes of roles in the log. The caller then commits the rest, and calls one of the result's methods.
func (s *Changer) CommitRoles(ctx context.Context) (StoredRoles, error) {
	if s.defining == nil {
		return StoredRoles{}, nil
	}
	before, after := s.defining.base, s.defining
	forth := differences(before, after.roles, after.passwords)
	if len(forth) == 0 {
		return StoredRoles{}, nil
	}
	store := s.db.o.Access
	written, err := store.ChangeRoles(ctx, func(now *access.Snapshot) ([]access.RoleChange, error) { return forth, overtaken(before, now, forth) })
	if err != nil {
		return StoredRoles{}, err
	}
	return StoredRoles{store, written}, nil
}

// StoredRoles are the changes of roles that a committing transaction has stored. The zero value has none.
type StoredRoles struct {
	store   *access.Store
	written access.RoleUndo
}

// Undo takes the changes back, because the rest of the commit has failed.
func (r StoredRoles) Undo(ctx context.Context) {
	if r.store != nil {
		_ = r.store.UndoRoles(context.WithoutCancel(ctx), r.written)
	}
}

// Postdate lets new roles and memberships begin after the transaction's append. If that fails, they begin where they did take effect.
func (r StoredRoles) Postdate(ctx context.Context) {
	if r.store != nil {
		_ = r.store.Postdate(ctx, r.written)
	}
}

// overtaken fails with 40001 if Kafka's admin call has changed or created one of the roles that a transaction is about to write.
func overtaken(before *auth.Roles, now *access.Snapshot, changes []access.RoleChange) error {
	for _, c := range changes {
		if c.Role == nil {
			continue
		}
		was, named := before.ByOID(c.Role.OID), now.Role(c.Name)
		wasChanged := was != nil && !was.SameLogin(now.RoleByOID(was.OID))
		wasCreated := named != nil && before.ByOID(named.OID) == nil
		if wasChanged || wasCreated {
			return errs.SQL(codes.SerializationFailure, "could not serialize access due to a concurrent change of role %q", c.Name).
				WithHint("Its credentials were changed through Kafka meanwhile. Run the transaction again.")
		}
	}
	return nil
}

// differences returns the changes that turn the roles before into the roles after.
func differences(before, after *auth.Roles, passwords map[uint32]access.Password) (out []access.RoleChange) {
	for _, old := range before.List() {
		if now := after.ByOID(old.OID); now == nil || now.Name != old.Name {
			out = append(out, access.RoleChange{Name: old.Name})
		}
	}
	for _, now := range after.List() {
		password, set := passwords[now.OID]
		if old := before.ByOID(now.OID); !auth.Reserved(now.Name) && (old != now || set) {
			out = append(out, access.RoleChange{Name: now.Name, Role: now, Password: password})
		}
	}
	return out
}
