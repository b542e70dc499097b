package zk

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/miracledb/miracledb/features"
	"github.com/miracledb/miracledb/features/zk/sealed"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
)

// maxFile is the most bytes of a file that commands read.
const maxFile = 64 * limit.MiB

func init() {
	features.AddCommand(func(t features.Tools) *cobra.Command {
		cmd := &cobra.Command{
			Use:   "zk",
			Short: "Create and verify proofs about the log and about hidden amounts",
			Example: `  miracledb zk verify proof.json --key payments.key
  echo 4200 | miracledb zk commit --openings secret.jsonl`,
			Args: func(c *cobra.Command, args []string) error {
				if len(args) > 0 {
					return t.Usage(fmt.Errorf("%s has no command %q\nhint: see %s --help", c.CommandPath(), args[0], c.CommandPath()))
				}
				return nil
			},
			RunE: func(c *cobra.Command, _ []string) error { return c.Help() },
		}
		cmd.AddCommand(newVerify(t), newCommit(t), newProve(t), newSetup(t))
		return cmd
	})
}

func newVerify(t features.Tools) *cobra.Command {
	var key, setup, earlier string
	cmd := &cobra.Command{
		Use:   "verify [FILE]",
		Short: "Verify a proof, or a signed root, without a server",
		Long: `verify reads the output of log_root, log_proof, log_consistency or zk prove from FILE or standard input, and prints what it proves. It
works offline, and trusts only the log's public key and, for claims about hidden amounts, the set-up's verifying key. Get those from the
operator and from a contributor to the set-up, not from the sender of the proof.`,
		Example: `  psql -h 127.0.0.1 -U miracledb -Atc "SELECT key FROM log_root('payments')" > payments.key
  psql -h 127.0.0.1 -U miracledb -Atc "SELECT log_proof('payments', 0, 17)" > proof.json
  miracledb zk verify proof.json --key payments.key
  miracledb zk verify since.json --key payments.key --earlier monday.root
  miracledb zk verify sum.json --key payroll.key --setup verifying.key`,
		Args: func(c *cobra.Command, args []string) error {
			if len(args) > 1 {
				return t.Usage(fmt.Errorf("%s takes one file", c.CommandPath()))
			}
			return nil
		},
		RunE: func(c *cobra.Command, args []string) error {
			if key == "" {
				return t.Usage(errors.New("--key is missing: the file with the log's public key"))
			}
			verifier, err := readFile(c, key)
			if err != nil {
				return err
			}
			text, err := readFile(c, strings.Join(args, ""))
			if err != nil {
				return err
			}
			var vk *sealed.VerifyingKey
			if setup != "" {
				if vk, err = readVerifyingKey(c, setup); err != nil {
					return err
				}
			}
			var own []byte
			if c.Flags().Changed("earlier") {
				if own, err = os.ReadFile(earlier); err != nil {
					return errs.New(errs.NotFound, "%w", err)
				}
				if len(own) == 0 {
					return errs.New(errs.Invalid, "%s is empty", earlier)
				}
			}
			return verify(c.OutOrStdout(), text, string(verifier), vk, string(own))
		},
	}
	cmd.Flags().StringVar(&key, "key", "", "file with the log's public key: the column key of log_root")
	cmd.Flags().StringVar(&earlier, "earlier", "", "file with a signed root that you kept: fail unless the proof extends it")
	cmd.Flags().StringVar(&setup, "setup", "", "the set-up's "+verifyingFile+", or its folder")
	return cmd
}

// readFile reads a file, or standard input when name is empty or "-".
func readFile(c *cobra.Command, name string) ([]byte, error) {
	in := c.InOrStdin()
	if name != "" && name != "-" {
		f, err := os.Open(name)
		if err != nil {
			return nil, errs.New(errs.NotFound, "%w", err)
		}
		defer func() { _ = f.Close() }() // it was only read
		in = f
	}
	b, err := io.ReadAll(io.LimitReader(in, int64(maxFile)+1))
	if err != nil {
		return nil, errs.New(errs.Unavailable, "%w", err)
	}
	if len(b) > int(maxFile) {
		return nil, errs.New(errs.Limit, "%s has more than %v", name, maxFile)
	}
	return b, nil
}

// verify prints what a text proves. earlier is the auditor's own signed root, or "".
func verify(out io.Writer, text []byte, logKey string, setup *sealed.VerifyingKey, earlier string) error {
	d, err := parseDocument(text)
	if err != nil {
		return err
	}
	p, err := d.verify(logKey, setup)
	if err == nil && earlier != "" {
		err = p.extends(earlier, logKey)
	}
	if err != nil {
		return err
	}
	w := &lines{out: out}
	p.print(w, earlier != "")
	return w.err
}

// lines prints until the first error.
type lines struct {
	out io.Writer
	err error
}

func (l *lines) print(format string, args ...any) {
	if l.err == nil {
		_, l.err = fmt.Fprintf(l.out, format+"\n", args...)
	}
}
