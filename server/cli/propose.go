package cli

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"

	"github.com/spf13/cobra"

	"github.com/miracledb/miracledb/sql/ingest"
)

func newTopicPropose() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "propose TOPIC",
		Short: "Print a CREATE TABLE that fits a topic's records",
		Long: `propose looks at the newest records of a topic, or at its subjects in the schema registry while it has none, and prints a
CREATE TABLE for them. It creates nothing.`,
		Example: "  miracledb topic propose orders\n  miracledb topic propose orders | psql -h 127.0.0.1 -U miracledb",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) != 1 {
				return usage{fmt.Errorf("%s takes a topic, got %d arguments", cmd.CommandPath(), len(args))}
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error { return propose(cmd, args[0]) },
	}
	addServerFlag(cmd)
	addJSONFlag(cmd)
	return cmd
}

func propose(cmd *cobra.Command, topic string) error {
	var p ingest.Proposal
	if err := callRoute(cmd, http.MethodGet, "/v1/topics/"+url.PathEscape(topic)+"/proposal", nil, &p); err != nil {
		return err
	}
	if wantsJSON(cmd) {
		return json.NewEncoder(cmd.OutOrStdout()).Encode(p)
	}
	if p.Unreadable > 0 {
		fmt.Fprintf(cmd.ErrOrStderr(), "%d of the %d newest records cannot be read, and will be rejected\n", p.Unreadable, p.Sampled)
	}
	_, err := fmt.Fprintln(cmd.OutOrStdout(), p.SQL)
	return err
}
