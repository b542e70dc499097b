package backup_test

import (
	"crypto/x509/pkix"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/backup"
	"github.com/miracledb/miracledb/internal/certs"
	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/log/access"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

func TestACopyIsProtectedLikeItsOriginal(t *testing.T) {
	t.Parallel()
	if nodetest.OverKafka() {
		t.Skip("a server with --brokers has no branches")
	}
	repo := fixture.NewRepo(t)
	var files certs.Options
	files.Cert, files.Key = testenv.NewAuthority(t).Issue(pkix.Name{CommonName: "server"})
	secure := func(data string) node.Config {
		return node.Config{Data: data, Secure: true, TLS: files, BootstrapUser: "miracledb", BootstrapPassword: "secret"}
	}
	s := nodetest.Start(t)
	nodetest.Exec(t, s.Connect(t), "CREATE TABLE t AS SELECT 1")
	unprotected := time.Now()
	fixture.BackUp(t, s, repo)
	s.Stop(t)
	s = nodetest.StartWith(t, secure(s.Data))
	fixture.BackUp(t, s, repo)
	branch := t.TempDir()
	_, err := s.Branch(t.Context(), branch, nil)
	fixture.MustSucceed(t, err)

	latest, early := fixture.MustRestore(t, repo, time.Time{}), fixture.MustRestore(t, repo, unprotected)
	for _, data := range []string{latest, early, branch} {
		for missing, c := range map[string]node.Config{"with --secure, --tls-cert": {Data: data}, "with --secure": {Data: data, TLS: files}} {
			if err := openError(c); err == nil || !strings.HasSuffix(err.Error(), missing) {
				t.Fatalf("want a refusal that ends with %q, got %v", missing, err)
			}
		}
	}
	fixture.MustSucceed(t, openError(secure(latest)))
	fixture.MustSucceed(t, openError(node.Config{Data: early, Insecure: true}))
	nodetest.Expect(t, fixture.ConnectAs(t, nodetest.StartOn(t, early), "miracledb"), "TABLE t", "1")
}

func TestARestoreRevivesNoLogin(t *testing.T) {
	t.Parallel()
	now, repo := clock.NewManual(fixture.NextHour()), fixture.NewRepo(t)
	s, c := fixture.StartAt(t, "", now)
	for _, role := range strings.Fields("kept rotated renamed dropped disabled expired cleared") {
		nodetest.Exec(t, c, "CREATE USER "+role+" PASSWORD 'old'")
	}
	store := access.NewStore(s.Log)
	tokens := map[string]string{}
	for name, role := range map[string]string{"kept": "kept", "revoked": "kept", "orphan": "dropped"} {
		text, _, err := store.CreateToken(t.Context(), role, "", time.Hour)
		fixture.MustSucceed(t, err)
		tokens[name] = text
	}
	nodetest.Exec(t, c, "CREATE TABLE t (n int)")
	target := mark(now)
	fixture.BackUp(t, s, repo)
	mark(now)
	fixture.MustSucceed(t, store.RevokeToken(t.Context(), access.TokenID(tokens["revoked"])))
	nodetest.Exec(t, c, "ALTER ROLE rotated PASSWORD 'new'", "ALTER ROLE renamed RENAME TO other", "ALTER ROLE other PASSWORD 'new'", "DROP ROLE dropped",
		"ALTER ROLE disabled NOLOGIN", "ALTER ROLE expired VALID UNTIL '2020-01-01'", "ALTER ROLE cleared PASSWORD NULL", "CREATE USER later PASSWORD 'new'")
	mark(now)
	fixture.BackUp(t, s, repo)

	admitted := func(s *nodetest.Server) string {
		var list []string
		for _, role := range strings.Fields("kept rotated renamed dropped disabled expired cleared later") {
			for _, password := range []string{"old", "new"} {
				if c, err := pgx.Connect(t.Context(), "postgres://"+role+":"+password+"@"+s.PG+"/miracledb?sslmode=disable"); err == nil {
					list = append(list, role+":"+password)
					fixture.MustSucceed(t, c.Close(t.Context()))
				}
			}
		}
		for _, name := range []string{"kept", "revoked", "orphan"} {
			if _, err := access.NewStore(s.Log).Current().TokenRole(access.TokenID(tokens[name])); err == nil {
				list = append(list, name)
			}
		}
		return strings.Join(list, " ")
	}
	for old, want := range map[bool]string{
		false: "kept:old rotated:new renamed:new kept",
		true:  "kept:old rotated:old renamed:old dropped:old disabled:old expired:old cleared:old kept revoked orphan",
	} {
		o := backup.RestoreOptions{Store: repo, Data: t.TempDir(), Target: backup.Target{Time: target}, WithOldLogins: old}
		r, err := node.Restore(t.Context(), o)
		fixture.MustSucceed(t, err)
		restored, c := fixture.StartAt(t, o.Data, now)
		if got := admitted(restored); got != want {
			t.Errorf("with old logins %v, the copy admits %q, want %q", old, got, want)
		}
		if says := strings.Join(r.Warnings, "\n"); strings.Contains(says, "cleared, disabled, dropped") == old {
			t.Errorf("with old logins %v: %s", old, says)
		}
		nodetest.Expect(t, c, "SELECT count(*) FROM pg_roles WHERE rolname = 'dropped'", "1")
	}
}
