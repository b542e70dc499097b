package cli

import (
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/miracledb/miracledb/connectors/identity"
)

func newToken() *cobra.Command {
	return parent("token", "Create, list and revoke HTTP API tokens", newTokenCreate(), newTokenList(), newTokenRevoke())
}

func newTokenCreate() *cobra.Command {
	var want identity.NewToken
	cmd := &cobra.Command{
		Use: "create", Short: "Create a token", Args: noArgs,
		Long: `create prints a token with which a program authenticates as a role, in the header "Authorization: Bearer TOKEN". The token is shown only once,
because the server stores its hash. A superuser can create tokens for any role, and other roles for themselves.`,
		Example: "  miracledb token create --role ann --expires 30d --comment \"nightly report\"\n  curl -H \"Authorization: Bearer $TOKEN\" http://db.example:8080/v1/schema",
		RunE: func(cmd *cobra.Command, _ []string) error {
			lifetime, err := parseLifetime(want.Expires)
			if err != nil {
				return err
			}
			ask := want
			ask.Expires = lifetime.String()
			var made identity.Token
			if err := tokens(cmd, http.MethodPost, "", ask, &made); err != nil {
				return err
			}
			if wantsJSON(cmd) {
				return writeJSON(cmd.OutOrStdout(), made)
			}
			fmt.Fprintf(cmd.ErrOrStderr(), "token %s of %s, until %s; it is shown only once:\n", made.ID, made.Role, made.Expires.Format(time.RFC3339))
			_, err = fmt.Fprintln(cmd.OutOrStdout(), made.Text)
			return err
		},
	}
	cmd.Flags().StringVar(&want.Role, "role", "", "role of the token (default: the caller)")
	cmd.Flags().StringVar(&want.Expires, "expires", "90d", "token lifetime, such as 12h or 30d")
	cmd.Flags().StringVar(&want.Comment, "comment", "", "note on the token's purpose")
	addServerFlag(cmd)
	addJSONFlag(cmd)
	return cmd
}

func newTokenList() *cobra.Command {
	cmd := &cobra.Command{
		Use: "list", Short: "List tokens", Args: noArgs, Example: "  miracledb token list",
		RunE: func(cmd *cobra.Command, _ []string) error {
			var all []identity.Token
			if err := tokens(cmd, http.MethodGet, "", nil, &all); err != nil {
				return err
			}
			if wantsJSON(cmd) {
				return writeJSON(cmd.OutOrStdout(), all)
			}
			t := table{header: []string{"id", "role", "made", "expires", "comment"}}
			for _, one := range all {
				t.add(one.ID, one.Role, one.Made.Format(time.RFC3339), one.Expires.Format(time.RFC3339), one.Comment)
			}
			return t.write(cmd.OutOrStdout())
		},
	}
	addServerFlag(cmd)
	addJSONFlag(cmd)
	return cmd
}

func newTokenRevoke() *cobra.Command {
	cmd := &cobra.Command{
		Use: "revoke ID", Short: "End a token", Args: oneArg("ID"), Example: "  miracledb token revoke 2mlssohjm53b",
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := tokens(cmd, http.MethodDelete, "/"+url.PathEscape(args[0]), nil, nil); err != nil {
				return err
			}
			_, err := fmt.Fprintf(cmd.ErrOrStderr(), "revoked token %s\n", args[0])
			return err
		},
	}
	addServerFlag(cmd)
	return cmd
}

// parseLifetime reads a duration; 30d is thirty days.
func parseLifetime(text string) (time.Duration, error) {
	if days, ok := strings.CutSuffix(text, "d"); ok {
		if n, err := strconv.ParseUint(days, 10, 16); err == nil && n > 0 {
			return time.Duration(n) * 24 * time.Hour, nil
		}
	} else if d, err := time.ParseDuration(text); err == nil && d > 0 {
		return d, nil
	}
	return 0, usage{fmt.Errorf("--expires %q is not a duration such as 12h or 30d", text)}
}

// tokens asks a route under /v1/tokens.
func tokens(cmd *cobra.Command, method, path string, body, into any) error {
	return callRoute(cmd, method, "/v1/tokens"+path, body, into)
}
