package nlp

import (
	"encoding/json"
	"strings"
	"sync"
	"unicode/utf8"

	"github.com/jeroenrinzema/psql-wire/codes"
	"github.com/jonreiter/govader"

	"github.com/miracledb/miracledb/features/nlp/language"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
)

func init() {
	expr.Register(expr.Feature{Name: "nlp", FirstOID: 15000, Functions: []expr.Definition{
		{Signature: "nl_to_sql(text) record", Volatility: expr.Stable, Queries: true, Set: toSQL,
			Columns: "sql text, params jsonb, confidence float8, unexplained text[]"},
		{Signature: "nl_query(text) jsonb", Volatility: expr.Stable, Queries: true, Set: runQuestion},
		{Signature: "ner(text) record", Set: ner, Columns: "entity text, label text, first int4, last int4"},
		{Signature: "sentiment(text) float8", Scalar: sentiment},
		{Signature: "detect_language(text) text", Scalar: detectLanguage},
		{Signature: "summarize_entities(text) jsonb", Aggregate: func() expr.Accumulator { return &summary{} }},
		// Queries keeps these out of views and other stored definitions.
		{Signature: "ner(text,text) record", Volatility: expr.Stable, Queries: true, Set: nerBy, Columns: "entity text, label text, first int4, last int4"},
		{Signature: "sentiment(text,text) float8", Volatility: expr.Stable, Queries: true, Scalar: sentimentBy},
	}})
}

// pieceBytes is how much of a text is read between two checks for cancellation.
const pieceBytes = 32 << 10

// pieces calls f with a text's parts of at most size bytes, cut at line ends or blanks, and the number of characters before each.
func pieces(ctx *expr.Ctx, text string, size int, f func(piece string, before int) error) error {
	before := 0
	for len(text) > 0 {
		if err := check(ctx); err != nil {
			return err
		}
		n := len(text)
		if n > size {
			n = size
			if i := strings.LastIndexByte(text[:n], '\n'); i > 0 {
				n = i + 1
			} else if i := strings.LastIndexByte(text[:n], ' '); i > 0 {
				n = i + 1
			}
			for n > 0 && !utf8.RuneStart(text[n]) {
				n--
			}
		}
		if err := f(text[:n], before); err != nil {
			return err
		}
		before += utf8.RuneCountInString(text[:n])
		text = text[n:]
	}
	return nil
}

func ner(ctx *expr.Ctx, args []row.Value) ([]row.Row, error) {
	return entityRows(ctx, args[0].Str(), pieceBytes, func(piece string) ([]entity, error) { return entitiesOf(piece), nil })
}

// entityRows returns the rows of ner. find returns the entities of a piece, in their order.
func entityRows(ctx *expr.Ctx, text string, size int, find func(piece string) ([]entity, error)) (rows []row.Row, err error) {
	err = pieces(ctx, text, size, func(piece string, before int) error {
		found, err := find(piece)
		at := 0 // the bytes that before has counted
		for _, e := range found {
			before += utf8.RuneCountInString(piece[at:e.from])
			at = e.from
			text := piece[e.from:e.to]
			rows = append(rows, row.Row{row.NewText(text), row.NewText(e.label),
				row.NewInt(int64(before + 1)), row.NewInt(int64(before + utf8.RuneCountInString(text)))})
		}
		return err
	})
	return rows, err
}

func detectLanguage(_ *expr.Ctx, args []row.Value) (row.Value, error) {
	code := language.Of(args[0].Str())
	if code == "" {
		return row.Null, nil
	}
	return row.NewText(code), nil
}

var vader = sync.OnceValue(govader.NewSentimentIntensityAnalyzer)

// typography replaces what keyboards and editors type by the ASCII that VADER knows.
var typography = strings.NewReplacer("’", "'", "‘", "'", "ʼ", "'", "´", "'", "`", "'", "“", `"`, "”", `"`, "…", "... ", "—", " - ", "–", " - ", "！", "!", "\u200b", "")

// sentiment is VADER's compound score, which is for English. That of a long text is the mean of its parts', by their length.
func sentiment(ctx *expr.Ctx, args []row.Value) (row.Value, error) {
	text := args[0].Str()
	if language.Foreign(text) {
		return row.Null, nil
	}
	sum := 0.0
	err := pieces(ctx, text, pieceBytes, func(piece string, _ int) error {
		// The analyzer splits at spaces only.
		sum += vader().PolarityScores(strings.Join(strings.Fields(typography.Replace(piece)), " ")).Compound * float64(len(piece))
		return nil
	})
	return row.NewFloat(sum / float64(max(len(text), 1))), err
}

// maxEntities bounds what one summary holds.
const maxEntities = 100_000

// summary counts entities by label and name.
type summary struct {
	counts map[string]map[string]int
	n      int
}

func (s *summary) Add(ctx *expr.Ctx, args []row.Value) error {
	if s.counts == nil {
		s.counts = map[string]map[string]int{}
	}
	return pieces(ctx, args[0].Str(), pieceBytes, func(piece string, _ int) error {
		for _, e := range entitiesOf(piece) {
			of := s.counts[e.label]
			if of == nil {
				of = map[string]int{}
				s.counts[e.label] = of
			}
			name := strings.Clone(piece[e.from:e.to])
			if of[name] == 0 {
				s.n++
			}
			of[name]++
		}
		if s.n > maxEntities {
			return errs.SQL(codes.ProgramLimitExceeded, "summarize_entities: more than %d different entities", maxEntities).
				WithHint("Summarize fewer rows at a time, such as by GROUP BY.")
		}
		return nil
	})
}

func (s *summary) Result(*expr.Ctx) (row.Value, error) {
	if s.counts == nil {
		return row.Null, nil
	}
	text, err := json.Marshal(s.counts)
	if err != nil {
		return row.Null, err
	}
	normal, err := row.NormalizeJSONB(string(text))
	return row.NewText(normal), err
}
