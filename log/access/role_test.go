package access

import (
	"context"
	"errors"
	"maps"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
)

func changeRoles(t *testing.T, s *Store, changes ...RoleChange) {
	t.Helper()
	if _, err := s.ChangeRoles(context.Background(), func(*Snapshot) ([]RoleChange, error) { return changes, nil }); err != nil {
		t.Fatal(err)
	}
}

func newPassword(t *testing.T, text string) Password {
	t.Helper()
	p, err := NewPassword(text)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func TestRoles(t *testing.T) {
	s := NewStore(&properties{})
	if first := s.Current().Role(Bootstrap); first == nil || !first.Superuser || !first.Login || first.OID != BootstrapOID || first.Password != nil {
		t.Fatalf("the first role: %+v", first)
	}
	until := time.Date(2030, 1, 2, 3, 4, 5, 0, time.UTC)
	ann, staff := NewRole("ann"), NewRole("staff")
	ann.Login, ann.ConnectionLimit, ann.ValidUntil, ann.Comment, ann.Settings = true, 3, &until, "writes", map[string]string{"timezone": "CET"}
	changeRoles(t, s, RoleChange{Name: "staff", Role: staff})
	ann.MemberOf = []Membership{{Role: s.Current().Role("staff").OID, Admin: true, Grantor: BootstrapOID}}
	changeRoles(t, s, RoleChange{Name: "ann", Role: ann, Password: newPassword(t, "secret")})

	now := s.Current()
	got := now.Role("ann")
	if got.OID < firstOID || now.RoleByOID(got.OID) != got || got.Password == nil || got.Password.Mechanism() != ScramSHA256 {
		t.Fatalf("%+v", got)
	}
	plain := got.Clone()
	plain.OID, plain.Key, plain.Password, plain.mechanisms = 0, "", nil, nil
	if !reflect.DeepEqual(plain, ann) {
		t.Errorf("%+v, want %+v", plain, ann)
	}
	for _, m := range []Mechanism{ScramSHA256, ScramSHA512} {
		if user, err := authenticate(t, s.Current(), m, "ann", "secret"); err != nil || user != "ann" {
			t.Errorf("%s at the Kafka door: %q, %v", m, user, err)
		}
	}

	// A new name keeps OID, password and members.
	renamed := got.Clone()
	changeRoles(t, s, RoleChange{Name: "ann"}, RoleChange{Name: "anna", Role: renamed})
	if now := s.Current().Role("anna"); s.Current().Role("ann") != nil || now.OID != got.OID || now.Password == nil || now.StorageKey() != got.StorageKey() {
		t.Errorf("renamed: %+v", now)
	}
	if _, err := authenticate(t, s.Current(), ScramSHA512, "anna", "secret"); err != nil {
		t.Error(err)
	}
	changeRoles(t, s, RoleChange{Name: "staff"})
	if now := s.Current().Role("anna"); len(now.MemberOf) != 0 || now.Password == nil {
		t.Errorf("after its group was dropped: %+v", now)
	}
	var names []string
	for _, r := range s.Current().Roles() {
		names = append(names, r.Name)
	}
	if want := []string{"anna", Bootstrap}; !slices.Equal(names, want) {
		t.Errorf("%v, want %v", names, want)
	}
}

// A password opens all doors, whoever sets it, also if it was stored without a role.
func TestPasswordOfRole(t *testing.T) {
	old := map[string][]byte{}
	for m, c := range newPassword(t, "old") {
		set := map[string][]byte{}
		if err := (&Snapshot{}).setPassword(set, "ann", Password{m: c}); err != nil {
			t.Fatal(err)
		}
		maps.Copy(old, set)
	}
	s := NewStore(&properties{all: log.Properties{Values: old}})
	ann := s.Current().Role("ann")
	if ann == nil || !ann.Login || ann.Password == nil || !s.Current().proves("ann", "old") || len(s.Current().Credentials("ann")) != 2 {
		t.Fatalf("a user of an earlier release: %+v", ann)
	}
	// Another attribute changes nothing of that, and the role stays the same one.
	next := ann.Clone()
	next.CreateDB = true
	changeRoles(t, s, RoleChange{Name: "ann", Role: next})
	if now := s.Current().Role("ann"); now.OID != ann.OID || !now.Password.Same(ann.Password) || len(s.Current().Credentials("ann")) != 2 {
		t.Fatalf("%+v", now)
	}
	// Kafka's way to set one mechanism: the other one's old password stays where it was.
	addUser(t, s, ScramSHA512, "ann", "new")
	if now := s.Current().Role("ann"); now.Password == nil || now.Password.Mechanism() != ScramSHA512 || !now.Password.matches(ScramSHA512, "new") {
		t.Fatalf("%+v", now)
	}
	changeRoles(t, s, RoleChange{Name: "ann", Role: next, Password: Password{}})
	if now := s.Current().Role("ann"); now.Password != nil || !now.Login || s.Current().HasUsers() {
		t.Fatalf("PASSWORD NULL: %+v", now)
	}
	// Who loses the password by Kafka's way is not to come in without one.
	addUser(t, s, ScramSHA256, "ann", "new")
	addUser(t, s, ScramSHA256, Bootstrap, "new")
	gone := []CredentialChange{{"ann", ScramSHA256, nil}, {Bootstrap, ScramSHA256, nil}, {"ann", ScramSHA256, nil}}
	faults, err := s.AlterCredentials(context.Background(), gone)
	if err != nil || faults[0] != nil || faults[1] != nil || !errors.Is(faults[2], ErrNoCredential) {
		t.Fatal(faults, err)
	}
	if now := s.Current(); now.Role("ann").Login || !now.Role(Bootstrap).Login || now.HasUsers() {
		t.Errorf("%+v", now.Role("ann"))
	}
}

func TestRolesThatCannotBe(t *testing.T) {
	s := NewStore(&properties{})
	weak := NewRole(Bootstrap)
	weak.OID = BootstrapOID
	for state, c := range map[string]RoleChange{
		"42704": {Name: "ann"}, "2BP01": {Name: Bootstrap}, "0A000": {Name: Bootstrap, Role: weak}, "": {Role: NewRole("")},
	} {
		var e *errs.Error
		_, err := s.ChangeRoles(context.Background(), func(*Snapshot) ([]RoleChange, error) { return []RoleChange{c}, nil })
		if !errors.As(err, &e) || string(e.State) != state {
			t.Errorf("%+v: %v, want %s", c, err, state)
		}
	}
	if _, err := NewPassword(""); err == nil {
		t.Error("an empty password was taken")
	}
}

// A verifier written by PostgreSQL is taken as it is, and given back so. What only looks like one is a password.
func TestVerifier(t *testing.T) {
	c, err := NewCredential(ScramSHA256, "pencil", MinIterations)
	if err != nil {
		t.Fatal(err)
	}
	p := newPassword(t, c.Verifier())
	if got := p[ScramSHA256]; len(p) != 1 || got.Verifier() != c.Verifier() || !got.matches(ScramSHA256, "pencil") {
		t.Errorf("%v", p)
	}
	for _, text := range []string{"SCRAM-SHA-256$4096:x$y:z", "SCRAM-SHA-256$", c.Verifier() + "="} {
		if p := newPassword(t, text); !p[ScramSHA256].matches(ScramSHA256, text) {
			t.Errorf("%q is no password", text)
		}
	}
}

func TestUndoRestoresEveryCredential(t *testing.T) {
	ann := NewRole("ann")
	ann.Login = true
	for name, change := range map[string]RoleChange{
		"drop":     {Name: "ann"},
		"password": {Name: "ann", Role: ann, Password: newPassword(t, "other")},
	} {
		s := NewStore(&properties{})
		changeRoles(t, s, RoleChange{Name: "ann", Role: ann, Password: newPassword(t, "secret")})
		undo, err := s.ChangeRoles(t.Context(), func(*Snapshot) ([]RoleChange, error) { return []RoleChange{change}, nil })
		if err != nil {
			t.Fatal(err)
		}
		expectLogin := func(password string) {
			t.Helper()
			if err := s.UndoRoles(t.Context(), undo); err != nil {
				t.Fatal(err)
			}
			for _, m := range []Mechanism{ScramSHA256, ScramSHA512} {
				if _, err := authenticate(t, s.Current(), m, "ann", password); err != nil {
					t.Errorf("%s, %s, %s: %v", name, m, password, err)
				}
			}
		}
		expectLogin("secret")
		changeRoles(t, s, RoleChange{Name: "ann", Role: ann, Password: newPassword(t, "later")})
		expectLogin("later")
	}
}
