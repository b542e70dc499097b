package cli

import (
	"fmt"
	"net/http"
	"net/url"
	"time"

	"github.com/spf13/cobra"

	"github.com/miracledb/miracledb/backup"
	httpapi "github.com/miracledb/miracledb/connectors/http"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/node"
)

func newBackupHolds() *cobra.Command {
	cmd := &cobra.Command{
		Use: "holds", Short: "List what the log keeps for the next backups", Args: noArgs,
		Example: "  miracledb backup holds",
		RunE: func(cmd *cobra.Command, _ []string) error {
			var holds []httpapi.Hold
			err := withHolds(cmd, http.MethodGet, "", &holds, func(l log.Holder) error {
				holds = httpapi.HoldsOf(l)
				return nil
			})
			if err != nil {
				return err
			}
			if wantsJSON(cmd) {
				return writeJSON(cmd.OutOrStdout(), holds)
			}
			t := table{header: []string{"repository", "position", "retained since", "retained"}, right: []bool{false, true, false, true}}
			for _, h := range holds {
				since := ""
				if !h.Since.IsZero() {
					since = h.Since.Format(time.RFC3339)
				}
				t.add(h.Repo, h.After, since, limit.Bytes(h.Bytes).String())
			}
			return t.write(cmd.OutOrStdout())
		},
	}
	addStoppedFlags(cmd)
	addServerFlag(cmd)
	return cmd
}

func newBackupForget() *cobra.Command {
	cmd := &cobra.Command{
		Use: "forget", Short: "Release what the log keeps for a repository", Args: noArgs,
		Long: `forget lets the log remove the expired records and dropped topics that it keeps for the next backup into a repository.
The repository is not touched. A later backup into it still works, but times between the two may not be restorable.`,
		Example: "  miracledb backup forget --repo file:///var/backups/miracledb",
		RunE: func(cmd *cobra.Command, _ []string) error {
			repo, err := repository(cmd)
			if err != nil {
				return err
			}
			store, err := backup.Open(repo)
			if err != nil {
				return err
			}
			err = withHolds(cmd, http.MethodDelete, "?repo="+url.QueryEscape(repo), nil, func(l log.Holder) error { return l.Release(cmd.Context(), store.URL()) })
			if err != nil {
				return err
			}
			if wantsJSON(cmd) {
				return writeJSON(cmd.OutOrStdout(), map[string]string{"released": store.URL()})
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "released the hold for %s\n", store.URL())
			return err
		},
	}
	addRepoFlag(cmd)
	addStoppedFlags(cmd)
	addServerFlag(cmd)
	return cmd
}

// withHolds calls offline with the log of a stopped server, or sends a request to a running one and decodes its answer into out.
func withHolds(cmd *cobra.Command, method, query string, out any, offline func(log.Holder) error) error {
	if is, err := stopped(cmd); err != nil {
		return err
	} else if is {
		settings, err := loadSettings(cmd)
		if err != nil {
			return err
		}
		return node.WithStoppedHolds(cmd.Context(), settings.value("data"), offline)
	}
	return callRoute(cmd, method, "/v1/backups/holds"+query, nil, out)
}
