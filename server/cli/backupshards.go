package cli

import (
	"crypto/rand"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/miracledb/miracledb/backup"
	httpapi "github.com/miracledb/miracledb/connectors/http"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/raft"
)

// backupShards is `backup create --all-shards`. It asks one replica of each shard for a backup of the same set.
func backupShards(cmd *cobra.Command, repo string, full bool) error {
	server, err := serverURL(cmd)
	if err != nil {
		return err
	}
	var status httpapi.ClusterStatus
	if _, err := askCluster(cmd.Context(), server, http.MethodGet, "", nil, &status); err != nil {
		return err
	}
	servers, err := chooseReplicas(server, status)
	if err != nil {
		return err
	}
	all, ctx := errgroup.WithContext(cmd.Context())
	cmd.SetContext(ctx)
	set, summaries, p := rand.Text(), make([]*backup.Summary, len(servers)), newProgress(cmd.ErrOrStderr(), "backing up")
	for i, server := range servers {
		all.Go(func() (err error) {
			shard := log.ShardOf(int32(i), int32(len(servers)))
			if summaries[i], err = requestBackup(cmd, server, map[string]any{"repo": shardRepository(repo, shard), "full": full, "set": set}, p); err != nil {
				return fmt.Errorf("shard %v: %w", shard, err)
			}
			return nil
		})
	}
	err = all.Wait()
	p.end()
	if err != nil {
		return err
	}
	if wantsJSON(cmd) {
		return writeJSON(cmd.OutOrStdout(), summaries)
	}
	for _, s := range summaries {
		fmt.Fprintf(cmd.OutOrStdout(), "%s: ", shardRepository(repo, s.Shard))
		if err := tellBackup(cmd, s); err != nil {
			return err
		}
	}
	_, err = fmt.Fprintf(cmd.OutOrStdout(), "restore them together with --to-timestamp %s\n", summaries[0].Common.Format(time.RFC3339Nano))
	return err
}

// shardRepository returns the address of a shard's repository within a folder or prefix.
func shardRepository(repo string, shard log.Shard) string {
	options := ""
	if i := strings.Index(repo, "?"); i >= 0 && strings.Contains(repo, "://") {
		repo, options = repo[:i], repo[i:]
	}
	return fmt.Sprintf("%s/shard-%d-of-%d%s", strings.TrimSuffix(repo, "/"), shard.Index, shard.Count, options)
}

// chooseReplicas returns the URL of one replica of each shard, in the set of the server that has given the status.
func chooseReplicas(server string, status httpapi.ClusterStatus) (servers []string, err error) {
	self := slices.IndexFunc(status.Members, func(m httpapi.ClusterMember) bool { return m.ID == status.Self && m.Shard != "" })
	if self < 0 {
		return nil, usage{fmt.Errorf("%s is not a member of a sharded cluster\nhint: leave out --all-shards", server)}
	}
	own, err := log.ParseShard(status.Members[self].Shard)
	for i := range own.Count {
		shard := log.ShardOf(i, own.Count)
		at := slices.IndexFunc(status.Members, func(m httpapi.ClusterMember) bool {
			return m.Shard == shard.String() && m.Reachable && m.Role != raft.RoleJoining
		})
		switch {
		case shard == own:
			servers = append(servers, server)
		case at < 0:
			return nil, errs.New(errs.Unavailable, "no member that has caught up holds shard %v", shard).WithHint("`miracledb cluster status` lists the members.")
		case status.Members[at].Addresses.HTTPS || strings.HasPrefix(server, "https:"): // a password never goes from TLS to plain text
			servers = append(servers, "https://"+status.Members[at].Addresses.HTTP)
		default:
			servers = append(servers, "http://"+status.Members[at].Addresses.HTTP)
		}
	}
	return servers, err
}

// warnOfShardFolders names the repositories that --all-shards has written into a local folder, which is easily taken for a repository itself.
func warnOfShardFolders(cmd *cobra.Command, repo string) {
	if found, _ := filepath.Glob(filepath.Join(strings.TrimPrefix(repo, "file://"), "shard-*-of-*")); found != nil {
		fmt.Fprintf(cmd.ErrOrStderr(), "warning: each shard's backups are a repository of their own: %s\n", strings.Join(found, ", "))
	}
}
