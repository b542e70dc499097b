package clients

import (
	"encoding/json"
	"flag"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

var rewrite = flag.Bool("rewrite", false, "write the generated files of the clients")

const generated = "Generated from docs/reference/openapi.yaml by: go test ./connectors/clients -run TestGeneratedFiles -rewrite"

var reference = regexp.MustCompile(`#/components/schemas/(\w+)`)

// writeSchemas writes an OpenAPI document that has only some schemas of the server's, with those that they refer to.
func writeSchemas(t *testing.T, file string, names ...string) {
	text, err := os.ReadFile("../../docs/reference/openapi.yaml")
	fixture.MustSucceed(t, err)
	var all struct {
		OpenAPI    string
		Info       map[string]any
		Components struct{ Schemas map[string]any }
	}
	fixture.MustSucceed(t, yaml.Unmarshal(text, &all))
	wanted := map[string]json.RawMessage{}
	for ; len(names) > 0; names = names[1:] {
		if wanted[names[0]] != nil {
			continue
		}
		schema, err := json.Marshal(all.Components.Schemas[names[0]])
		fixture.MustSucceed(t, err)
		wanted[names[0]] = schema
		for _, found := range reference.FindAllSubmatch(schema, -1) {
			names = append(names, string(found[1]))
		}
	}
	text, err = json.Marshal(map[string]any{"openapi": all.OpenAPI, "info": all.Info, "paths": struct{}{}, "components": map[string]any{"schemas": wanted}})
	fixture.MustSucceed(t, err)
	fixture.MustSucceed(t, os.WriteFile(file, text, 0o644))
}

// TestGeneratedFiles fails when the types of a client differ from the server's OpenAPI document, or its license from the project's.
func TestGeneratedFiles(t *testing.T) {
	dir := t.TempDir()
	writeSchemas(t, filepath.Join(dir, "api.json"), "AppendInputBody", "AppendOutputBody", "QueryBody", "Answers", "Problem")
	_, modules := testenv.NodeModules(t, testenv.TypeScriptGenerator...)
	run(t, dir, filepath.Join(modules, "node_modules/.bin/openapi-typescript"), "api.json", "--immutable", "--export-type", "--output", "api.ts")
	python := testenv.PythonVenv(t, testenv.PythonGenerator...)
	run(t, dir, python, "-m", "datamodel_code_generator", "--input", "api.json", "--input-file-type", "openapi", "--output", "api.py",
		"--output-model-type", "typing.TypedDict", "--target-python-version", "3.14", "--no-use-closed-typed-dict", "--disable-future-imports",
		"--formatters", "builtin", "--custom-file-header", "# "+generated)
	for file, source := range map[string]string{
		"typescript/src/api.ts":    filepath.Join(dir, "api.ts"),
		"python/miracledb/_api.py": filepath.Join(dir, "api.py"),
		"typescript/LICENSE":       "../../LICENSE",
		"python/LICENSE":           "../../LICENSE",
	} {
		want, err := os.ReadFile(source)
		fixture.MustSucceed(t, err)
		if *rewrite {
			fixture.MustSucceed(t, os.WriteFile(file, want, 0o644))
		}
		if have, err := os.ReadFile(file); err != nil || string(have) != string(want) {
			t.Errorf("%s is out of date (%v). %s", file, err, generated)
		}
	}
}
