package cli

import (
	"context"
	"io"
	"net/http"
	"net/url"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"
	"github.com/spf13/cobra"

	"github.com/miracledb/miracledb/connectors/mcp"
	"github.com/miracledb/miracledb/internal/errs"
)

func newMCP() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "mcp",
		Short: "Connect an AI assistant to a running server over standard input and output",
		Long: `mcp serves the Model Context Protocol on standard input and output, for assistants that start their tools as programs. It forwards
requests to a running server. Assistants that support HTTP can connect to the server's /mcp directly.`,
		Example: "  miracledb mcp --server http://127.0.0.1:8080",
		Args:    noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			server, err := serverURL(cmd)
			if err != nil {
				return err
			}
			base, err := url.Parse(server)
			if err != nil || base.Host == "" {
				return usage{errs.New(errs.Invalid, "--server %q is not an address such as http://127.0.0.1:8080", server)}
			}
			writes, err := cmd.Flags().GetBool("writes")
			if err != nil {
				return err
			}
			path, err := cmd.Flags().GetString("tools")
			if err != nil {
				return err
			}
			declared, err := mcp.Declared(path)
			if err != nil {
				return err
			}
			api := func(r *http.Request) (*http.Response, error) {
				r.URL = base.JoinPath(r.URL.Path).ResolveReference(&url.URL{RawQuery: r.URL.RawQuery})
				r.Host = ""
				return do(r.WithContext(context.WithValue(r.Context(), loginKey{}, cmd.Context().Value(loginKey{}))))
			}
			return mcp.New(&mcp.Options{API: api, Writes: writes, Declared: declared}).Run(cmd.Context(),
				&sdk.IOTransport{Reader: io.NopCloser(cmd.InOrStdin()), Writer: unclosed{cmd.OutOrStdout()}})
		},
	}
	addServerFlag(cmd)
	cmd.Flags().Bool("writes", false, "let the assistant change data, with the tool execute")
	cmd.Flags().String("tools", "", "file that declares tools of your own")
	return cmd
}

// unclosed is a stream that somebody else closes.
type unclosed struct{ io.Writer }

func (unclosed) Close() error { return nil }
