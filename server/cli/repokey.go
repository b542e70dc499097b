package cli

import (
	"cmp"
	"fmt"
	"net"
	"net/url"
	"os"

	"github.com/spf13/cobra"

	"github.com/miracledb/miracledb/backup"
)

// repositoryKey reads --repo-key-file; nil: none is given.
func repositoryKey(cmd *cobra.Command) (backup.Key, error) {
	path := cmp.Or(cmd.Flags().Lookup("repo-key-file").Value.String(), os.Getenv(environment("repo-key-file")))
	if path == "" {
		return nil, nil
	}
	return backup.ReadKey(path)
}

// keyForServer is repositoryKey for a request. It refuses to send the key to another machine without TLS.
func keyForServer(cmd *cobra.Command, server string) (backup.Key, error) {
	key, err := repositoryKey(cmd)
	if key == nil {
		return nil, err
	}
	u, err := url.Parse(server)
	if err != nil {
		return nil, usage{err}
	}
	if u.Scheme != "https" && u.Hostname() != "localhost" && !net.ParseIP(u.Hostname()).IsLoopback() {
		return nil, usage{fmt.Errorf("the repository's key would be sent to %s unencrypted\nhint: use https://, or run the command on the server's machine", u.Host)}
	}
	return key, nil
}

func newBackupRekey() *cobra.Command {
	var path string
	cmd := &cobra.Command{
		Use: "rekey", Short: "Change the key that opens an encrypted repository", Args: noArgs,
		Long: `rekey encrypts the repository's own key with a new one. Afterwards the old key is refused. No other object changes, so a copy
of the repository from before, with the old key, still decrypts everything: after a leak, begin a new repository.`,
		Example: "  miracledb backup rekey --repo s3://backups/db --repo-key-file old.key --new-key-file new.key",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if path == "" {
				return usage{fmt.Errorf("rekey needs --new-key-file\nhint: create one with: openssl rand -hex 32 > FILE")}
			}
			next, err := backup.ReadKey(path)
			if err != nil {
				return err
			}
			store, err := openRepository(cmd)
			if err != nil {
				return err
			}
			if err := backup.Rekey(cmd.Context(), store, next); err != nil {
				return err
			}
			if wantsJSON(cmd) {
				return writeJSON(cmd.OutOrStdout(), map[string]string{"rekeyed": store.URL()})
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "changed the key of %s; use %s from now on\n", store.URL(), path)
			return err
		},
	}
	cmd.Flags().StringVar(&path, "new-key-file", "", "file with the new key")
	addRepoFlag(cmd)
	addJSONFlag(cmd)
	return cmd
}
