package http

import (
	"context"
	"net/http"
	"sync"

	"github.com/danielgtaylor/huma/v2"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/settings"
)

type completion struct {
	Functions []function `json:"functions"`
	Keywords  []string   `json:"keywords"`
	Types     []string   `json:"types"`
	Settings  []setting  `json:"settings"`
}

type function struct {
	Name       string   `json:"name"`
	Kind       string   `json:"kind" enum:"function,aggregate,window,set"`
	Signatures []string `json:"signatures" example:"[\"date_trunc(text, timestamp) timestamp\"]"`
}

type setting struct {
	Name  string `json:"name"`
	Value string `json:"default"`
	Short string `json:"description"`
}

type completionOutput struct {
	CacheControl string `header:"Cache-Control"`
	Body         *completion
}

func registerCompletion(api huma.API) {
	words := sync.OnceValue(completionWords)
	huma.Register(api, huma.Operation{OperationID: "completion", Method: http.MethodGet, Path: "/v1/schema/completion",
		Summary: "Functions, keywords, types and settings, for an editor's completion", Description: "The response does not change while the server runs."},
		func(context.Context, *struct{}) (*completionOutput, error) {
			return &completionOutput{"max-age=300", words()}, nil
		})
}

func completionWords() *completion {
	c := &completion{Keywords: expr.Keywords()}
	for _, f := range expr.Documented() {
		c.Functions = append(c.Functions, function{f.Name, f.Kind, f.Signatures})
	}
	for i := range row.Types {
		c.Types = append(c.Types, row.T(row.Types[i].OID).String())
	}
	for _, p := range settings.List {
		if !p.Unlisted {
			c.Settings = append(c.Settings, setting{p.Name, p.Default, p.Short})
		}
	}
	return c
}
