package zk

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/miracledb/miracledb/features"
	"github.com/miracledb/miracledb/features/zk/sealed"
	"github.com/miracledb/miracledb/internal/errs"
)

// Names of a set-up's files.
const (
	amountsFile   = "amounts"
	provingFile   = "proving.key"
	verifyingFile = "verifying.key"
)

// contribution is a file of one: phase, number, contributor.
var contribution = regexp.MustCompile(`^phase([12])-([0-9]{3})-([a-zA-Z0-9._-]{1,64})$`)

// setup is the folder that goes from one contributor to the next.
type setup struct {
	dir     string
	amounts int
	phases  [3][]string // names of contributions by phase; 0 is not used
	who     [3][]string
}

func newSetup(t features.Tools) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "setup",
		Short: "Make the keys for proofs of hidden amounts, several people together",
		Long: `setup creates the keys that zk prove and zk verify need. Whoever knows all the secrets that went into them can prove false sums. So several people who
do not all trust each other add a secret each, in two phases, and forget it: one honest contributor is enough. A folder goes from hand to hand.`,
		Example: `  miracledb zk setup contribute keys --name ann --amounts 16
  miracledb zk setup contribute keys --name bob
  miracledb zk setup contribute keys --name ann --phase 2
  miracledb zk setup contribute keys --name bob --phase 2
  miracledb zk setup finish keys`,
		Args: noArgs(t),
		RunE: func(c *cobra.Command, _ []string) error { return c.Help() },
	}
	cmd.AddCommand(newContribute(t), newFinish(t))
	return cmd
}

func newContribute(t features.Tools) *cobra.Command {
	var name string
	var amounts, phase int
	cmd := &cobra.Command{
		Use:   "contribute DIR",
		Short: "Add a secret to the set-up in a folder",
		Long: `contribute adds a new random secret to what others have contributed to the folder, and forgets it when it ends. It prints the hash of the contribution: publish
it, so that everybody can see that yours went in. The second phase begins once all have contributed to the first.`,
		Example: "  miracledb zk setup contribute keys --name ann --amounts 16",
		Args:    oneDir(t),
		RunE: func(c *cobra.Command, args []string) error {
			if phase != 1 && phase != 2 || !contribution.MatchString("phase1-001-"+name) {
				return t.Usage(errors.New("--name is needed (letters, digits, '.', '_', '-'), and --phase is 1 or 2"))
			}
			s, err := openSetup(c, args[0], amounts)
			if err != nil {
				return err
			}
			_, end := t.Progress(c, "contributing")
			said, err := s.contribute(c, phase, name)
			end()
			if err == nil {
				_, err = fmt.Fprintln(c.OutOrStdout(), said)
			}
			return err
		},
	}
	cmd.Flags().StringVar(&name, "name", "", "name of the contributor")
	cmd.Flags().IntVar(&amounts, "amounts", 0, fmt.Sprintf("the most amounts of a proof, 1 to %d: the first contributor says", sealed.MaxAmounts))
	cmd.Flags().IntVar(&phase, "phase", 1, "1, then 2")
	return cmd
}

func newFinish(t features.Tools) *cobra.Command {
	return &cobra.Command{
		Use:   "finish DIR",
		Short: "Check all contributions and create the keys",
		Long: `finish checks every contribution and derives proving.key and verifying.key from them. If the keys exist it verifies them: anybody who has the folder can do
that.`,
		Example: "  miracledb zk setup finish keys",
		Args:    oneDir(t),
		RunE: func(c *cobra.Command, args []string) error {
			s, err := openSetup(c, args[0], 0)
			if err != nil {
				return err
			}
			_, end := t.Progress(c, "checking contributions")
			said, err := s.finish(c)
			end()
			if err == nil {
				_, err = fmt.Fprintln(c.OutOrStdout(), said)
			}
			return err
		},
	}
}

// openSetup reads which contributions a folder has, or begins one for so many amounts.
func openSetup(c *cobra.Command, dir string, amounts int) (*setup, error) {
	s := &setup{dir: dir}
	b, err := readFile(c, filepath.Join(dir, amountsFile))
	if errs.Is(err, errs.NotFound) {
		if amounts == 0 {
			return nil, errs.New(errs.NotFound, "%s has no set-up", dir).WithHint("The first contributor begins it with --amounts.")
		}
		s.amounts = amounts
		return s, nil
	} else if err != nil {
		return nil, err
	}
	s.amounts, err = strconv.Atoi(string(bytes.TrimSpace(b)))
	if err != nil || amounts != 0 && amounts != s.amounts {
		return nil, errs.New(errs.Invalid, "the set-up in %s is for %.20q amounts", dir, b)
	}
	files, err := os.ReadDir(dir) // by name, so by phase and number
	if err != nil {
		return nil, errs.New(errs.Unavailable, "%w", err)
	}
	for _, f := range files {
		m := contribution.FindStringSubmatch(f.Name())
		if m == nil {
			continue
		}
		phase := int(m[1][0] - '0')
		if n, _ := strconv.Atoi(m[2]); n != len(s.phases[phase])+1 {
			return nil, errs.New(errs.Invalid, "contribution %d of phase %d is missing in %s, or there twice", len(s.phases[phase])+1, phase, dir)
		}
		s.phases[phase], s.who[phase] = append(s.phases[phase], f.Name()), append(s.who[phase], m[3])
	}
	return s, nil
}

// read returns the contributions of a phase.
func (s *setup) read(c *cobra.Command, phase int) ([][]byte, error) {
	out := make([][]byte, len(s.phases[phase]))
	for i, name := range s.phases[phase] {
		var err error
		if out[i], err = readFile(c, filepath.Join(s.dir, name)); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// contribute adds a contribution and reports it.
func (s *setup) contribute(c *cobra.Command, phase int, name string) (said string, err error) {
	switch {
	case phase == 1 && len(s.phases[2]) > 0:
		return "", errs.New(errs.Conflict, "the second phase has begun").WithHint("Contribute to it with --phase 2.")
	case phase == 2 && len(s.phases[1]) < 2:
		return "", errs.New(errs.Conflict, "the first phase has %d contributions, two are needed at least", len(s.phases[1]))
	case slices.Contains(s.who[phase], name):
		return "", errs.New(errs.Exists, "%s has contributed to phase %d", name, phase).WithHint("Each phase wants several people.")
	}
	ceremony, err := sealed.NewCeremony(s.amounts)
	if err != nil {
		return "", err
	}
	before, err := s.read(c, phase)
	if err != nil {
		return "", err
	}
	var last, b []byte
	if len(before) > 0 {
		last = before[len(before)-1]
	}
	if phase == 1 {
		b, err = ceremony.First(last)
	} else {
		var first [][]byte
		if first, err = s.read(c, 1); err == nil {
			b, err = ceremony.Second(first, last)
		}
	}
	if err != nil {
		return "", err
	}
	if err := os.MkdirAll(s.dir, 0o755); err != nil {
		return "", errs.New(errs.Unavailable, "%w", err)
	}
	if err := os.WriteFile(filepath.Join(s.dir, amountsFile), fmt.Appendln(nil, s.amounts), 0o644); err != nil {
		return "", errs.New(errs.Unavailable, "%w", err)
	}
	file := filepath.Join(s.dir, fmt.Sprintf("phase%d-%03d-%s", phase, len(before)+1, name))
	if err := os.WriteFile(file, b, 0o644); err != nil {
		return "", errs.New(errs.Unavailable, "%w", err)
	}
	return fmt.Sprintf("%s contributed to phase %d: SHA-256 %x", name, phase, sha256.Sum256(b)), nil
}

// finish creates the keys, or checks them, and describes what they were derived from.
func (s *setup) finish(c *cobra.Command) (said string, err error) {
	ceremony, err := sealed.NewCeremony(s.amounts)
	if err != nil {
		return "", err
	}
	first, err := s.read(c, 1)
	if err != nil {
		return "", err
	}
	second, err := s.read(c, 2)
	if err != nil {
		return "", err
	}
	pk, vk, err := ceremony.Finish(first, second)
	if err != nil {
		return "", err
	}
	proving, err := pk.MarshalBinary()
	if err != nil {
		return "", err
	}
	verifying, err := json.Marshal(vk)
	if err != nil {
		return "", err
	}
	for _, f := range []struct {
		name string
		b    []byte
	}{{provingFile, proving}, {verifyingFile, append(verifying, '\n')}} {
		if err := s.keep(c, f.name, f.b); err != nil {
			return "", err
		}
	}
	return fmt.Sprintf("The keys for up to %d amounts are made of %d contributions to phase 1 and %d to phase 2.", s.amounts, len(first), len(second)), nil
}

// keep writes a key, or checks the one that is there.
func (s *setup) keep(c *cobra.Command, name string, b []byte) error {
	name = filepath.Join(s.dir, name)
	there, err := readFile(c, name)
	switch {
	case errs.Is(err, errs.NotFound):
		if err := os.WriteFile(name, b, 0o644); err != nil {
			return errs.New(errs.Unavailable, "%w", err)
		}
		return nil
	case err == nil && !bytes.Equal(there, b):
		return errs.New(errs.Conflict, "%s is not the key that the contributions produce", name).
			WithHint("Do not use it: its creator may be able to prove false sums.")
	}
	return err
}

func noArgs(t features.Tools) cobra.PositionalArgs {
	return func(c *cobra.Command, args []string) error {
		if len(args) > 0 {
			return t.Usage(fmt.Errorf("%s takes no argument %q\nhint: see %s --help", c.CommandPath(), args[0], c.CommandPath()))
		}
		return nil
	}
}

func oneDir(t features.Tools) cobra.PositionalArgs {
	return func(c *cobra.Command, args []string) error {
		if len(args) != 1 {
			return t.Usage(fmt.Errorf("%s takes one argument, DIR, got %d", c.CommandPath(), len(args)))
		}
		return nil
	}
}
