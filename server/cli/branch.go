package cli

import (
	"fmt"
	"net/http"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	httpapi "github.com/miracledb/miracledb/connectors/http"
)

func newBranch() *cobra.Command {
	var r httpapi.BranchRequest
	cmd := &cobra.Command{
		Use: "branch", Short: "Copy a running database into a new data directory", Args: noArgs, PreRunE: refuseEmptyTargets,
		Long: `branch asks a server for a copy of its database, in a directory on the server's machine. On the same volume most files are
hard links, so it is quick and takes little space. With a target the copy comes from the server's --archive. A branch has a
cluster id and a signing key of its own, and starts paused: it runs no subscriptions, publications or webhooks.`,
		Example: "  miracledb branch --data /var/lib/miracledb-trial\n  miracledb branch --data ./yesterday --to-timestamp 2026-11-22T10:00:00Z",
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if r.Data == "" {
				return usage{fmt.Errorf("branch needs --data\nhint: name a directory that is not there yet")}
			}
			if r.Data, err = filepath.Abs(r.Data); err != nil {
				return err
			}
			p := newProgress(cmd.ErrOrStderr(), "branching")
			b, err := askForBranch(cmd, r)
			p.end()
			if err != nil {
				return err
			}
			for _, warning := range b.Warnings {
				fmt.Fprintln(cmd.ErrOrStderr(), "warning: "+warning)
			}
			if wantsJSON(cmd) {
				return writeJSON(cmd.OutOrStdout(), b)
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "branched at %s, %s\nstart it with: miracledb serve --data %s\n%s\n",
				b.Position, b.Time.Format(time.RFC3339Nano), b.Data, optionsNotCopied)
			return err
		},
	}
	cmd.Flags().StringVar(&r.Data, "data", "", "the new data directory, on the server's machine")
	cmd.Flags().StringVar(&r.Timestamp, "to-timestamp", "", "branch at a time, RFC 3339 (default: now)")
	cmd.Flags().StringVar(&r.Offset, "to-offset", "", "branch at an offset: topic/partition=offset,...")
	cmd.Flags().StringVar(&r.Point, "to-point", "", "branch at a restore point")
	addServerFlag(cmd)
	addJSONFlag(cmd)
	return cmd
}

func askForBranch(cmd *cobra.Command, request httpapi.BranchRequest) (b httpapi.Branch, err error) {
	err = callRoute(cmd, http.MethodPost, "/v1/branches", request, &b)
	return b, err
}
