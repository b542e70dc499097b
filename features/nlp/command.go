package nlp

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/spf13/cobra"

	"github.com/miracledb/miracledb/features"
	"github.com/miracledb/miracledb/internal/errs"
)

func init() { features.AddCommand(newAsk) }

func newAsk(t features.Tools) *cobra.Command {
	var onlySQL bool
	cmd := &cobra.Command{
		Use:   "ask QUESTION",
		Short: "Answer a question in English",
		Long: `ask turns a question into SQL, prints it on standard error, and runs it read-only. A question with a word that the schema
does not explain has no answer: COMMENT ON TABLE and COMMENT ON COLUMN teach it more names.`,
		Example: `  miracledb ask "how many flights left from ATL last week?"
  miracledb ask --sql "top 5 customers by total order value"`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return t.Usage(errors.New("ask takes a question, in quotes\nhint: see miracledb ask --help"))
			}
			conn, err := t.Connect(cmd)
			if err != nil {
				return err
			}
			defer func() { _ = conn.Close(context.WithoutCancel(cmd.Context())) }() // the answer is here
			return ask(cmd, conn, strings.Join(args, " "), onlySQL)
		},
	}
	cmd.Flags().BoolVar(&onlySQL, "sql", false, "print the SQL alone, with its values in a comment, and do not run it")
	t.ConnectFlags(cmd)
	return cmd
}

func ask(cmd *cobra.Command, conn *pgconn.PgConn, question string, onlySQL bool) error {
	ctx := cmd.Context()
	r := conn.ExecParams(ctx, "SELECT sql, params, confidence, pg_catalog.array_to_string(unexplained, ', ') FROM pg_catalog.nl_to_sql($1)", [][]byte{[]byte(question)}, nil, nil, nil).Read()
	if r.Err != nil {
		return refused(r.Err)
	}
	read := r.Rows[0]
	if read[0] == nil {
		// nl_query reports the reason. A language model may answer on this second attempt.
		if err := conn.ExecParams(ctx, "SELECT pg_catalog.nl_query($1)", [][]byte{[]byte(question)}, nil, nil, nil).Read().Err; err != nil {
			return refused(err)
		}
		return errs.New(errs.Invalid, "the question is not understood: %s", read[3]).
			WithHint("Questions are about tables and columns, by their names or those in their comments.")
	}
	text, certain := string(read[0]), string(read[2])
	var params []any
	d := json.NewDecoder(strings.NewReader(string(read[1])))
	d.UseNumber()
	if err := d.Decode(&params); err != nil {
		return errs.New(errs.Internal, "the parameters are not valid JSON: %w", err)
	}
	values := make([][]byte, len(params))
	for i, p := range params {
		values[i] = fmt.Append(nil, p)
	}
	said := text
	if len(params) > 0 {
		said += "  -- " + string(read[1])
	}
	if onlySQL {
		_, err := fmt.Fprintln(cmd.OutOrStdout(), said)
		return err
	}
	if certain != "1" {
		said += "  (confidence " + certain + ")"
	}
	fmt.Fprintln(cmd.ErrOrStderr(), said)
	if _, err := conn.Exec(ctx, "BEGIN READ ONLY").ReadAll(); err != nil {
		return refused(err)
	}
	return printRows(cmd.OutOrStdout(), conn.ExecParams(ctx, text, values, nil, nil, nil))
}

// refused is the server's error as a person reads it.
func refused(err error) error {
	var e *pgconn.PgError
	if !errors.As(err, &e) {
		return err
	}
	out := errs.New(errs.Invalid, "%s (SQLSTATE %s)", e.Message, e.Code)
	out.Hint = e.Hint
	return out
}

func printRows(out io.Writer, r *pgconn.ResultReader) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	var head []string
	for _, f := range r.FieldDescriptions() {
		head = append(head, f.Name)
	}
	fmt.Fprintln(w, strings.Join(head, "\t"))
	n := 0
	for ; r.NextRow(); n++ {
		cells := make([]string, len(head))
		for i, v := range r.Values() {
			cells[i] = strings.TrimSpace(strings.ReplaceAll(string(v), "\t", " "))
		}
		fmt.Fprintln(w, strings.Join(cells, "\t"))
	}
	if _, err := r.Close(); err != nil {
		return refused(err)
	}
	if n == 1 {
		fmt.Fprintln(w, "(1 row)")
	} else {
		fmt.Fprintf(w, "(%d rows)\n", n)
	}
	return w.Flush()
}
