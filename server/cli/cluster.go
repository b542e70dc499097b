package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	httpapi "github.com/miracledb/miracledb/connectors/http"
	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/server/node"
)

// A server ends its connections when its role changes. A command whose answer was lost that way repeats its request so often, after such pauses.
const (
	changeAttempts = 20
	changePause    = 250 * time.Millisecond
)

func newCluster() *cobra.Command {
	return parent("cluster", "Show and change the members of a cluster", newClusterStatus(), newClusterTransfer(), newClusterRemove(), newClusterCheck(), newClusterReset())
}

// askingMember completes a command that asks any running member.
func askingMember(cmd *cobra.Command, run func(cmd *cobra.Command, server string, args []string) error) *cobra.Command {
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		server, err := serverURL(cmd)
		if err != nil {
			return err
		}
		return run(cmd, server, args)
	}
	addServerFlag(cmd)
	addJSONFlag(cmd)
	return cmd
}

// askCluster sends a request and decodes its answer. lost says that none has arrived.
func askCluster(ctx context.Context, server, method, path string, body, answer any) (lost bool, err error) {
	return exchangeJSON(ctx, server, method, server+"/v1/cluster"+path, body, answer)
}

func newClusterStatus() *cobra.Command {
	return askingMember(&cobra.Command{
		Use: "status", Short: "List the members, the leader and what needs attention", Args: noArgs,
		Long: `status shows the cluster as the contacted member knows it, even without a leader. A member's age is the time since its tables last had
every commit. Warnings name members that are down or behind, stopped views, and flags, versions or clocks that differ.`,
		Example: "  miracledb cluster status\n  miracledb cluster status --json --server http://db2:8080",
	}, func(cmd *cobra.Command, server string, _ []string) error {
		var s httpapi.ClusterStatus
		if _, err := askCluster(cmd.Context(), server, http.MethodGet, "", nil, &s); err != nil {
			return err
		}
		if wantsJSON(cmd) {
			return writeJSON(cmd.OutOrStdout(), s)
		}
		return writeClusterStatus(cmd.OutOrStdout(), s)
	})
}

func writeClusterStatus(w io.Writer, s httpapi.ClusterStatus) error {
	var b strings.Builder
	if s.Leader != 0 {
		fmt.Fprintf(&b, "member %d leads in term %d\n\n", s.Leader, s.Term)
	} else {
		fmt.Fprintf(&b, "member %d knows no leader in term %d\n\n", s.Self, s.Term)
	}
	t := table{header: []string{"id", "role", "state", "position", "age", "cluster", "postgresql", "kafka", "http", "version"}, right: []bool{true, false, false, true, true}}
	sharded := slices.ContainsFunc(s.Members, func(m httpapi.ClusterMember) bool {
		return m.Shard != "" && m.Addresses.Kafka+m.Addresses.KafkaTLS == ""
	})
	if sharded {
		t = table{header: []string{"id", "shard", "role", "state", "position", "lag", "age", "cluster", "postgresql", "http", "version"}, right: []bool{true, false, false, false, true, true, true}}
	}
	seconds := func(s *float64) string {
		if s == nil {
			return ""
		}
		return time.Duration(*s * float64(time.Second)).Round(10 * time.Millisecond).String()
	}
	for _, m := range s.Members {
		state, age := "down", seconds(m.Age)
		if m.Reachable {
			state = "up"
		}
		if sharded {
			t.add(fmt.Sprint(m.ID), m.Shard, m.Role, state, m.Position, seconds(m.Lag), age, m.Addresses.Cluster, m.Addresses.PG, m.Addresses.HTTP, m.Version)
			continue
		}
		t.add(fmt.Sprint(m.ID), m.Role, state, m.Position, age, m.Addresses.Cluster, m.Addresses.PG, cmp.Or(m.Addresses.Kafka, m.Addresses.KafkaTLS), m.Addresses.HTTP, m.Version)
	}
	_ = t.write(&b) // a Builder takes everything
	for _, a := range s.Warnings {
		fmt.Fprintf(&b, "\n%s: %s\n", a.Severity, a.Message)
		if a.Hint != "" {
			fmt.Fprintf(&b, "hint: %s\n", a.Hint)
		}
	}
	_, err := io.WriteString(w, b.String())
	return err
}

// memberArg accepts a member's id as the only argument.
func memberArg(optional bool) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if optional && len(args) == 0 {
			return nil
		}
		if err := oneArg("a member's id")(cmd, args); err != nil {
			return err
		}
		if memberID(args) == 0 {
			return usage{fmt.Errorf("%q is not a member's id\nhint: `miracledb cluster status` lists the ids", args[0])}
		}
		return nil
	}
}

func memberID(args []string) uint64 {
	if id, err := strconv.ParseUint(strings.Join(args, ""), 10, 64); err == nil {
		return id
	}
	return 0
}

// changeCluster sends a request until it has an answer, or done says that the cluster has changed as it should.
func changeCluster(ctx context.Context, server, method, path string, body any, done func(before, now httpapi.ClusterStatus) bool) (now httpapi.ClusterStatus, err error) {
	var before httpapi.ClusterStatus
	if _, err := askPatiently(ctx, server, http.MethodGet, "", nil, &before); err != nil {
		return now, err
	}
	lost, err := askPatiently(ctx, server, method, path, body, &now)
	for attempt := 0; lost && attempt < changeAttempts && clock.Sleep(ctx, changePause); attempt++ {
		if _, unavailable := askCluster(ctx, server, http.MethodGet, "", nil, &now); unavailable != nil {
			continue
		}
		if done(before, now) {
			return now, nil
		}
		lost, err = askPatiently(ctx, server, method, path, body, &now)
	}
	if lost {
		err = errs.New(errs.Unknown, "the outcome is not known: %w", err).WithHint("Run `miracledb cluster status` against another member.")
	}
	return now, err
}

// askPatiently is askCluster for a member whose role may be changing. It repeats a request that cannot have had an effect.
func askPatiently(ctx context.Context, server, method, path string, body, answer any) (lost bool, err error) {
	for attempt := 0; ; attempt++ {
		lost, err = askCluster(ctx, server, method, path, body, answer)
		harmless := errors.As(err, new(notReady)) || method == http.MethodGet && connectionEnded(err)
		if !harmless || attempt == changeAttempts || !clock.Sleep(ctx, changePause) {
			return lost, err
		}
	}
}

// connectionEnded reports whether a server has accepted a request's connection and closed it, as it does when its role changes.
func connectionEnded(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.ECONNRESET)
}

func newClusterTransfer() *cobra.Command {
	return askingMember(&cobra.Command{
		Use: "transfer [ID]", Short: "Hand leadership to another member", Args: memberArg(true),
		Long: `transfer makes a member the leader, or without an id the voter that lags least. That member must have caught up.
The clients of the old and the new leader are disconnected. No acknowledged write is lost.`,
		Example: "  miracledb cluster transfer\n  miracledb cluster transfer 2",
	}, func(cmd *cobra.Command, server string, args []string) error {
		to := memberID(args)
		s, err := changeCluster(cmd.Context(), server, http.MethodPost, "/transfer", map[string]uint64{"to": to}, func(before, now httpapi.ClusterStatus) bool {
			return to == 0 && now.Leader != 0 && now.Leader != before.Leader
		})
		return tellChange(cmd, s, err, "member %d leads in term %d", s.Leader, s.Term)
	})
}

func newClusterRemove() *cobra.Command {
	return askingMember(&cobra.Command{
		Use: "remove ID", Short: "Remove a member permanently", Args: memberArg(false),
		Long: `remove takes a member out of the cluster, whether it runs or not. A running one stops, and the leader hands over first. Its id is never
used again, and its machine can return only with an empty directory and --join. A removal that would leave no running majority is refused.`,
		Example: "  miracledb cluster remove 3",
	}, func(cmd *cobra.Command, server string, args []string) error {
		id := memberID(args)
		var before httpapi.ClusterStatus
		if _, err := askPatiently(cmd.Context(), server, http.MethodGet, "", nil, &before); err != nil {
			return err
		}
		s, err := changeCluster(cmd.Context(), server, http.MethodDelete, fmt.Sprint("/members/", id), nil, func(_, _ httpapi.ClusterStatus) bool { return false })
		if warning, ends := before.UpgradeEndsWithout(id); ends && err == nil {
			fmt.Fprintln(cmd.ErrOrStderr(), "warning: "+warning.Message)
		}
		return tellChange(cmd, s, err, "member %d is removed", id)
	})
}

func tellChange(cmd *cobra.Command, s any, err error, format string, args ...any) error {
	if err == nil && wantsJSON(cmd) {
		return writeJSON(cmd.OutOrStdout(), s)
	}
	if err == nil {
		_, err = fmt.Fprintf(cmd.OutOrStdout(), format+"\n", args...)
	}
	return err
}

func newClusterCheck() *cobra.Command {
	return askingMember(&cobra.Command{
		Use: "check", Short: "Compare every relation between the members", Args: noArgs,
		Long: `check has each member read all its tables, streams and views at one position, and compares their digests. Writes continue meanwhile.
The exit status is 1 if a relation differs, or a member could not be compared.`,
		Example: "  miracledb cluster check",
	}, func(cmd *cobra.Command, server string, _ []string) error {
		var c httpapi.ClusterCheck
		if _, err := askCluster(cmd.Context(), server, http.MethodPost, "/check", nil, &c); errors.Is(err, io.EOF) {
			return errs.New(errs.Unavailable, "the member has closed the connection during the check").
				WithHint("It does so when it finds damage and repairs itself, or its role changes. Run the check again.")
		} else if err != nil {
			return err
		}
		if err := tellChange(cmd, c, nil, "%s", describeCheck(c)); err != nil || c.Equal {
			return err
		}
		if len(c.Differences) == 0 {
			return errs.New(errs.Unavailable, "%s could not be compared", plural(len(c.Skipped), "member")).
				WithHint("A member with a damaged file now repairs itself. Run the check again when `miracledb cluster status` has no warning.")
		}
		return errs.New(errs.Corrupt, "the members differ in %s", plural(len(c.Differences), "relation")).
			WithHint("Remove the member that disagrees with the others, and let it join again with an empty directory.")
	})
}

func describeCheck(c httpapi.ClusterCheck) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%d of %s are equal on %s at position %s", c.Relations-len(c.Differences), plural(c.Relations, "relation"), plural(len(c.Compared), "member"), c.Position)
	for _, m := range c.Skipped {
		fmt.Fprintf(&b, "\nmember %d was not compared: %s", m.ID, m.Reason)
	}
	if len(c.Differences) == 0 {
		return b.String()
	}
	t := table{header: []string{"relation", "member", "rows", "faults", "digest"}, right: []bool{false, true, true, true}}
	for _, d := range c.Differences {
		for _, m := range d.Members {
			digest := cmp.Or(m.Hash, "missing")
			if m.Stopped != "" {
				digest = fmt.Sprintf("stopped: %q", m.Stopped)
			}
			t.add(d.Relation, fmt.Sprint(m.ID), fmt.Sprint(m.Rows), fmt.Sprint(m.Faults), digest)
		}
	}
	b.WriteString("\n\n")
	_ = t.write(&b) // a Builder takes everything
	return strings.TrimSuffix(b.String(), "\n")
}

func newClusterReset() *cobra.Command {
	cmd := &cobra.Command{
		Use: "reset --data DIR", Short: "Turn a stopped survivor of a lost majority into a new cluster", Args: noArgs,
		Long: `reset is the last resort when a majority of the voters is permanently lost. It keeps everything that this member has, and leaves the old cluster.
Acknowledged writes that reached only the lost members are lost, and writes that were never acknowledged may appear.
Choose the survivor with the highest position. Started with --cluster, it is member 1 of a new cluster, which the others join with empty directories.`,
		Example: "  miracledb cluster reset --data /var/lib/miracledb",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if !cmd.Flags().Changed("data") {
				return usage{fmt.Errorf("%s needs --data, the directory of a stopped member", cmd.CommandPath())}
			}
			data := cmd.Flags().Lookup("data").Value.String()
			end, err := node.ResetCluster(data)
			if err == nil {
				fmt.Fprintf(cmd.ErrOrStderr(), "warning: acknowledged writes after position %v, which only other members had, are lost\n", end)
			}
			return tellChange(cmd, map[string]string{"position": end.String()}, err,
				"%s has left its cluster at position %v. Start it with --cluster and without --join, and let the other nodes join with empty directories. Without --cluster it is a single node.", data, end)
		},
	}
	cmd.Flags().String("data", "", "data directory")
	addJSONFlag(cmd)
	return cmd
}
