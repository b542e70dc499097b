package cli

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/miracledb/miracledb/connectors/fault"
	"github.com/miracledb/miracledb/internal/errs"
)

func newImport() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "import FILE [TABLE]",
		Short: "Import a file into a table",
		Long: `import reads a CSV, TSV, JSON, JSON Lines, Parquet or Excel file, optionally compressed with gzip, into a new or existing table.
It detects and shows the encoding, delimiter, header and types. It refuses ambiguous input, and names the option that resolves it.`,
		Example: "  miracledb import orders.csv --dry-run\n  miracledb import orders.xlsx --sheet 2024\n  miracledb import orders.csv shop.orders --dates dmy --key id --type zip=text",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) < 1 || len(args) > 2 {
				return usage{fmt.Errorf("%s takes a file and optionally a table, got %d arguments", cmd.CommandPath(), len(args))}
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			server, err := serverURL(cmd)
			if err != nil {
				return err
			}
			f, err := os.Open(args[0])
			if err != nil {
				return err
			}
			defer func() { _ = f.Close() }()
			q := url.Values{"file": {filepath.Base(args[0])}}
			if len(args) == 2 {
				q.Set("table", args[1])
			}
			for flag, parameter := range map[string]string{"encoding": "encoding", "delimiter": "delimiter", "decimal": "decimal", "dates": "dates", "header": "header",
				"sheet": "sheet", "quote": "quote", "suspect-lines": "suspect_lines", "dry-run": "dry_run"} {
				if f := cmd.Flags().Lookup(flag); f.Changed {
					q.Set(parameter, f.Value.String())
				}
			}
			q["type"], _ = cmd.Flags().GetStringArray("type") // both flags are declared below
			q["key"], _ = cmd.Flags().GetStringSlice("key")
			return importFile(cmd, server, q, f)
		},
	}
	addServerFlag(cmd)
	addJSONFlag(cmd)
	cmd.Flags().Bool("dry-run", false, "show the result and check the types, without importing")
	cmd.Flags().String("encoding", "", "character encoding of a text file, such as windows-1252")
	cmd.Flags().String("delimiter", "", "field delimiter: one character, or tab")
	cmd.Flags().String("decimal", "", "decimal separator: . or ,")
	cmd.Flags().String("dates", "", "order of day, month and year in dates: dmy, mdy, ymd")
	cmd.Flags().Int("header", 0, "line number of the header, or -1 for none (default: detected)")
	cmd.Flags().String("sheet", "", "sheet of a workbook (default: the first visible one with rows)")
	cmd.Flags().String("quote", "", "quote character, or none (default: the double quote)")
	cmd.Flags().String("suspect-lines", "", "keep or skip lines that may be totals, units or notes (default: skip clear cases, fail at others)")
	cmd.Flags().StringArray("type", nil, "COLUMN=TYPE for a new table, in place of the inferred type; may be repeated")
	cmd.Flags().StringSlice("key", nil, "the columns of a new table's primary key")
	return cmd
}

// imported is the server's answer.
type imported struct {
	Table    string
	Exists   bool
	Format   string
	Details  []string
	Columns  []struct{ Name, Type string }
	Rows     int64
	Sample   [][]*string
	Imported bool
	Lines    struct {
		Unit                             string
		Header, Imported, Refused, Empty int64
	}
	LeftOut []struct {
		Line         int64
		Reason, Text string
	} `json:"left_out"`
}

// upload reports how much of a file has been sent.
type upload struct {
	file       io.Reader
	bar        *progress
	sent, size int64
}

func (u *upload) Read(b []byte) (int, error) {
	n, err := u.file.Read(b)
	u.sent += int64(n)
	u.bar.set("sending", u.sent, u.size)
	return n, err
}

// sendFile returns the server's result, and shows the progress until then.
func sendFile(cmd *cobra.Command, server string, q url.Values, f *os.File) (json.RawMessage, error) {
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	bar := newProgress(cmd.ErrOrStderr(), "sending")
	defer bar.end()
	r, err := http.NewRequestWithContext(cmd.Context(), http.MethodPost, server+"/v1/import?"+q.Encode(), &upload{file: f, bar: bar, size: info.Size()})
	if err != nil {
		return nil, usage{err}
	}
	r.Header.Set("Content-Type", "application/octet-stream")
	r.Header.Set("Accept", "application/x-ndjson")
	resp, err := do(r)
	if err != nil {
		return nil, err
	}
	defer func() { _ = resp.Body.Close() }()
	if resp.StatusCode != http.StatusOK {
		return nil, refusal(server, resp)
	}
	for lines := json.NewDecoder(resp.Body); ; {
		var line struct {
			Progress struct {
				Phase       string
				Rows, Total int64
			}
			Result json.RawMessage
			Error  *fault.Detail
		}
		switch err := lines.Decode(&line); {
		case err != nil:
			return nil, errs.New(errs.Unknown, "the answer of %s ended early: %w", server, err).WithHint("The table has either all rows of the file or none: check before you retry.")
		case line.Error != nil:
			e := errs.New(errs.Invalid, "%s", line.Error.Message)
			e.Detail, e.Hint = line.Error.Detail, line.Error.Hint
			return nil, e
		case line.Result != nil:
			return append(line.Result, '\n'), nil
		}
		bar.set(line.Progress.Phase+" rows", line.Progress.Rows, line.Progress.Total)
	}
}

func importFile(cmd *cobra.Command, server string, q url.Values, f *os.File) error {
	body, err := sendFile(cmd, server, q, f)
	if err != nil {
		return err
	}
	if wantsJSON(cmd) {
		_, err = cmd.OutOrStdout().Write(body)
		return err
	}
	var in imported
	if err := json.Unmarshal(body, &in); err != nil {
		return errs.New(errs.Internal, "the response of %s is not JSON: %w", server, err)
	}
	return in.print(cmd.OutOrStdout())
}

// print shows the first rows under their columns, and what became of the file.
func (in *imported) print(w io.Writer) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	names, types := make([]string, len(in.Columns)), make([]string, len(in.Columns))
	for i, c := range in.Columns {
		names[i], types[i] = c.Name, c.Type
	}
	fmt.Fprintln(t, strings.Join(names, "\t"))
	fmt.Fprintln(t, strings.Join(types, "\t"))
	for _, r := range in.Sample[:min(len(in.Sample), 5)] {
		cells := make([]string, len(r))
		for i, v := range r {
			cells[i] = "NULL"
			if v != nil {
				cells[i] = strconv.Quote(*v) // control characters must not reach the terminal
				cells[i] = strings.ReplaceAll(cells[i][1:len(cells[i])-1], `\"`, `"`)
			}
			if text := []rune(cells[i]); len(text) > 30 {
				cells[i] = string(text[:29]) + "…"
			}
		}
		fmt.Fprintln(t, strings.Join(cells, "\t"))
	}
	if err := t.Flush(); err != nil {
		return err
	}
	fmt.Fprintf(w, "\n%s\n", strings.Join(append([]string{in.Format}, in.Details...), ", "))
	for _, l := range in.LeftOut {
		fmt.Fprintf(w, "left out line %d, %s: %q\n", l.Line, l.Reason, l.Text)
	}
	if l := in.Lines; l.Unit != "" {
		fmt.Fprintf(w, "%ss: %d header, %d imported, %d refused, %d empty\n", l.Unit, l.Header, l.Imported, l.Refused, l.Empty)
	}
	rows, are, were := "rows", "are", "were"
	if in.Rows == 1 {
		rows, are, were = "row", "is", "was"
	}
	what := map[[2]bool]string{{true, false}: are + " in the new table", {true, true}: were + " added to", {false, false}: "would create the table", {false, true}: "would be added to"}
	_, err := fmt.Fprintf(w, "%d %s %s %s\n", in.Rows, rows, what[[2]bool{in.Imported, in.Exists}], in.Table)
	return err
}
