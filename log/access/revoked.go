package access

import (
	"maps"
	"reflect"
	"strings"

	"github.com/miracledb/miracledb/log"
)

// LogoutPrefix begins the names of the properties that list the ended browser sessions of each role.
const LogoutPrefix = "logout/"

// Revocations are what RepeatRevocations has changed.
type Revocations struct {
	// Tokens are the ids of the removed tokens.
	Tokens []string
	// Disabled are the roles that have lost LOGIN, and Passwords those that have got their later password.
	Disabled, Passwords []string
}

// RepeatRevocations changes the restored properties of a log so that no credential works again that its later properties have ended. It
// grants nothing and removes no role, because privileges are part of what is restored.
func RepeatRevocations(restored, later map[string][]byte, done *Revocations) error {
	then, now := read(&log.Properties{Values: restored}), read(&log.Properties{Values: later})
	set := map[string][]byte{}
	for _, t := range then.Tokens() {
		if _, ok := now.tokens[t.ID]; !ok || now.RoleByOID(t.Role) == nil {
			set[tokenPrefix+t.ID], done.Tokens = nil, append(done.Tokens, t.ID)
		}
	}
	for name, value := range later {
		if strings.HasPrefix(name, LogoutPrefix) {
			set[name] = value
		}
	}
	for _, r := range then.Roles() {
		if err := then.followLogin(set, r, now, done); err != nil {
			return err
		}
	}
	maps.Copy(restored, set)
	maps.DeleteFunc(restored, func(_ string, value []byte) bool { return value == nil })
	return nil
}

// followLogin adds to set the changes that let a role log in only as it can in a later Snapshot.
func (s *Snapshot) followLogin(set map[string][]byte, r *Role, later *Snapshot, done *Revocations) error {
	was := roleRecord{Role: *r.Clone(), PasswordMechanisms: r.mechanisms}
	next, now := was, later.RoleByOID(r.OID)
	switch {
	case now == nil:
		next.Login = false
	case len(later.users[now.Name]) == 0 && len(s.users[r.Name]) > 0 && r.OID != BootstrapOID:
		// The password is disabled and not removed, because a server without any password asks Kafka clients for none.
		next.Login = false
	default:
		next.Login, next.ValidUntil, next.PasswordMechanisms = r.Login && now.Login, now.ValidUntil, now.mechanisms
		if password := later.users[now.Name]; !reflect.DeepEqual(s.users[r.Name], password) {
			done.Passwords = append(done.Passwords, r.Name)
			if err := s.setPassword(set, r.Name, password); err != nil {
				return err
			}
		}
	}
	if next.Login != r.Login {
		done.Disabled = append(done.Disabled, r.Name)
	}
	if reflect.DeepEqual(next, was) {
		return nil
	}
	return next.set(set, r.Name)
}
