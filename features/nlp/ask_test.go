package nlp_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/spf13/cobra"

	"github.com/miracledb/miracledb/features"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

var shop = []string{
	"CREATE TABLE customers (id int PRIMARY KEY, name text, city text)",
	"CREATE TABLE orders (id int PRIMARY KEY, customer_id int REFERENCES customers, amount numeric(10,2), ordered timestamptz)",
	"COMMENT ON TABLE customers IS 'client'", "COMMENT ON COLUMN orders.amount IS 'amount, value'",
	"INSERT INTO customers VALUES (1, 'Ann', 'Bonn'), (2, 'Bob', 'Linz'), (3, 'Cem', 'Bonn')",
	"INSERT INTO orders VALUES (1, 1, 10, '2024-01-05'), (2, 1, 250, '2024-02-01'), (3, 2, 99.5, now() - interval '1 day')",
}

func sqlCode(err error) string {
	var e *pgconn.PgError
	if errors.As(err, &e) {
		return e.Code
	}
	return ""
}

type asked struct{ text, want string }

func checkQuestions(t *testing.T, c *pgx.Conn, list []asked) {
	t.Helper()
	for _, q := range list {
		if got := nodetest.Text(t, c, "SELECT nl_query('"+strings.ReplaceAll(q.text, "'", "''")+"')"); got != q.want {
			t.Errorf("%s\n%s\nwant\n%s", q.text, got, q.want)
		}
	}
}

func TestTextToSQLSelect(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE FUNCTION quote_ident(name) RETURNS text STABLE RETURN 'overload'") // which no query of the catalogs may call
	nodetest.Exec(t, c, shop...)
	checkQuestions(t, c, []asked{
		{"how many clients are there?", `{"number_of_customers": 3}`},
		{"cities", "{\"city\": \"Bonn\"}\n{\"city\": \"Linz\"}"},
		{"total order value per customer", "{\"name\": \"Ann\", \"sum_amount\": 260.00}\n{\"name\": \"Bob\", \"sum_amount\": 99.50}"},
		{"the most expensive order", `{"id": 2, "amount": 250.00, "ordered": "2024-02-01T00:00:00+00:00", "customer_id": 1}`},
	})
	if got := nodetest.Text(t, c, "SELECT sql, params, confidence, unexplained FROM nl_to_sql('customers from Bonn')"); got != `SELECT * FROM customers WHERE city = $1|["Bonn"]|1|{}` {
		t.Error(got)
	}
}

func TestTextToSQLFilter(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, shop...)
	checkQuestions(t, c, []asked{
		{"how many customers from Bonn", `{"number_of_customers": 2}`},
		{"number of orders over 50", `{"number_of_orders": 2}`},
		{"how many orders yesterday?", `{"number_of_orders": 1}`},
		{"how many orders in January 2024", `{"number_of_orders": 1}`},
		{"how many customers without orders", `{"number_of_customers": 1}`},
	})
	// A transaction sees its own rows.
	nodetest.Exec(t, c, "BEGIN", "INSERT INTO customers VALUES (4, 'Dee', 'Rome')")
	checkQuestions(t, c, []asked{{"customers from Rome", `{"id": 4, "city": "Rome", "name": "Dee"}`}})
	nodetest.Exec(t, c, "ROLLBACK")
	for text, want := range map[string]string{"delete all customers": "25006", "how many unicorns?": "22023", "": "22023", strings.Repeat("x", 5000): "22023"} {
		if _, err := c.Exec(t.Context(), "SELECT nl_query($1)", text); sqlCode(err) != want {
			t.Errorf("%.30s: %v, want %s", text, err, want)
		}
	}
	if got := nodetest.Text(t, c, "SELECT sql IS NULL, confidence, unexplained FROM nl_to_sql('happy customers from Bonn')"); got != "t|0|{happy}" {
		t.Error(got)
	}
}

// TestLanguageModel: the endpoint gets no rows, and what it answers can only read.
func TestLanguageModel(t *testing.T) {
	var answers []string
	var seen []string
	endpoint := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil || r.URL.Path != "/v1/chat/completions" {
			t.Error(r.URL, err)
		}
		seen = append(seen, string(body))
		if len(answers) == 0 {
			<-r.Context().Done()
			return
		}
		said := answers[0]
		answers = answers[1:]
		_ = json.NewEncoder(w).Encode(map[string]any{"choices": []any{map[string]any{"message": map[string]string{"role": "assistant", "content": said}}}})
	}))
	defer endpoint.Close()
	s := nodetest.StartWith(t, node.Config{LLM: node.LLM{URL: endpoint.URL + "/v1", Model: "small"}})
	c := s.Connect(t)
	nodetest.Exec(t, c, shop...)
	answers = []string{"```json\n{\"sql\": \"SELECT name FROM customers WHERE city = $1 ORDER BY 1;\", \"params\": [\"Bonn\"]}\n```"}
	checkQuestions(t, c, []asked{{"whoever dwells in Bonn", "{\"name\": \"Ann\"}\n{\"name\": \"Cem\"}"}})
	if len(seen) != 1 || !strings.Contains(seen[0], "customers") || strings.Contains(seen[0], "Linz") {
		t.Errorf("what it saw: %q", seen)
	}
	// What it may not do is told to it once; then the question has no answer.
	answers = []string{`{"sql": "DELETE FROM customers"}`, `{"sql": "SELECT 1; DROP TABLE customers"}`}
	if _, err := c.Exec(t.Context(), "SELECT nl_query('whoever dwells in Bonn')"); sqlCode(err) != "22023" {
		t.Error(err)
	}
	answers = []string{"no JSON", `{"sql": "", "unexplained": ["dwells"]}`}
	if got := nodetest.Text(t, c, "SELECT unexplained FROM nl_to_sql('whoever dwells in Bonn')"); got != "{dwells}" {
		t.Error(got)
	}
	// A statement's timeout reaches it, and no session can name another endpoint.
	nodetest.Exec(t, c, "SET statement_timeout = '300ms'")
	began := time.Now()
	if _, err := c.Exec(t.Context(), "SELECT nl_query('whoever dwells in Bonn')"); sqlCode(err) != "57014" || time.Since(began) > 20*time.Second {
		t.Error(err, time.Since(began))
	}
	if _, err := c.Exec(t.Context(), "SET miracledb.llm_url = 'http://127.0.0.1:1/v1'"); sqlCode(err) != "55P02" {
		t.Error(err)
	}
	nodetest.Exec(t, c, "SET statement_timeout = 0")
	if got := nodetest.Text(t, c, "SELECT count(*) FROM customers"); got != "3" {
		t.Error(got)
	}
}

func TestAskCommand(t *testing.T) {
	s := nodetest.Start(t)
	nodetest.Exec(t, s.Connect(t), shop...)
	ask := func(args ...string) (string, string, error) {
		for _, cmd := range features.Commands(features.Tools{
			ConnectFlags: func(*cobra.Command) {},
			Connect:      func(cmd *cobra.Command) (*pgconn.PgConn, error) { return pgconn.Connect(cmd.Context(), s.DSN()) },
			Usage:        func(err error) error { return err },
		}) {
			if cmd.Name() == "ask" {
				var out, said bytes.Buffer
				cmd.SetArgs(args)
				cmd.SetOut(&out)
				cmd.SetErr(&said)
				cmd.SilenceErrors, cmd.SilenceUsage = true, true
				err := cmd.ExecuteContext(t.Context())
				return out.String(), said.String(), err
			}
		}
		t.Fatal("there is no command ask")
		return "", "", nil
	}
	out, said, err := ask("customers from Bonn")
	if err != nil || !strings.Contains(out, "1   Ann   Bonn") || !strings.Contains(out, "(2 rows)") || !strings.Contains(said, `city = $1  -- ["Bonn"]`) {
		t.Errorf("%v\n%s%s", err, said, out)
	}
	if out, _, err = ask("--sql", "how many orders?"); err != nil || out != "SELECT count(*) AS number_of_orders FROM orders\n" {
		t.Errorf("%v %s", err, out)
	}
	if _, _, err = ask("how many unicorns?"); err == nil || !strings.Contains(err.Error(), "unicorns") {
		t.Error(err)
	}
}

// TestModelRefusesOptions: a request is repeated without the options that an endpoint refuses, and a lasting refusal shows its reason.
func TestModelRefusesOptions(t *testing.T) {
	endpoint := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var request map[string]json.RawMessage
		if err := json.NewDecoder(r.Body).Decode(&request); err != nil {
			t.Error(err)
		}
		for _, option := range []string{"temperature", "response_format", "model"} {
			if request[option] != nil && bytes.Contains(request["messages"], []byte("dislikes_"+option)) {
				w.WriteHeader(http.StatusBadRequest)
				_, _ = io.WriteString(w, `{"error": {"message": "this value is not supported"}}`)
				return
			}
		}
		_, _ = io.WriteString(w, `{"choices": [{"message": {"content": "{\"sql\": \"SELECT 1 AS n\"}"}}]}`)
	}))
	defer endpoint.Close()
	c := nodetest.StartWith(t, node.Config{LLM: node.LLM{URL: endpoint.URL, Model: "small"}}).Connect(t)
	checkQuestions(t, c, []asked{{"dislikes_temperature", `{"n": 1}`}, {"dislikes_response_format", `{"n": 1}`}, {"dislikes_temperature dislikes_response_format", `{"n": 1}`}})
	if _, err := c.Exec(t.Context(), "SELECT nl_query('dislikes_model')"); err == nil || !strings.Contains(err.Error(), "400 Bad Request: this value is not supported") {
		t.Error(err)
	}
}
