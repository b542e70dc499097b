package studio_test

import (
	"bytes"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/miracledb/miracledb/internal/testenv"
)

// TestBuiltFilesAreNew builds the source again: what is committed in web/dist must be what it gives.
func TestBuiltFilesAreNew(t *testing.T) {
	if testing.Short() {
		t.Skip("builds the pages")
	}
	node, modules := testenv.NodeProject(t, "web")
	dir := filepath.Join(t.TempDir(), "studio", "web")
	const client = "../../clients/typescript"
	if err := os.CopyFS(filepath.Join(dir, client, "src"), os.DirFS(filepath.Join("web", client, "src"))); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"src", "public", "index.html", "package.json", "svelte.config.js", "tsconfig.json", "vite.config.ts", client + "/package.json", client + "/tsconfig.json"} {
		from := filepath.Join("web", name)
		info, err := os.Stat(from)
		if err == nil && info.IsDir() {
			err = os.CopyFS(filepath.Join(dir, name), os.DirFS(from))
		} else if err == nil {
			var b []byte
			if b, err = os.ReadFile(from); err == nil {
				err = os.WriteFile(filepath.Join(dir, name), b, 0o644)
			}
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Symlink(filepath.Join(modules, "node_modules"), filepath.Join(dir, "node_modules")); err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{{"node_modules/svelte-check/bin/svelte-check", "--fail-on-warnings"}, {"node_modules/vite/bin/vite.js", "build"}} {
		cmd := exec.CommandContext(t.Context(), node, args...)
		cmd.Dir = dir
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", args[0], err, out)
		}
	}
	want, got := contents(t, filepath.Join(dir, "dist")), contents(t, "web/dist")
	for name := range got {
		if _, ok := want[name]; !ok {
			t.Errorf("web/dist/%s is built no more", name)
		}
	}
	for name, b := range want {
		if !bytes.Equal(b, got[name]) {
			t.Errorf("web/dist/%s is stale: cd connectors/studio/web && npm ci && npm run build", name)
		}
	}
}

func contents(t *testing.T, dir string) map[string][]byte {
	t.Helper()
	all := map[string][]byte{}
	err := fs.WalkDir(os.DirFS(dir), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		all[name], err = os.ReadFile(filepath.Join(dir, name))
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}
