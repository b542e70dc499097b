package nlp

import (
	"cmp"
	"encoding/json"
	"errors"
	"math"
	"slices"
	"strings"
	"sync"
	"unicode/utf8"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/features/nlp/bert"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
)

// textModel is the operator's model of ner or sentiment: local, or behind an endpoint.
type textModel struct {
	endpoint
	local *bert.Model
}

// loaded has the models that were read from folders. One that could not be read is tried again by the next call.
var loaded struct {
	sync.Mutex
	models map[string]*bert.Model
}

func loadModel(folder string) (m *bert.Model, err error) {
	loaded.Lock()
	defer loaded.Unlock()
	if m = loaded.models[folder]; m != nil {
		return m, nil
	}
	if m, err = bert.Open(folder); err == nil {
		if loaded.models == nil {
			loaded.models = map[string]*bert.Model{}
		}
		loaded.models[folder] = m
	}
	return m, err
}

// textModelOf returns the model of a function if method asks for it; nil for the rules.
func textModelOf(ctx *expr.Ctx, function, method string) (*textModel, error) {
	switch {
	case method == "rules":
		return nil, nil
	case method != "model":
		return nil, errs.SQL(codes.InvalidParameterValue, "invalid method %q of %s()", method, function).WithHint("The methods are rules and model.")
	case ctx == nil || ctx.Env == nil:
		return nil, errs.SQL(codes.FeatureNotSupported, "%s() uses a model in a session only", function)
	}
	m := &textModel{endpoint: endpoint{what: "model of " + function + "()", flag: "--" + function + "-model", keyFlag: "--text-model-key-file"}}
	m.url, _ = ctx.Env.Setting("miracledb." + function + "_model")
	m.keyFile, _ = ctx.Env.Setting("miracledb.text_model_key_file")
	if m.url == "" {
		return nil, errs.SQL(codes.ObjectNotInPrerequisiteState, "the server has no %s", m.what).WithHint("Start it with %s.", m.flag)
	}
	if strings.Contains(m.url, "://") {
		return m, nil
	}
	var err error
	if m.local, err = loadModel(m.url); err == nil && m.local.PerToken != (function == "ner") {
		err = errors.New("it was trained for another task")
	}
	if err != nil {
		return nil, errs.SQL(codes.ConfigFile, "the %s cannot be used: %v", m.what, err).WithHint("See %s.", m.flag)
	}
	return m, nil
}

// windows classifies a text in the parts that the local model takes at once.
func (m *textModel) windows(ctx *expr.Ctx, text string, f func(words []bert.Word, probabilities [][]float32)) error {
	for words := m.local.Words(text); len(words) > 0; {
		n := m.local.Window(text, words)
		probabilities, err := m.local.Classify(words[:n], func() error { return check(ctx) })
		if err != nil {
			return err
		}
		f(words[:n], probabilities)
		words = words[n:]
	}
	return nil
}

// requestBytes is how much text an endpoint gets at once. It fits the 512 tokens of the usual models.
const requestBytes = 1000

// prediction is an element of an answer in the format of Hugging Face's inference endpoints.
type prediction struct {
	Label  string
	Score  float64
	Group  string `json:"entity_group"`
	Entity string
	// Start and End count characters.
	Start, End int
}

func (m *textModel) predict(ctx *expr.Ctx, text string, parameters map[string]any) ([]prediction, error) {
	if strings.TrimSpace(text) == "" {
		return nil, nil
	}
	var answer json.RawMessage
	if err := m.post(ctx, map[string]any{"inputs": text, "parameters": parameters}, &answer); err != nil {
		return nil, m.failure(err)
	}
	var one []prediction
	var batch [][]prediction
	if json.Unmarshal(answer, &batch) == nil && len(batch) == 1 {
		return batch[0], nil
	}
	if json.Unmarshal(answer, &one) != nil || one == nil {
		return nil, m.failure(errors.New("its answer is not a list of predictions"))
	}
	return one, nil
}

// modelLabels are the usual labels of models, by those of the rules.
var modelLabels = map[string]string{"PER": "PERSON", "LOC": "PLACE", "GPE": "PLACE", "LOCATION": "PLACE", "ORGANIZATION": "ORG"}

// tagged adds a word with a tag such as B-PER or I-PER. An I continues the entity before it, if only blanks lie between.
func tagged(found []entity, text, tag string, from, to int) []entity {
	label, inside := strings.CutPrefix(strings.ToUpper(tag), "I-")
	label = strings.TrimPrefix(label, "B-")
	label = cmp.Or(modelLabels[label], label)
	if n := len(found); inside && n > 0 && found[n-1].label == label && strings.TrimSpace(text[found[n-1].to:from]) == "" {
		found[n-1].to = to
	} else if label != "O" && from < to {
		found = append(found, entity{label, from, to})
	}
	return found
}

// names returns the entities that the model finds, in their order.
func (m *textModel) names(ctx *expr.Ctx, text string) (found []entity, err error) {
	if m.local != nil {
		err = m.windows(ctx, text, func(words []bert.Word, probabilities [][]float32) {
			for i, w := range words {
				found = tagged(found, text, m.local.Labels[max(0, slices.Index(probabilities[i], slices.Max(probabilities[i])))], w.From, w.To)
			}
		})
		return found, err
	}
	list, err := m.predict(ctx, text, map[string]any{"aggregation_strategy": "first"})
	var offsets []int
	for i := range text + " " {
		offsets = append(offsets, i)
	}
	slices.SortStableFunc(list, func(a, b prediction) int { return cmp.Compare(a.Start, b.Start) })
	end := 0
	for _, p := range list {
		tag := cmp.Or(p.Group, p.Entity)
		if p.Start < end || p.End <= p.Start || p.End >= len(offsets) || tag == "" || !utf8.ValidString(tag) || strings.ContainsRune(tag, 0) {
			return nil, m.failure(errors.New("its answer has an entity without a label, or outside the text"))
		}
		found, end = tagged(found, text, tag, offsets[p.Start], offsets[p.End]), p.End
	}
	return found, err
}

func (m *textModel) pieceBytes() int {
	if m.local != nil {
		return pieceBytes
	}
	return requestBytes
}

// nerBy is ner with a method. With a model, the rules still find dates, amounts and addresses.
func nerBy(ctx *expr.Ctx, args []row.Value) ([]row.Row, error) {
	m, err := textModelOf(ctx, "ner", args[1].Str())
	if err != nil {
		return nil, err
	}
	if m == nil {
		return ner(ctx, args)
	}
	return entityRows(ctx, args[0].Str(), m.pieceBytes(), func(piece string) ([]entity, error) {
		names, err := m.names(ctx, piece)
		forms := slices.DeleteFunc(entitiesOf(piece), func(e entity) bool { return e.label == "PERSON" || e.label == "ORG" || e.label == "PLACE" })
		names = slices.DeleteFunc(names, func(e entity) bool {
			return slices.ContainsFunc(forms, func(f entity) bool { return f.from < e.to && e.from < f.to })
		})
		return slices.SortedFunc(slices.Values(append(names, forms...)), func(a, b entity) int { return a.from - b.from }), err
	})
}

// polarities are the labels of sentiment models.
var polarities = map[string]float64{"negative": -1, "neg": -1, "neutral": 0, "neu": 0, "positive": 1, "pos": 1, "very negative": -1, "very positive": 1,
	"1 star": -1, "2 stars": -0.5, "3 stars": 0, "4 stars": 0.5, "5 stars": 1}

// polarity is the mean of the labels by their probabilities.
func (m *textModel) polarity(list []prediction) (sum float64, err error) {
	for _, p := range list {
		value, known := polarities[strings.ToLower(p.Label)]
		if !known || !(p.Score >= 0 && p.Score <= 1) {
			return 0, errs.SQL(codes.ConfigFile, "the %s has the label %.40q with a score of %g", m.what, p.Label, p.Score).
				WithHint("The labels must be positive, neutral and negative, or 1 star to 5 stars, with probabilities.")
		}
		sum += value * p.Score
	}
	return math.Max(-1, math.Min(1, sum)), nil
}

// sentimentBy is sentiment with a method. A model's score of a long text is the mean of its parts', by their length.
func sentimentBy(ctx *expr.Ctx, args []row.Value) (row.Value, error) {
	m, err := textModelOf(ctx, "sentiment", args[1].Str())
	if err != nil {
		return row.Null, err
	}
	if m == nil {
		return sentiment(ctx, args)
	}
	sum, length := 0.0, 0
	add := func(list []prediction, size int) error {
		score, err := m.polarity(list)
		sum, length = sum+score*float64(size), length+size
		return err
	}
	err = pieces(ctx, args[0].Str(), m.pieceBytes(), func(piece string, _ int) (err error) {
		if m.local == nil {
			list, err := m.predict(ctx, piece, map[string]any{"top_k": 5})
			if err == nil && len(list) == 0 && strings.TrimSpace(piece) != "" {
				return m.failure(errors.New("its answer has no label"))
			}
			if err != nil {
				return err
			}
			return add(list, len(strings.TrimSpace(piece)))
		}
		failed := m.windows(ctx, piece, func(words []bert.Word, probabilities [][]float32) {
			var list []prediction
			for i, p := range probabilities[0] {
				list = append(list, prediction{Label: m.local.Labels[i], Score: float64(p)})
			}
			if err == nil {
				err = add(list, len(words))
			}
		})
		return cmp.Or(failed, err)
	})
	return row.NewFloat(sum / float64(max(length, 1))), err
}
