package http

import (
	"context"
	"encoding/json"
	"net/http"
	"reflect"

	"github.com/danielgtaylor/huma/v2"

	"github.com/miracledb/miracledb/connectors/erd"
	"github.com/miracledb/miracledb/views/catalog"
)

type erdInput struct {
	Format string `query:"format" enum:"mermaid,svg,json" default:"mermaid"`
}

type erdOutput struct {
	ContentType string `header:"Content-Type"`
	Body        []byte
}

func registerERD(api huma.API, o Options) {
	text := &huma.Schema{Type: "string"}
	huma.Register(api, huma.Operation{OperationID: "erd", Method: http.MethodGet, Path: "/v1/schema/erd", Summary: "A diagram of the tables and their foreign keys",
		Responses: map[string]*huma.Response{"200": {Description: "the diagram", Content: map[string]*huma.MediaType{
			"text/vnd.mermaid": {Schema: text}, "image/svg+xml": {Schema: text},
			"application/json": {Schema: api.OpenAPI().Components.Schemas.Schema(reflect.TypeFor[erd.Diagram](), true, "Diagram")}}}}},
		func(ctx context.Context, in *erdInput) (*erdOutput, error) {
			v, err := o.viewer(ctx)
			if err != nil {
				return nil, failure(err)
			}
			d := erd.New(o.Catalog.Current().In(catalog.DatabaseID), v.Sees)
			switch in.Format {
			case "svg":
				return &erdOutput{"image/svg+xml", []byte(d.SVG())}, nil
			case "json":
				b, err := json.Marshal(d)
				return &erdOutput{"application/json", b}, err
			}
			return &erdOutput{"text/vnd.mermaid; charset=utf-8", []byte(d.Mermaid())}, nil
		})
}
