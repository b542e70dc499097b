package cli

import (
	"strings"
	"testing"
)

func TestTokensOfPrograms(t *testing.T) {
	_, stop := server(t)
	defer stop()
	must(t, "user", "create", "ann", "--new-password-file", password(t, "ann's"))
	text := strings.TrimSpace(must(t, "token", "create", "--role", "ann", "--expires", "30d", "--comment", "nightly"))
	if !strings.HasPrefix(text, "mdb_") {
		t.Fatalf("the token: %q", text)
	}
	t.Setenv("MIRACLEDB_TOKEN", text)
	list := must(t, "token", "list")
	if !strings.Contains(list, "nightly") || strings.Contains(list, text) {
		t.Errorf("the list: %s", list)
	}
	id := strings.Split(text, "_")[1]
	must(t, "token", "revoke", id)
	if code, _, says := call(t, "token", "list"); code != 1 || !strings.Contains(says, "unknown, expired or revoked") || !strings.Contains(says, "--user") {
		t.Errorf("by a revoked token: %d %s", code, says)
	}
	t.Setenv("MIRACLEDB_TOKEN", "")
	if code, _, says := call(t, "token", "revoke", id); code != 1 || !strings.Contains(says, "there is no token") {
		t.Errorf("revoked twice: %d %s", code, says)
	}
	if code, _, says := call(t, "token", "create", "--expires", "soon"); code != 2 || !strings.Contains(says, "30d") {
		t.Errorf("no duration: %d %s", code, says)
	}
}

// A lost password is replaced while the server does not run.
func TestUserCreateOffline(t *testing.T) {
	data, stop := server(t)
	must(t, "user", "create", "miracledb", "--new-password-file", password(t, "lost"))
	if code, _, says := call(t, "user", "create", "miracledb", "--data", data, "--new-password-file", password(t, "new")); code != 1 || !strings.Contains(says, "is using") {
		t.Errorf("while the server runs: %d %s", code, says)
	}
	stop()
	must(t, "user", "create", "miracledb", "--data", data, "--new-password-file", password(t, "new"))
	stop = serverOn(t, data)
	defer stop()
	must(t, "topic", "list", "--user", "miracledb", "--password-file", password(t, "new"))
	if out := must(t, "sql", "--password-file", password(t, "new"), "SELECT current_user"); !strings.Contains(out, "miracledb") {
		t.Error(out)
	}
	if code, _, _ := call(t, "sql", "--password-file", password(t, "lost"), "SELECT 1"); code == 0 {
		t.Error("the lost password opens the door")
	}
}
