package tidy

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/internal/testenv"
)

// ownProject matches the files that the tests of their directory type-check as a whole, with their own packages.
var ownProject = regexp.MustCompile(`^connectors/(studio/web/src|clients/typescript)/`)

var (
	webFile     = regexp.MustCompile(`\.([cm]?ts|tsx|svelte)$`)
	webTestFile = regexp.MustCompile(`\.(test|spec)\.|(^|/)(testdata|tests?)/`)
)

// TestWeb lints the TypeScript and Svelte files that web/unchecked.txt does not list, and checks the types of those that are not tests.
func TestWeb(t *testing.T) {
	unchecked, err := os.ReadFile("web/unchecked.txt")
	if err != nil {
		t.Fatal(err)
	}
	files := map[string]string{}
	err = fs.WalkDir(os.DirFS(root), ".", func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && (d.Name() == "node_modules" || d.Name() == ".git"): // in a worktree, .git is a file
			return fs.SkipDir
		case webFile.MatchString(path) && !slices.Contains(strings.Fields(string(unchecked)), path):
			text, err := os.ReadFile(filepath.Join(root, path))
			files[path] = string(text)
			return err
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if len(files) > 0 {
		if faults := checkWeb(t, files); faults != "" {
			t.Error(faults)
		}
	}
}

func TestWebChecksFindFaults(t *testing.T) {
	faults := checkWeb(t, map[string]string{
		"good.ts":      "export const n: number = 1\n",
		"mistyped.ts":  "export const n: number = 'one'\n",
		"Any.svelte":   "<script lang=\"ts\">\n  const { a }: { a: any } = $props()\n</script>\n{a}\n",
		"lax.test.ts":  "export function f(a) { return a }\n",
		"idle.test.ts": "const unused = 1\n",
	})
	for file, want := range map[string]bool{"good.ts": false, "mistyped.ts": true, "Any.svelte": true, "lax.test.ts": false, "idle.test.ts": true} {
		if strings.Contains(faults, file) != want {
			t.Errorf("a fault in %s: want %v\n%s", file, want, faults)
		}
	}
}

// checkWeb returns what ESLint and the type checker find in files, which are given by path.
func checkWeb(t *testing.T, files map[string]string) (faults string) {
	if testing.Short() {
		t.Skip("installs a linter")
	}
	node, modules := testenv.NodeModules(t, testenv.WebLint...)
	dir := t.TempDir()
	if err := os.Symlink(filepath.Join(modules, "node_modules"), filepath.Join(dir, "node_modules")); err != nil {
		t.Fatal(err)
	}
	if err := os.CopyFS(dir, os.DirFS("web")); err != nil {
		t.Fatal(err)
	}
	run := func(args ...string) {
		cmd := exec.Command(node, args...)
		cmd.Dir = dir
		if out, err := cmd.CombinedOutput(); err != nil {
			faults += args[0] + ": " + err.Error() + "\n" + string(out)
		}
	}
	for path, text := range files {
		path = filepath.Join(dir, path)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	run("node_modules/eslint/bin/eslint.js", "--max-warnings", "0", ".")
	sources := 0
	for path := range files {
		if !webTestFile.MatchString(path) && !ownProject.MatchString(path) {
			sources++
		} else if err := os.Remove(filepath.Join(dir, path)); err != nil {
			t.Fatal(err)
		}
	}
	if sources > 0 {
		run("node_modules/svelte-check/bin/svelte-check", "--tsconfig", "tsconfig.json", "--fail-on-warnings")
	}
	return faults
}
