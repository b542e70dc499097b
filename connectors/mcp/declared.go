package mcp

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"slices"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"
)

// Tool is one that an operator declares: SQL with parameters. The assistant gives values, never SQL.
type Tool struct {
	Name        string      `json:"name"`
	Description string      `json:"description"`
	SQL         string      `json:"sql"`
	Params      []Parameter `json:"params"`
	// Writes lets the SQL change data.
	Writes bool `json:"writes"`
}

// Parameter is the value of $1, $2 and so on, in their order.
type Parameter struct {
	Name        string `json:"name"`
	Type        string `json:"type"` // string, number, integer or boolean, as in JSON Schema
	Description string `json:"description"`
	Optional    bool   `json:"optional"` // NULL if not given
}

var toolName = regexp.MustCompile(`^[A-Za-z0-9_-]{1,64}$`)

// builtIn are the names that declared tools may not take.
var builtIn = []string{"list_objects", "describe_object", "query", "explain", "sample_rows", "read_events", "view_status", "execute"}

// Declared reads an operator's file: {"tools": [...]}.
func Declared(path string) ([]Tool, error) {
	if path == "" {
		return nil, nil
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	var in struct{ Tools []Tool }
	d := json.NewDecoder(f)
	d.DisallowUnknownFields()
	if err := d.Decode(&in); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	seen := slices.Clone(builtIn)
	for i := range in.Tools {
		t := &in.Tools[i]
		switch {
		case !toolName.MatchString(t.Name):
			return nil, fmt.Errorf("%s: a tool's name must have at most 64 letters, digits, _ and -: %q", path, t.Name)
		case slices.Contains(seen, t.Name):
			return nil, fmt.Errorf("%s: there are two tools called %s", path, t.Name)
		case t.SQL == "" || t.Description == "":
			return nil, fmt.Errorf("%s: the tool %s needs sql and a description", path, t.Name)
		}
		seen = append(seen, t.Name)
		for _, p := range t.Params {
			if !slices.Contains([]string{"string", "number", "integer", "boolean"}, p.Type) || p.Name == "" {
				return nil, fmt.Errorf("%s: a parameter of %s needs a name, and a type that is string, number, integer or boolean", path, t.Name)
			}
		}
	}
	return in.Tools, nil
}

// schema is what the tool takes, as JSON Schema.
func (t *Tool) schema() map[string]any {
	properties, required := map[string]any{}, []string{}
	for _, p := range t.Params {
		properties[p.Name] = map[string]any{"type": p.Type, "description": p.Description}
		if !p.Optional {
			required = append(required, p.Name)
		}
	}
	return map[string]any{"type": "object", "properties": properties, "required": required, "additionalProperties": false}
}

func (t *Tool) add(s *sdk.Server, api API) {
	addTool(s, &sdk.Tool{Name: t.Name, Description: t.Description, InputSchema: t.schema(), Annotations: &sdk.ToolAnnotations{ReadOnlyHint: !t.Writes, OpenWorldHint: new(bool)}},
		func(ctx context.Context, in *map[string]any) (any, error) {
			params := make([]any, len(t.Params))
			for i, p := range t.Params {
				params[i] = (*in)[p.Name]
			}
			return one(api.run(ctx, &statement{SQL: t.SQL, Params: params, Rows: mostRows, Reads: !t.Writes, Unnoted: true}))
		})
}
