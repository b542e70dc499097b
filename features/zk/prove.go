package zk

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"math/big"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jeroenrinzema/psql-wire/codes"
	"github.com/spf13/cobra"

	"github.com/miracledb/miracledb/features"
	"github.com/miracledb/miracledb/features/zk/merkle"
	"github.com/miracledb/miracledb/features/zk/sealed"
	"github.com/miracledb/miracledb/internal/errs"
)

func newCommit(t features.Tools) *cobra.Command {
	var openings string
	cmd := &cobra.Command{
		Use:   "commit",
		Short: "Hide amounts behind commitments",
		Long: `commit reads whole amounts from standard input, one per line, and prints a commitment for each as a bytea literal. It appends the
amounts and their openings to the file of --openings. Keep that file secret and safe: it reveals the amounts, and every proof needs it.
The command works offline.`,
		Example: `  echo 4200 | miracledb zk commit --openings secret.jsonl`,
		Args:    noArgs(t),
		RunE: func(c *cobra.Command, _ []string) error {
			if openings == "" {
				return t.Usage(errors.New("--openings is missing: the file that keeps the amounts"))
			}
			in, err := readFile(c, "")
			if err != nil {
				return err
			}
			var secret, public bytes.Buffer
			for i, line := range strings.Split(strings.TrimSpace(string(in)), "\n") {
				amount, err := strconv.ParseInt(strings.TrimSpace(line), 10, 64)
				if err != nil {
					return errs.New(errs.Invalid, "line %d: %.80q is not a whole amount from 0 to %d", i+1, line, int64(math.MaxInt64))
				}
				o, err := sealed.Commit(amount)
				if err != nil {
					return errs.New(errs.Invalid, "line %d: %w", i+1, err)
				}
				b, err := json.Marshal(o)
				if err != nil {
					return err
				}
				secret.Write(append(b, '\n'))
				fmt.Fprintln(&public, o.Commitment)
			}
			if err := appendSecret(openings, secret.Bytes()); err != nil {
				return err
			}
			_, err = c.OutOrStdout().Write(public.Bytes())
			return err
		},
	}
	cmd.Flags().StringVar(&openings, "openings", "", "file that keeps the amounts and their openings")
	return cmd
}

// appendSecret makes lines durable before anybody learns the commitments: a commitment without its opening is worth nothing.
func appendSecret(name string, b []byte) error {
	f, err := os.OpenFile(name, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return errs.New(errs.Unavailable, "%w", err)
	}
	if _, err = f.Write(b); err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

// readOpenings reads what commit has written.
func readOpenings(c *cobra.Command, name string) (map[sealed.Commitment]sealed.Opening, error) {
	b, err := readFile(c, name)
	if err != nil {
		return nil, err
	}
	out := map[sealed.Commitment]sealed.Opening{}
	for s := bufio.NewScanner(bytes.NewReader(b)); s.Scan(); {
		var o sealed.Opening
		if err := json.Unmarshal(s.Bytes(), &o); err != nil {
			return nil, errs.New(errs.Invalid, "%s has a line that is not an opening: %w", name, err)
		}
		out[o.Commitment] = o
	}
	return out, nil
}

// prover has the flags of zk prove.
type prover struct {
	setup, openings  string
	sum              bool
	atLeast, offsets string
	partition        int32
}

func newProve(t features.Tools) *cobra.Command {
	var p prover
	cmd := &cobra.Command{
		Use:   "prove TOPIC",
		Short: "Prove the sum of hidden amounts, or a bound that it reaches",
		Long: `prove fetches the topic's records and their signed root, finds the opening of each record's commitment in the file of --openings, and prints a
proof that zk verify checks. The amounts stay here: the server sees neither them nor the proof.`,
		Example: `  miracledb zk prove payroll --setup keys --openings secret.jsonl --sum > sum.json
  miracledb zk prove accounts --setup keys --openings secret.jsonl --offsets 7 --at-least 1000 > balance.json`,
		Args: func(c *cobra.Command, args []string) error {
			switch {
			case len(args) != 1:
				return t.Usage(fmt.Errorf("%s takes one argument, TOPIC, got %d", c.CommandPath(), len(args)))
			case p.sum == (p.atLeast != ""):
				return t.Usage(errors.New("say what to prove: --sum, or --at-least AMOUNT"))
			case p.setup == "" || p.openings == "":
				return t.Usage(errors.New("--setup and --openings are needed"))
			}
			return nil
		},
		RunE: func(c *cobra.Command, args []string) error {
			first, last, err := offsetRange(p.offsets)
			if err != nil {
				return t.Usage(err)
			}
			conn, err := t.Connect(c)
			if err != nil {
				return err
			}
			several := !c.Flags().Changed("partition") && p.offsets == ""
			d, err := fetch(c.Context(), conn, args[0], several, p.partition, first, last)
			if cerr := conn.Close(context.WithoutCancel(c.Context())); err == nil {
				err = cerr
			}
			if err != nil {
				return err
			}
			_, end := t.Progress(c, "proving")
			err = p.prove(c, d)
			end()
			if err != nil {
				return err
			}
			e := json.NewEncoder(c.OutOrStdout())
			e.SetIndent("", " ")
			return e.Encode(d)
		},
	}
	cmd.Flags().StringVar(&p.setup, "setup", "", "folder with the keys that zk setup finish created")
	cmd.Flags().StringVar(&p.openings, "openings", "", "file that zk commit has filled")
	cmd.Flags().BoolVar(&p.sum, "sum", false, "prove, and show, the sum of the amounts")
	cmd.Flags().StringVar(&p.atLeast, "at-least", "", "prove that the amounts sum to this at least")
	cmd.Flags().StringVar(&p.offsets, "offsets", "", "the records: OFFSET or FIRST-LAST (default: all)")
	cmd.Flags().Int32Var(&p.partition, "partition", 0, "cover only this partition (default: all, or 0 with --offsets)")
	t.ConnectFlags(cmd)
	return cmd
}

// offsetRange reads OFFSET or FIRST-LAST; "" is everything.
func offsetRange(s string) (first, last int64, err error) {
	if s == "" {
		return 0, math.MaxInt64, nil
	}
	from, to, several := strings.Cut(s, "-")
	if !several {
		to = from
	}
	first, err = strconv.ParseInt(from, 10, 64)
	if err == nil {
		last, err = strconv.ParseInt(to, 10, 64)
	}
	if err != nil || first < 0 || last < first {
		return 0, 0, fmt.Errorf("--offsets %q is neither OFFSET nor FIRST-LAST", s)
	}
	return first, last, nil
}

// query runs a statement and returns its rows as text.
func query(ctx context.Context, conn *pgconn.PgConn, sql string, args ...any) ([][][]byte, error) {
	params := make([][]byte, len(args))
	for i, a := range args {
		params[i] = fmt.Append([]byte{}, a)
	}
	r := conn.ExecParams(ctx, sql, params, nil, nil, nil).Read()
	if refused, ok := errors.AsType[*pgconn.PgError](r.Err); ok {
		return nil, errs.SQL(codes.Code(refused.Code), "%s", refused.Message).WithHint("%s", refused.Hint)
	}
	if r.Err != nil {
		return nil, errs.New(errs.Unavailable, "%w", r.Err)
	}
	return r.Rows, nil
}

// fetch gets records and their signed roots from a server: those of all partitions, or of one.
func fetch(ctx context.Context, conn *pgconn.PgConn, topic string, all bool, partition int32, first, last int64) (*document, error) {
	sql, args := "SELECT pg_catalog.log_proof($1::text, $4::int4, $2::int8, $3::int8)", []any{topic, first, last, partition}
	if all { // an empty partition is proven by its root
		sql, args = "SELECT CASE WHEN records = 0 THEN checkpoint ELSE pg_catalog.log_proof(topic, partition, $2::int8, $3::int8)::text END "+
			"FROM pg_catalog.log_root($1::text) ORDER BY partition", args[:3]
	}
	rows, err := query(ctx, conn, sql, args...)
	if err != nil {
		return nil, err
	}
	var parts []merkle.Document
	for _, r := range rows {
		d, err := parseDocument(r[0])
		if err != nil {
			return nil, err
		}
		parts = append(parts, d.Document)
	}
	if !slices.ContainsFunc(parts, func(d merkle.Document) bool { return len(d.Records) > 0 }) {
		return nil, errs.New(errs.NotFound, "topic %s has no records", topic)
	}
	return &document{Document: parts[0], Others: parts[1:]}, nil
}

// prove adds the claim to the records and roots of d.
func (p *prover) prove(c *cobra.Command, d *document) error {
	known, err := readOpenings(c, p.openings)
	if err != nil {
		return err
	}
	var openings []sealed.Opening
	sum := new(big.Int)
	for _, part := range d.parts() {
		for i := range part.Records {
			one, err := commitmentOf(&part.Records[i])
			if err != nil {
				return err
			}
			o, ok := known[one]
			if !ok {
				return errs.New(errs.NotFound, "%s does not open the commitment at offset %d", p.openings, part.Records[i].Offset).
					WithHint("Choose your own records with --partition and --offsets.")
			}
			openings = append(openings, o)
			sum.Add(sum, big.NewInt(o.Amount))
		}
	}
	d.Claim = &claim{AtLeast: p.atLeast}
	if p.sum {
		d.Claim.Sum = sum.String()
	}
	statement, err := d.statement()
	if err != nil {
		return err
	}
	keys, verifying, err := readKeys(c, p.setup)
	if err != nil {
		return err
	}
	if d.Claim.Proof, err = keys.Prove(statement, openings); err != nil {
		return err
	}
	if err := verifying.Verify(statement, d.Claim.Proof); err != nil {
		return errs.New(errs.Invalid, "the keys in %s do not match this program or each other: %w", p.setup, err)
	}
	return nil
}

// readKeys reads the keys in a set-up's folder.
func readKeys(c *cobra.Command, dir string) (*sealed.ProvingKey, *sealed.VerifyingKey, error) {
	b, err := readFile(c, filepath.Join(dir, provingFile))
	if err != nil {
		return nil, nil, err
	}
	pk := new(sealed.ProvingKey)
	if err := pk.UnmarshalBinary(b); err != nil {
		return nil, nil, err
	}
	vk, err := readVerifyingKey(c, dir)
	return pk, vk, err
}

// readVerifyingKey reads the file, or the one in the folder.
func readVerifyingKey(c *cobra.Command, name string) (*sealed.VerifyingKey, error) {
	if st, err := os.Stat(name); err == nil && st.IsDir() {
		name = filepath.Join(name, verifyingFile)
	}
	b, err := readFile(c, name)
	if err != nil {
		return nil, err
	}
	vk := new(sealed.VerifyingKey)
	if err := json.Unmarshal(b, vk); err != nil {
		return nil, errs.New(errs.Invalid, "%s is not a verifying key: %w", name, err)
	}
	return vk, nil
}
