package http

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"

	"github.com/danielgtaylor/huma/v2"

	"github.com/miracledb/miracledb/connectors/tabular"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/row/jsonrow"
	"github.com/miracledb/miracledb/sql"
)

const parquetType = "application/vnd.apache.parquet"

type exportInput struct {
	Body struct {
		SQL    string            `json:"sql" doc:"one statement that only reads" example:"SELECT 1 AS n" minLength:"1"`
		Params []json.RawMessage `json:"params,omitempty" doc:"values of $1, $2..., as for /v1/query"`
		AsOf   string            `json:"as_of,omitempty" doc:"read tables and views as they were then: a time or a position"`
	}
}

func registerExport(api huma.API, o *Options) {
	q := &queries{database: o.Database, catalog: o.Catalog}
	huma.Register(api, huma.Operation{OperationID: "export", Method: http.MethodPost, Path: "/v1/export", Summary: "A query's rows as a Parquet file", MaxBodyBytes: 16 << 20,
		Description: "Numbers, dates, times, bytes, UUIDs, JSON and arrays of them keep their types. A column of another type is text, and so is one with a value " +
			"that Parquet cannot hold, such as an infinite date or a numeric of more than 38 digits.",
		Responses: map[string]*huma.Response{"200": {Description: "the file", Content: map[string]*huma.MediaType{parquetType: {}}}}},
		func(ctx context.Context, in *exportInput) (*huma.StreamResponse, error) {
			e := &exporter{}
			if err := q.run(ctx, &queryBody{SQL: in.Body.SQL, Params: in.Body.Params, AsOf: in.Body.AsOf, Reads: true, Unnoted: true}, e); err != nil || e.export == nil {
				if e.export != nil {
					_ = e.export.Close()
				}
				return nil, failure(cmp.Or(err, errOneQuery))
			}
			return &huma.StreamResponse{Body: func(h huma.Context) {
				defer func() { _ = e.export.Close() }()
				h.SetHeader("Content-Type", parquetType)
				if e.export.WriteParquet(h.Context(), h.BodyWriter()) != nil {
					panic(http.ErrAbortHandler) // the status has gone: a broken connection tells the client that the file is not whole
				}
			}}, nil
		})
}

var errOneQuery error = errs.New(errs.Invalid, "an export takes one statement that returns columns")

// exporter takes the result of a query for an export.
type exporter struct{ export *tabular.Export }

func (e *exporter) notices([]sql.Notice) {}
func (e *exporter) count() int           { return 0 }
func (e *exporter) flush() error {
	return errs.New(errs.Invalid, "a query that waits for changes cannot be exported")
}

func (e *exporter) take(ctx context.Context, r sql.Result) (err error) {
	if e.export != nil || len(r.Columns()) == 0 {
		return errOneQuery
	}
	var columns []tabular.Column
	for i, name := range jsonrow.DistinctNames(r.Columns(), func(c sql.Column) string { return c.Name }) {
		columns = append(columns, tabular.Column{Name: name, Type: r.Columns()[i].Type})
	}
	if e.export, err = tabular.NewExport(columns, row.Format{}); err != nil {
		return err
	}
	for {
		batch, err := r.Next(ctx)
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		for _, one := range batch {
			if err := e.export.Add(one); err != nil {
				return err
			}
		}
	}
}
