package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log/access"
	"github.com/miracledb/miracledb/server/node"
)

func newUser() *cobra.Command {
	return parent("user", "List, create and delete users", newUserList(), newUserCreate(), newUserDelete())
}

// user is a user with its credentials.
type user struct {
	Name       string         `json:"name"`
	Iterations map[string]int `json:"iterations"` // by SCRAM mechanism
}

func newUserList() *cobra.Command {
	cmd := &cobra.Command{
		Use: "list", Short: "List users", Args: noArgs,
		Example: "  miracledb user list\n  miracledb user list --json",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return withAdmin(cmd, func(ctx context.Context, admin *kadm.Client) error {
				described, err := admin.DescribeUserSCRAMs(ctx)
				if err != nil {
					return err
				}
				users := []user{}
				t := table{header: []string{"user", "mechanisms"}}
				for _, d := range described.Sorted() {
					u := user{d.User, map[string]int{}}
					var mechanisms []string
					for _, c := range d.CredInfos {
						u.Iterations[c.Mechanism.String()] = int(c.Iterations)
						mechanisms = append(mechanisms, c.Mechanism.String())
					}
					users = append(users, u)
					t.add(u.Name, strings.Join(mechanisms, ", "))
				}
				if wantsJSON(cmd) {
					return writeJSON(cmd.OutOrStdout(), users)
				}
				return t.write(cmd.OutOrStdout())
			})
		},
	}
	addBrokersFlag(cmd)
	addJSONFlag(cmd)
	return cmd
}

// What a command reports before "user NAME".
const (
	userCreated     = "created"
	userDeleted     = "deleted"
	passwordChanged = "changed the password of"
)

func newUserCreate() *cobra.Command {
	var file string
	cmd := &cobra.Command{
		Use: "create USER", Short: "Create a user, or set a new password", Args: oneArg("USER"),
		Long: `create creates a user whose password is the first line of standard input or of --new-password-file. The user can
authenticate with PLAIN, SCRAM-SHA-256 and SCRAM-SHA-512. The server receives salted keys, never the password.
Once a user has a password, Kafka clients must authenticate, so begin with miracledb, the superuser.
--data changes the directory of a stopped server, which is how to replace a lost password.`,
		Example: "  miracledb user create miracledb --data /var/lib/miracledb < password.txt\n  miracledb user create miracledb < password.txt\n  miracledb user create ann --new-password-file ann.txt --user miracledb --password-file password.txt",
		RunE: func(cmd *cobra.Command, args []string) error {
			password, err := firstLine(cmd.InOrStdin(), "the standard input")
			if file != "" {
				password, err = passwordFrom(file)
			}
			if err != nil {
				return err
			}
			if cmd.Flags().Changed("data") {
				return createStopped(cmd, args[0], password)
			}
			if err := access.CheckPassword(password); err != nil {
				return err
			}
			// Kafka's admin call takes one form of a password for each mechanism. SQL clients apply SASLprep, and Kafka clients do not.
			if access.Prepare(password) != password {
				fmt.Fprintln(cmd.ErrOrStderr(), "notice: SASLprep changes this password, so Kafka clients need SCRAM-SHA-512 or PLAIN; ALTER ROLE ... PASSWORD sets it for SCRAM-SHA-256 too")
			}
			return alterUser(cmd, args[0], nil, []kadm.UpsertSCRAM{
				{User: args[0], Mechanism: kadm.ScramSha256, Iterations: access.DefaultIterations, Password: access.Prepare(password)},
				{User: args[0], Mechanism: kadm.ScramSha512, Iterations: access.DefaultIterations, Password: password}})
		},
	}
	cmd.Flags().StringVar(&file, "new-password-file", "", "file whose first line is the user's password (default: the standard input)")
	addBrokersFlag(cmd)
	cmd.Flags().String("data", "", "data directory of a stopped server (default: use a running server)")
	return cmd
}

// createStopped makes a user, or gives it a new password, in the directory of a server that does not run.
func createStopped(cmd *cobra.Command, name, text string) error {
	password, err := access.NewPassword(text)
	if err != nil {
		return err
	}
	var changes []access.CredentialChange
	for m, c := range password {
		changes = append(changes, access.CredentialChange{User: name, Mechanism: m, Credential: &c})
	}
	done := userCreated
	err = node.ChangeUsersStopped(cmd.Context(), cmd.Flag("data").Value.String(), func(users *access.Store) error {
		if len(users.Current().Credentials(name)) > 0 {
			done = passwordChanged
		}
		faults, err := users.AlterCredentials(cmd.Context(), changes)
		return errors.Join(append(faults, err)...)
	})
	if err == nil {
		_, err = fmt.Fprintf(cmd.ErrOrStderr(), "%s user %s\n", done, name)
	}
	return err
}

func newUserDelete() *cobra.Command {
	cmd := &cobra.Command{
		Use: "delete USER", Short: "Delete a user", Args: oneArg("USER"),
		Example: "  miracledb user delete ann",
		RunE: func(cmd *cobra.Command, args []string) error {
			return withAdmin(cmd, func(ctx context.Context, admin *kadm.Client) error {
				described, err := admin.DescribeUserSCRAMs(ctx, args[0])
				if err != nil {
					return err
				}
				var gone []kadm.DeleteSCRAM
				for _, c := range described[args[0]].CredInfos {
					gone = append(gone, kadm.DeleteSCRAM{User: args[0], Mechanism: c.Mechanism})
				}
				if len(gone) == 0 {
					return errs.New(errs.NotFound, "there is no user %q", args[0]).WithHint("`miracledb user list` lists the users.")
				}
				return alterUser(cmd, args[0], gone, nil)
			})
		},
	}
	addBrokersFlag(cmd)
	return cmd
}

// alterUser changes one user's credentials and says so.
func alterUser(cmd *cobra.Command, name string, gone []kadm.DeleteSCRAM, set []kadm.UpsertSCRAM) error {
	return withAdmin(cmd, func(ctx context.Context, admin *kadm.Client) error {
		done := userCreated
		if len(set) == 0 {
			done = userDeleted
		} else if before, err := admin.DescribeUserSCRAMs(ctx, name); err == nil && len(before[name].CredInfos) > 0 { // the change reports a refusal
			done = passwordChanged
		}
		altered, err := admin.AlterUserSCRAMs(ctx, gone, set)
		if err == nil {
			err = altered.Error()
		}
		if errors.Is(err, kerr.ClusterAuthorizationFailed) {
			return errs.New(errs.Denied, "changing a user needs the Alter permission on the cluster, and changing a superuser needs one of --super-users").WithHint("Authenticate as a superuser: --user miracledb.")
		}
		if err != nil {
			return errs.New(errs.Invalid, "cannot change user %s: %w", name, err)
		}
		_, err = fmt.Fprintf(cmd.ErrOrStderr(), "%s user %s\n", done, name)
		return err
	})
}
