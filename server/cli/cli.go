package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/miracledb/miracledb/features"
	"github.com/miracledb/miracledb/internal/errs"
)

// usage is an error of how the command was called.
type usage struct{ error }

// Main runs the command line and gives the exit status.
func Main(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	root := newRoot()
	root.SetArgs(args)
	root.SetOut(stdout)
	root.SetErr(stderr)
	err := root.ExecuteContext(ctx)
	if err == nil {
		return 0
	}
	fmt.Fprintln(stderr, "miracledb: "+plainDenials.Replace(err.Error()))
	if hint := cmp.Or(errs.HintOf(err), aclHint(err)); hint != "" {
		fmt.Fprintln(stderr, "hint: "+hint)
	}
	var u usage
	if errors.As(err, &u) {
		return 2
	}
	return 1
}

// Root is the whole command line, for the manual.
func Root() *cobra.Command { return newRoot() }

func newRoot() *cobra.Command {
	root := &cobra.Command{
		Use:   "miracledb",
		Short: "A streaming database with Kafka and PostgreSQL protocols over one log",
		Long: `MiracleDB is a streaming database: produce events with any Kafka client,
query tables and live views with psql, follow changes over WebSocket, restore to any offset.`,
		Example:       "  miracledb serve\n  psql -h 127.0.0.1 -U miracledb miracledb",
		Version:       version(),
		SilenceErrors: true,
		SilenceUsage:  true,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) > 0 {
				return usage{fmt.Errorf("unknown command %q\nhint: see miracledb --help", args[0])}
			}
			return nil
		},
		RunE: func(c *cobra.Command, _ []string) error { return c.Help() },
	}
	root.SetFlagErrorFunc(func(c *cobra.Command, err error) error {
		return usage{fmt.Errorf("%w\nhint: see %s --help", err, c.CommandPath())}
	})
	root.CompletionOptions.DisableDefaultCmd = true
	root.AddCommand(newServe(), newDemo(), newProduce(), newConsume(), newTopic(), newGroup(), newUser(), newToken(), newSQL(), newLog(), newConfig(),
		newBackup(), newRestore(), newBranch(), newBench(), newMCP(), newImport(), newCluster(), newUndo(), newCheck())
	root.AddCommand(features.Commands(features.Tools{
		ConnectFlags: addConnectFlags,
		Connect:      connect,
		Progress: func(cmd *cobra.Command, label string) (func(done, total int64), func()) {
			p := newProgress(cmd.ErrOrStderr(), label)
			return func(done, total int64) { p.set(label, done, total) }, p.end
		},
		Usage: func(err error) error { return usage{err} },
	})...)
	return root
}

// refuseEmptyTargets keeps an unset shell variable from choosing another moment or table than the caller meant.
func refuseEmptyTargets(c *cobra.Command, _ []string) error {
	for _, name := range []string{"to-timestamp", "to-point", "to-position", "to-offset", "transaction", "table"} {
		if f := c.Flag(name); f != nil && f.Changed && f.Value.String() == "" {
			return usage{fmt.Errorf("--%s is empty", name)}
		}
	}
	return nil
}

// noArgs refuses arguments with a usage error.
func noArgs(c *cobra.Command, args []string) error {
	if len(args) > 0 {
		return usage{fmt.Errorf("%s takes no arguments, got %q", c.CommandPath(), args[0])}
	}
	return nil
}

// isTerminal reports whether a stream is a terminal, where progress may be drawn.
func isTerminal(w io.Writer) bool {
	f, ok := w.(*os.File)
	if !ok {
		return false
	}
	st, err := f.Stat()
	return err == nil && st.Mode()&os.ModeCharDevice != 0
}

// cancelOnSignal makes SIGINT and SIGTERM cancel a command's context instead of ending the process, so that it can remove its temporary files.
func cancelOnSignal(cmd *cobra.Command) (stop func()) {
	ctx, stop := signal.NotifyContext(cmd.Context(), syscall.SIGINT, syscall.SIGTERM)
	cmd.SetContext(ctx)
	return stop
}
