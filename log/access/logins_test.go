package access

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

var office = netip.MustParseAddr("192.0.2.1")

func withUsers(t *testing.T, names ...string) *Gate {
	t.Helper()
	g, password := NewGate(NewStore(&properties{}), nil), newPassword(t, "secret")
	for _, name := range names {
		r := NewRole(name)
		r.Login = true
		changeRoles(t, g.Store, RoleChange{Name: name, Role: r, Password: password})
	}
	return g
}

func logIn(t *testing.T, g *Gate, name, password string) error {
	_, _, err := g.Password(t.Context(), Visit{Name: name, From: office}, password)
	return err
}

func isLimited(err error) bool { _, ok := WaitOf(err); return ok }

// Neither a remembered password, nor logins in between, nor many guesses at once give more than five answers.
func TestGuessesAreLimited(t *testing.T) {
	g := withUsers(t, "ann")
	for range 3 {
		if logIn(t, g, "ann", "secret") != nil || !errors.Is(logIn(t, g, "ann", "wrong"), ErrAuthentication) {
			t.Fatal("the first tries are not examined")
		}
		g.Entered(Visit{Name: "ann", From: office}, "ann")
	}
	var examined atomic.Int32
	var guessers sync.WaitGroup
	for i := range 40 {
		guessers.Go(func() {
			if !isLimited(logIn(t, g, "ann", fmt.Sprint(i))) {
				examined.Add(1)
			}
		})
	}
	guessers.Wait()
	if n := examined.Load(); n != 2 {
		t.Errorf("%d more guesses were examined, want 2", n)
	}
	if err := logIn(t, g, "ann", "secret"); !isLimited(err) {
		t.Errorf("the right password over the limit: %v", err)
	}
	if err := g.Try(Visit{Name: "ann", From: office, Renews: true}); err != nil {
		t.Errorf("a renewal: %v", err)
	}
}

func TestFailuresLockNobodyElseOut(t *testing.T) {
	g := withUsers(t, "ann", "token")
	for i := range 300 {
		g.Failed(Visit{Name: fmt.Sprint("user", i), From: office}, ErrAuthentication)
		if _, err := g.Token(Visit{From: office}, "mdb_old_token"); err == nil {
			t.Fatal("an invalid token is accepted")
		}
	}
	for _, name := range []string{"ann", "token"} {
		if err := logIn(t, g, name, "secret"); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	local := netip.MustParseAddr("127.0.0.1")
	for range failuresOfName {
		g.Failed(Visit{Name: "ann", From: local, Proxy: local}, ErrAuthentication)
	}
	if err := g.Try(Visit{Name: "ann", From: local}); err != nil {
		t.Errorf("after a proxy has named this machine: %v", err)
	}
}

// opened lists what a password opens: the password as such, PLAIN, and Kafka's two SCRAM mechanisms.
func opened(t *testing.T, s *Store, password string) string {
	t.Helper()
	var ways []string
	users := s.Current()
	if users.proves("ann", password) {
		ways = append(ways, "http")
	}
	if _, ok := (&Exchange{users: users}).plain("\x00ann\x00" + password); ok {
		ways = append(ways, "plain")
	}
	for _, m := range []Mechanism{ScramSHA256, ScramSHA512} {
		if user, _ := authenticate(t, users, m, "ann", password); user == "ann" {
			if ways = append(ways, string(m[10:])); m == ScramSHA256 && users.opens("ann", m) {
				ways = append(ways, "sql")
			}
		}
	}
	return strings.Join(ways, " ")
}

func TestOnlyTheNewestPassword(t *testing.T) {
	g := withUsers(t, "ann")
	s := g.Store
	want := func(password, ways string) {
		t.Helper()
		if got := opened(t, s, password); got != ways {
			t.Errorf("%q opens %q, want %q", password, got, ways)
		}
	}
	want("secret", "http plain 256 sql 512")
	addUser(t, s, ScramSHA256, "ann", "second")
	want("secret", "512")
	want("second", "http plain 256 sql")
	addUser(t, s, ScramSHA512, "ann", "third")
	want("secret", "")
	want("second", "256")
	want("third", "http plain 512")
	if faults, err := s.AlterCredentials(t.Context(), []CredentialChange{{"ann", ScramSHA512, nil}}); err != nil || faults[0] != nil {
		t.Fatal(faults, err)
	}
	want("second", "256")
	if _, open := g.Identify(Visit{Name: "ann", From: netip.IPv6Loopback()}); open {
		t.Error("without its newest credential the role needs no password")
	}
	changeRoles(t, s, RoleChange{Name: "ann", Role: s.Current().Role("ann").Clone(), Password: newPassword(t, "m²\u00a0１")})
	want("second", "")
	want("m²\u00a0１", "http plain 256 sql 512")
	want(Prepare("m²\u00a0１"), "http plain 256 sql 512")
}

func TestSecretsFromADump(t *testing.T) {
	verifier := func(m Mechanism, iterations int) string {
		salted, err := saltPassword(m, "secret", []byte("salt"), min(iterations, 20_000))
		if err != nil {
			t.Fatal(err)
		}
		k := keysOf(m, salted)
		return Credential{Salt: []byte("salt"), Iterations: iterations, StoredKey: k.StoredKey, ServerKey: k.ServerKey}.Verifier()
	}
	for _, text := range []string{verifier(ScramSHA256, 20_000), verifier(ScramSHA256, 10), verifier(ScramSHA512, 4096)} {
		g := withUsers(t, "ann")
		changeRoles(t, g.Store, RoleChange{Name: "ann", Role: g.Store.Current().Role("ann").Clone(), Password: newPassword(t, text)})
		if logIn(t, g, "ann", "secret") != nil || logIn(t, g, "ann", text) == nil {
			t.Errorf("%s is not the secret of its password", text)
		}
	}
	for _, text := range []string{"md5" + strings.Repeat("0a", 16), verifier(ScramSHA256, 600_000), "a\x00b", strings.Repeat("x", maxPassword+1)} {
		if _, err := NewPassword(text); err == nil {
			t.Errorf("%.60q is accepted", text)
		}
	}
}

func TestTokensEnd(t *testing.T) {
	for name, end := range map[string]func(s *Store, first Token) error{
		"revoked": func(s *Store, first Token) error { return s.RevokeToken(t.Context(), first.ID) },
		"dropped": func(s *Store, _ Token) error { changeRoles(t, s, RoleChange{Name: "ann"}); return nil },
		"deleted": func(s *Store, _ Token) error {
			_, err := s.AlterCredentials(t.Context(), []CredentialChange{{"ann", ScramSHA256, nil}, {"ann", ScramSHA512, nil}})
			return err
		},
	} {
		g := withUsers(t, "ann", "bob")
		other, _, _ := g.Store.CreateToken(t.Context(), "bob", "", time.Hour)
		text, first, _ := g.Store.CreateToken(t.Context(), "ann", "", time.Hour)
		chain, last := []string{text}, first
		for {
			text, next, err := g.Store.DeriveToken(t.Context(), last.ID, "bob", "", 1000*time.Hour)
			if err != nil {
				break
			}
			if role, err := g.Token(Visit{}, text); err != nil || role.Name != "bob" || !next.Expires.Equal(first.Expires) {
				t.Fatalf("%+v: %v", next, err)
			}
			chain, last = append(chain, text), next
		}
		if err := end(g.Store, first); err != nil || len(chain) != maxAncestors+1 {
			t.Fatal(len(chain), err)
		}
		addUser(t, g.Store, ScramSHA256, "ann", "again")
		for i, text := range chain {
			if _, err := g.Token(Visit{}, text); err == nil {
				t.Errorf("%s: generation %d is valid", name, i)
			}
		}
		if _, err := g.Token(Visit{}, other); err != nil {
			t.Errorf("%s: an unrelated token: %v", name, err)
		}
	}
}

func TestRatesSlowTheOffenderAlone(t *testing.T) {
	g := withUsers(t, "flood", "ann")
	g.SetLimits(Limits{User: 1, Address: 1, CountOnly: true})
	for range 1000 {
		g.Charge("x", "flood", office)
	}
	g.SetLimits(Limits{User: 1, Address: 1})
	if wait := g.Charge("x", "flood", office); wait > 2*time.Second {
		t.Errorf("counting has left a debt of %v", wait)
	}
	g.SetLimits(Limits{Address: 100})
	for range 10_000 {
		g.Charge("x", "flood", office)
	}
	for range 40 {
		if err := g.SpendShare("x", "ann", office); err != nil {
			t.Fatalf("the neighbour: %v", err)
		}
	}
	if g.SpendShare("x", "flood", office) == nil {
		t.Error("the debtor is not refused")
	}
}

// Several roles at an address get its rate together, and not each.
func TestSharesAddUp(t *testing.T) {
	g := NewGate(NewStore(&fixed{}), nil)
	const rate = 1000
	g.SetLimits(Limits{Address: rate})
	began, passed := time.Now(), 0
	for i := range 20_000 {
		if g.SpendShare("x", fmt.Sprint(i%10), office) == nil {
			passed++
		}
	}
	if most := 2 * rate * (1 + time.Since(began).Seconds()); passed < rate/2 || float64(passed) > most {
		t.Errorf("%d requests have passed, want %d to %.0f", passed, rate/2, most)
	}
}
