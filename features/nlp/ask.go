package nlp

import (
	"encoding/json"
	"strings"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/features/nlp/question"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
)

// asText runs queries of the session whose values are wanted as text.
func asText(ctx *expr.Ctx) question.Query {
	return func(text string, params ...string) ([][]string, error) {
		columns, rows, err := ctx.Env.Query(text, params)
		if err != nil {
			return nil, err
		}
		out := make([][]string, len(rows))
		for i, r := range rows {
			out[i] = make([]string, len(r))
			for j, v := range r {
				if !v.IsNull() {
					out[i][j] = v.Text(columns[j].Type)
				}
			}
		}
		return out, nil
	}
}

// answer reads a question by the rules, and by the language model when these fail or guess and there is one.
func answer(ctx *expr.Ctx, text string) (question.Answer, error) {
	if ctx.Env == nil {
		return question.Answer{}, errs.SQL(codes.FeatureNotSupported, "questions are answered in a session only")
	}
	query := asText(ctx)
	schema, err := question.Load(query)
	if err != nil {
		return question.Answer{}, err
	}
	now := ctx.Now
	if now.IsZero() {
		now = time.Now()
	}
	if ctx.Location != nil {
		now = now.In(ctx.Location)
	}
	a, err := question.Ask(schema, query, text, now)
	if err != nil || a.Changes != "" || a.SQL != "" && a.Confidence >= question.Certain {
		return a, err
	}
	m := modelOf(ctx.Env)
	if m == nil {
		return a, nil
	}
	return m.answer(ctx, schema, text, a)
}

func toSQL(ctx *expr.Ctx, args []row.Value) ([]row.Row, error) {
	a, err := answer(ctx, args[0].Str())
	if err != nil {
		return nil, err
	}
	words := make([]row.Value, len(a.Unexplained))
	for i, w := range a.Unexplained {
		words[i] = row.NewText(w)
	}
	if a.SQL == "" {
		return []row.Row{{row.Null, row.Null, row.NewFloat(0), row.NewList(words)}}, nil
	}
	params := make([]any, len(a.Params))
	for i, p := range a.Params {
		params[i] = p.Text
		if p.Number {
			params[i] = json.Number(p.Text)
		}
	}
	text, err := json.Marshal(params)
	if err != nil {
		return nil, err
	}
	normal, err := row.NormalizeJSONB(string(text))
	return []row.Row{{row.NewText(a.SQL), row.NewText(normal), row.NewFloat(a.Confidence), row.NewList(words)}}, err
}

func runQuestion(ctx *expr.Ctx, args []row.Value) ([]row.Row, error) {
	a, err := answer(ctx, args[0].Str())
	switch {
	case err != nil:
		return nil, err
	case a.Changes != "":
		return nil, errs.SQL(codes.ReadOnlySQLTransaction, "questions are read-only: %q would change something", a.Changes)
	case a.SQL == "":
		return nil, errs.SQL(codes.InvalidParameterValue, "the question is not understood: %s", strings.Join(a.Unexplained, ", ")).
			WithHint("Questions are about tables and columns, by their names or those in their comments (COMMENT ON).")
	}
	columns, rows, err := ctx.Env.Query(a.SQL, texts(a.Params))
	if err != nil {
		return nil, err
	}
	return objects(ctx, columns, rows)
}

// objects converts each row to a jsonb object, in place. to_jsonb around the query would prevent the analytical engine from running it.
func objects(ctx *expr.Ctx, columns []row.Column, rows []row.Row) ([]row.Row, error) {
	convert := make([]func(*expr.Ctx, []row.Value) (row.Value, error), len(columns))
	for i, c := range columns {
		convert[i] = expr.Lookup("to_jsonb", expr.AnyElement).Bind([]row.Type{c.Type}, row.T(row.JSONB))
	}
	var b []byte
	for i, r := range rows {
		if i%1000 == 0 && ctx.Check != nil {
			if err := ctx.Check(); err != nil {
				return nil, err
			}
		}
		b = append(b[:0], '{')
		for j, v := range r {
			if j > 0 {
				b = append(b, ',')
			}
			b = append(row.AppendJSONString(b, columns[j].Name), ':')
			if v.IsNull() {
				b = append(b, "null"...)
				continue
			}
			text, err := convert[j](ctx, []row.Value{v})
			if err != nil {
				return nil, err
			}
			b = append(b, text.Str()...)
		}
		normal, err := row.NormalizeJSONB(string(append(b, '}')))
		if err != nil {
			return nil, err
		}
		rows[i] = row.Row{row.NewText(normal)}
	}
	return rows, nil
}

func texts(params []question.Param) []string {
	out := make([]string, len(params))
	for i, p := range params {
		out[i] = p.Text
	}
	return out
}
