package nlp_test

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

func TestTextModelEndpoint(t *testing.T) {
	answers := map[string]string{
		"Zoë Quill paid $20 in Köln": `[{"entity_group": "LOC", "start": 22, "end": 26}, {"entity_group": "PER", "start": 0, "end": 9}]`,
		"tokens: New York":           `[{"entity": "B-LOC", "start": 8, "end": 11}, {"entity": "I-LOC", "start": 12, "end": 16}]`,
		"outside":                    `[{"entity_group": "PER", "start": 2, "end": 99}]`,
		"meh":                        `[[{"label": "NEGATIVE", "score": 0.75}, {"label": "POSITIVE", "score": 0.25}]]`,
		"unnamed":                    `[{"label": "LABEL_1", "score": 1}]`,
		"empty":                      `[]`,
		"object":                     `{"label": "POSITIVE"}`,
	}
	endpoint := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var request struct{ Inputs string }
		if err := json.NewDecoder(r.Body).Decode(&request); err != nil || answers[request.Inputs] == "" {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		_, _ = io.WriteString(w, answers[request.Inputs])
	}))
	defer endpoint.Close()
	c := nodetest.StartWith(t, node.Config{TextModels: node.TextModels{NER: endpoint.URL, Sentiment: endpoint.URL}}).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE notes (id int PRIMARY KEY, body text, score float8)", "INSERT INTO notes VALUES (1, 'meh'), (2, NULL), (3, '')",
		"UPDATE notes SET score = sentiment(body, 'model')")
	for sql, want := range map[string]string{
		"SELECT * FROM ner('Zoë Quill paid $20 in Köln', 'model')":       "Zoë Quill|PERSON|1|9\n$20|MONEY|16|18\nKöln|PLACE|23|26",
		"SELECT entity FROM ner('tokens: New York', 'model')":            "New York",
		"SELECT string_agg(score::text, ' ' ORDER BY id) FROM notes":     "-0.5 0",
		"SELECT sentiment('good', 'rules') = sentiment('good') AND true": "t",
	} {
		if got := nodetest.Text(t, c, sql); got != want {
			t.Errorf("%s:\n%s\nwant\n%s", sql, got, want)
		}
	}
	for sql, want := range map[string]string{
		"SELECT ner('outside', 'model')": "HV00N", "SELECT sentiment('down', 'model')": "HV00N", "SELECT sentiment('object', 'model')": "HV00N",
		"SELECT sentiment('empty', 'model')":   "HV00N",
		"SELECT sentiment('unnamed', 'model')": "F0000", "SELECT sentiment('meh', 'other')": "22023", "SET miracledb.ner_model = 'x'": "55P02",
		"CREATE MATERIALIZED VIEW v AS SELECT sentiment(body, 'model') FROM notes":                 "0A000",
		"CREATE MATERIALIZED VIEW v AS SELECT entity FROM notes, ner(body, 'model')":               "0A000",
		"CREATE INDEX ON notes (sentiment(body, 'model'))":                                         "42P17",
		"ALTER TABLE notes ADD CHECK (sentiment(body, 'model') < 2)":                               "42P17",
		"ALTER TABLE notes ADD s float8 GENERATED ALWAYS AS (sentiment(body, 'model')) STORED":     "42P17",
		"ALTER TABLE notes ADD s float8 DEFAULT sentiment('meh', 'model')":                         "42P17",
		"CREATE DOMAIN kind AS text CHECK (sentiment(VALUE, 'model') > 0)":                         "42P17",
		"CREATE TABLE checked (body text CHECK (sentiment(body, 'model') > 0)) WITH (append_only)": "42P17",
	} {
		if _, err := c.Exec(t.Context(), sql); sqlCode(err) != want {
			t.Errorf("%s: %v, want %s", sql, err, want)
		}
	}
}

func TestTextModelMissingOrBroken(t *testing.T) {
	folder := t.TempDir()
	header := `{"classifier.bias": {"dtype": "F32", "shape": [2], "data_offsets": [0, 800]}}`
	for name, text := range map[string]string{"vocab.txt": "[CLS]\n[SEP]\n[UNK]\n", "model.safetensors": string(rune(len(header))) + "\x00\x00\x00\x00\x00\x00\x00" + header + "12345678",
		"config.json": `{"model_type": "bert", "architectures": ["BertForTokenClassification"], "hidden_size": 8, "num_attention_heads": 2, "num_hidden_layers": 1, "id2label": {"0": "O", "1": "B-PER"}}`} {
		if err := os.WriteFile(filepath.Join(folder, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	c := nodetest.StartWith(t, node.Config{TextModels: node.TextModels{NER: folder}}).Connect(t)
	for sql, want := range map[string]string{"SELECT ner('Ada', 'model')": "F0000", "SELECT sentiment('good', 'model')": "55000"} {
		if _, err := c.Exec(t.Context(), sql); sqlCode(err) != want {
			t.Errorf("%s: %v, want %s", sql, err, want)
		}
	}
}

// download returns the folder of a model from Hugging Face.
func download(t *testing.T, name string) string {
	out, err := exec.CommandContext(t.Context(), testenv.PythonVenv(t, "huggingface_hub==2.10.0"), "-c", `import sys, huggingface_hub
print(huggingface_hub.snapshot_download(sys.argv[1], allow_patterns=["config.json", "tokenizer_config.json", "vocab.txt", "model.safetensors"]))`, name).Output()
	testenv.Need(t, "the model "+name, err)
	return strings.TrimSpace(string(out))
}

func TestRealTextModels(t *testing.T) {
	if !testenv.Conformance() {
		t.Skip("in the long suite: MIRACLEDB_CONFORMANCE=1")
	}
	c := nodetest.StartWith(t, node.Config{TextModels: node.TextModels{NER: download(t, "dslim/bert-base-NER"),
		Sentiment: download(t, "distilbert/distilbert-base-uncased-finetuned-sst-2-english")}}).Connect(t)
	for sql, want := range map[string]string{
		"SELECT * FROM ner('Ngozi Okonjo-Iweala left Nestlé for São Paulo on 1 May 2021.', 'model')": "Ngozi Okonjo|PERSON|1|12\nIweala|PERSON|14|19\nNestlé|ORG|26|31\nSão Paulo|PLACE|37|45\n1 May 2021|DATE|50|59",
		// The text is longer than one pass.
		"SELECT entity, count(*), max(last) FROM ner(repeat('She lives in Berlin. ', 60), 'model') GROUP BY 1": "Berlin|60|1258",
		// The documentation of transformers gives this text a probability of 0.9598.
		`SELECT round((1 + sentiment('I''ve been waiting for a HuggingFace course my whole life.', 'model'))::numeric / 2, 4)`: "0.9598",
		"SELECT sentiment('The battery lasted a whole hour. Never again.', 'model') < -0.5, sentiment('', 'model')":            "t|0",
		"SELECT count(*) FROM ner(repeat('x', 5000) || ' ' || chr(8203), 'model')":                                             "0",
	} {
		if got := nodetest.Text(t, c, sql); got != want {
			t.Errorf("%s:\n%s\nwant\n%s", sql, got, want)
		}
	}
	nodetest.Exec(t, c, "SET statement_timeout = '200ms'")
	if _, err := c.Exec(t.Context(), "SELECT sentiment(repeat('good ', 100000), 'model')"); sqlCode(err) != "57014" {
		t.Error(err)
	}
}
