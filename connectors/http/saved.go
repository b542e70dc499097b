package http

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/access"
)

// maxSaved bounds the saved queries of a user. They are properties of the log, which are all in memory.
const maxSaved = 500

type savedQuery struct {
	Name  string          `json:"name"`
	SQL   string          `json:"sql"`
	Chart json.RawMessage `json:"chart,omitempty" doc:"the studio's chart settings"`
}

type saveInput struct {
	Name string `path:"name" maxLength:"200"`
	Body struct {
		Name  string          `json:"name,omitempty" doc:"as in the path"`
		SQL   string          `json:"sql" minLength:"1" maxLength:"60000"`
		Chart json.RawMessage `json:"chart,omitempty"`
	}
}

type savedName struct {
	Name string `path:"name" maxLength:"200"`
}

type savedOutput struct{ Body savedQuery }

type savedListOutput struct {
	Body struct {
		Saved []savedQuery `json:"saved" doc:"by name"`
	}
}

func savedKey(user, name string) string {
	return access.SavedQueryPrefix(user) + url.PathEscape(name)
}

func registerSaved(api huma.API, l log.Log) {
	huma.Register(api, huma.Operation{OperationID: "saved-queries", Method: http.MethodGet, Path: "/v1/saved", Summary: "The user's saved queries"},
		func(ctx context.Context, _ *struct{}) (*savedListOutput, error) {
			out := &savedListOutput{}
			out.Body.Saved = []savedQuery{}
			for key, value := range l.Properties().Values {
				var q savedQuery
				if strings.HasPrefix(key, savedKey(ownerKey(ctx), "")) && json.Unmarshal(value, &q) == nil {
					out.Body.Saved = append(out.Body.Saved, q)
				}
			}
			slices.SortFunc(out.Body.Saved, func(a, b savedQuery) int { return cmp.Compare(a.Name, b.Name) })
			return out, nil
		})
	huma.Register(api, huma.Operation{OperationID: "saved-query", Method: http.MethodGet, Path: "/v1/saved/{name}", Summary: "A saved query"},
		func(ctx context.Context, in *savedName) (*savedOutput, error) {
			out := &savedOutput{}
			if err := json.Unmarshal(l.Properties().Values[savedKey(ownerKey(ctx), in.Name)], &out.Body); err != nil {
				return nil, failure(errs.New(errs.NotFound, "there is no saved query %q", in.Name))
			}
			return out, nil
		})
	huma.Register(api, huma.Operation{OperationID: "save-query", Method: http.MethodPut, Path: "/v1/saved/{name}", Summary: "Save a query, replacing one of the same name"},
		func(ctx context.Context, in *saveInput) (*savedOutput, error) {
			q := savedQuery{in.Name, in.Body.SQL, in.Body.Chart}
			value, err := json.Marshal(q)
			if err == nil {
				err = changeSaved(ctx, l, in.Name, value)
			}
			if err != nil {
				return nil, failure(err)
			}
			return &savedOutput{q}, nil
		})
	huma.Register(api, huma.Operation{OperationID: "forget-query", Method: http.MethodDelete, Path: "/v1/saved/{name}", Summary: "Delete a saved query",
		DefaultStatus: http.StatusNoContent},
		func(ctx context.Context, in *savedName) (*struct{}, error) {
			if err := changeSaved(ctx, l, in.Name, nil); err != nil {
				return nil, failure(err)
			}
			return nil, nil
		})
}

func changeSaved(ctx context.Context, l log.Log, name string, value []byte) error {
	key, all := savedKey(ownerKey(ctx), name), savedKey(ownerKey(ctx), "")
	return l.ChangeProperties(ctx, func(p *log.Properties) (map[string][]byte, error) {
		_, known := p.Values[key]
		if value == nil && !known {
			return nil, errs.New(errs.NotFound, "there is no saved query %q", name)
		}
		if value != nil && !known {
			count := 0
			for k := range p.Values {
				if strings.HasPrefix(k, all) {
					count++
				}
			}
			if count >= maxSaved {
				return nil, errs.New(errs.Limit, "a user has at most %d saved queries", maxSaved).WithHint("Delete some of them.")
			}
		}
		return map[string][]byte{key: value}, nil
	})
}
