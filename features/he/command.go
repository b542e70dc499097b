package he

import (
	"bufio"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/miracledb/miracledb/features"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/sql/expr"
)

func init() { features.AddCommand(newCommand) }

// maxLine bounds a line of input: a row may have some packed ciphertexts, of 200 kB each in hexadecimal.
const maxLine = 16 * limit.MiB

func newCommand(t features.Tools) *cobra.Command {
	cmd := &cobra.Command{
		Use: "he", Short: "Encrypt integers that the server computes with and cannot read",
		Long: `The key stays here. The server adds and compares encrypted values with he_add, he_sum, he_lt and he_eq, and its results
are decrypted here.`,
		Example: "  miracledb he keygen --keys keys\n" +
			"  echo 4200 | miracledb he encrypt --keys keys\n" +
			"  psql -h 127.0.0.1 -U miracledb -Atc 'SELECT he_sum(salary) FROM payroll' | miracledb he decrypt --keys keys",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 {
				return t.Usage(fmt.Errorf("there is no command %q\nhint: see miracledb he --help", args[0]))
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newKeygen(t), newEncrypt(t), newDecrypt(t))
	return cmd
}

// withKeys adds the flag --keys and refuses arguments.
func withKeys(t features.Tools, cmd *cobra.Command, run func(cmd *cobra.Command, dir string) error) *cobra.Command {
	dir := cmd.Flags().String("keys", "", "directory of the key")
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if len(args) > 0 {
			return t.Usage(fmt.Errorf("%s takes no arguments, got %q", cmd.CommandPath(), args[0]))
		}
		return nil
	}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if *dir == "" {
			return t.Usage(errors.New("--keys DIR must name the directory of the key"))
		}
		return run(cmd, *dir)
	}
	return cmd
}

func newKeygen(t features.Tools) *cobra.Command {
	return withKeys(t, &cobra.Command{
		Use: "keygen --keys DIR", Short: "Create a key",
		Long: `keygen creates a key and prints its id. Anyone with DIR/` + keyFile + ` can decrypt its values, and without it nobody can:
keep a copy, and keep it off the server.`,
		Example: "  miracledb he keygen --keys keys",
	}, func(cmd *cobra.Command, dir string) error {
		m, err := generate(dir)
		if err == nil {
			fmt.Fprintln(cmd.OutOrStdout(), m.id())
		}
		return err
	})
}

func newEncrypt(t features.Tools) *cobra.Command {
	var purpose string
	var perLine int
	cmd := withKeys(t, &cobra.Command{
		Use: "encrypt --keys DIR", Short: "Encrypt integers, one per line",
		Long: `encrypt reads integers (of PostgreSQL's type bigint) from the standard input, one per line, and prints them encrypted as bytea
literals. An empty line, which is how psql prints NULL, stays empty; with --for compare that needs --per-line 1.

--for sum      a line for each value; for he_add and he_sum
--for compare  up to ` + strconv.Itoa(MaxPacked) + ` values in a line; for he_lt and he_eq, which compare the values of two lines in their order`,
		Example: "  echo 4200 | miracledb he encrypt --keys keys\n" +
			"  miracledb he encrypt --keys keys --for compare < limits.txt",
	}, func(cmd *cobra.Command, dir string) error {
		if purpose != "sum" && purpose != "compare" {
			return t.Usage(fmt.Errorf("--for is sum or compare, not %q", purpose))
		}
		if perLine < 1 || perLine > MaxPacked {
			return t.Usage(fmt.Errorf("--per-line is 1 to %d, not %d", MaxPacked, perLine))
		}
		m, err := readKey(dir)
		if err != nil {
			return err
		}
		k := &keys{master: m}
		return filter(cmd, func(in *bufio.Scanner, out *bufio.Writer) error {
			if purpose == "sum" {
				return encryptValues(k, in, out)
			}
			return encryptColumns(k, perLine, in, out)
		})
	})
	cmd.Flags().StringVar(&purpose, "for", "sum", "what the server will do: sum or compare")
	cmd.Flags().IntVar(&perLine, "per-line", MaxPacked, "with --for compare: how many values a line packs")
	return cmd
}

// filter runs the lines of the standard input through f.
func filter(cmd *cobra.Command, f func(in *bufio.Scanner, out *bufio.Writer) error) error {
	in, out := bufio.NewScanner(cmd.InOrStdin()), bufio.NewWriter(cmd.OutOrStdout())
	in.Buffer(nil, int(maxLine))
	err := f(in, out)
	if errors.Is(in.Err(), bufio.ErrTooLong) {
		err = errs.New(errs.Limit, "a line is longer than %s", maxLine)
	} else if in.Err() != nil {
		err = in.Err()
	}
	return errors.Join(err, out.Flush())
}

func encryptValues(k *keys, in *bufio.Scanner, out *bufio.Writer) error {
	for n := 1; in.Scan(); n++ {
		if strings.TrimSpace(in.Text()) == "" {
			fmt.Fprintln(out)
			continue
		}
		v, err := integer(in.Text(), n)
		if err != nil {
			return err
		}
		b, err := k.encryptValue(v)
		if err != nil {
			return err
		}
		if _, err := fmt.Fprintf(out, "\\x%x\n", b); err != nil {
			return err
		}
	}
	return nil
}

func encryptColumns(k *keys, perLine int, in *bufio.Scanner, out *bufio.Writer) error {
	var packed []int64
	flush := func() error {
		b, err := k.encryptColumn(packed)
		if err == nil {
			_, err = fmt.Fprintf(out, "\\x%x\n", b)
		}
		packed = packed[:0]
		return err
	}
	for n := 1; in.Scan(); n++ {
		if strings.TrimSpace(in.Text()) == "" {
			if perLine > 1 {
				return errs.New(errs.Invalid, "line %d: NULL cannot be packed with other values", n).WithHint("With --per-line 1 an empty line stays empty.")
			}
			fmt.Fprintln(out)
			continue
		}
		v, err := integer(in.Text(), n)
		if err != nil {
			return err
		}
		if packed = append(packed, v); len(packed) == perLine {
			if err := flush(); err != nil {
				return err
			}
		}
	}
	if len(packed) > 0 && in.Err() == nil {
		return flush()
	}
	return nil
}

func integer(text string, line int) (int64, error) {
	text = strings.TrimSpace(text)
	v, err := strconv.ParseInt(text, 10, 64)
	switch {
	case errors.Is(err, strconv.ErrRange):
		return 0, errs.New(errs.Invalid, "line %d: %s is out of the range of a bigint", line, shorten(text))
	case err != nil:
		return 0, errs.New(errs.Invalid, "line %d: %q is not an integer", line, shorten(text)).WithHint("Encrypt amounts with a fraction in their smallest unit, such as cents.")
	}
	return v, nil
}

func shorten(s string) string {
	if len(s) > 40 {
		return s[:40] + "..."
	}
	return s
}

func newDecrypt(t features.Tools) *cobra.Command {
	return withKeys(t, &cobra.Command{
		Use: "decrypt --keys DIR", Short: "Decrypt what the server computed",
		Long: `decrypt copies the output of psql, COPY or JSON, and replaces each encrypted value by its integer, or by t or f for the result of a
comparison. A line with packed values is printed once for each. Everything else stays as it is.`,
		Example: "  psql -h 127.0.0.1 -U miracledb -Atc 'SELECT department, he_sum(salary) FROM payroll GROUP BY 1' | miracledb he decrypt --keys keys",
	}, func(cmd *cobra.Command, dir string) error {
		m, err := readKey(dir)
		if err != nil {
			return err
		}
		return filter(cmd, func(in *bufio.Scanner, out *bufio.Writer) error { return decryptLines(&keys{master: m}, in, out) })
	})
}

// hexBytes finds bytea in a line. COPY's text format and JSON double the backslash, and a record or an array in them doubles it again.
var hexBytes = regexp.MustCompile(`\\+x([0-9a-fA-F]*)`)

// decryptLines copies its input with each ciphertext replaced by its value. Other bytea, NULLs and text stay as they are.
func decryptLines(k *keys, in *bufio.Scanner, out *bufio.Writer) error {
	for n := 1; in.Scan(); n++ {
		line := in.Text()
		var places [][]int
		var values [][]string
		for _, p := range hexBytes.FindAllStringSubmatchIndex(line, -1) {
			digits := line[p[2]:p[3]]
			if len(digits) < expr.MinEncrypted && !strings.HasPrefix(strings.ToLower(digits), hex.EncodeToString([]byte(magic))) {
				continue
			}
			b, err := hex.DecodeString(digits)
			if err != nil {
				return errs.New(errs.Invalid, "line %d: a value has an odd number of hexadecimal digits: it is cut off", n)
			}
			if !strings.HasPrefix(string(b), magic) && !hasSize(len(b)) {
				continue
			}
			list, err := k.decrypt(string(b))
			if err != nil {
				return fmt.Errorf("line %d: %w", n, err)
			}
			places, values = append(places, p), append(values, list)
		}
		if strings.Contains(line, `MHE\001`) || strings.Contains(line, `MHE\\001`) {
			return errs.New(errs.Invalid, "line %d: an encrypted value is in bytea's escape format", n).WithHint("Run SET bytea_output = hex before the query.")
		}
		if err := writeLines(out, line, places, values); err != nil {
			return fmt.Errorf("line %d: %w", n, err)
		}
	}
	return nil
}

// hasSize reports whether a ciphertext of some kind has n bytes. Such a value without the magic is damaged, and not another bytea.
func hasSize(n int) bool {
	for k := valueKind; k < kindsBehind; k++ {
		if k.size() == n {
			return true
		}
	}
	return false
}

// writeLines writes the line with the values in their places, as often as the longest list has values.
func writeLines(out io.Writer, line string, places [][]int, values [][]string) error {
	rows := 1
	for _, v := range values {
		if len(v) > 1 && rows > 1 && len(v) != rows {
			return errs.New(errs.Invalid, "there are %d values packed in one column and %d in another", rows, len(v))
		}
		rows = max(rows, len(v))
	}
	for i := range rows {
		at := 0
		for j, p := range places {
			if _, err := io.WriteString(out, line[at:p[0]]+values[j][i%len(values[j])]); err != nil {
				return err
			}
			at = p[1]
		}
		if _, err := io.WriteString(out, line[at:]+"\n"); err != nil {
			return err
		}
	}
	return nil
}
