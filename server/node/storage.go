package node

import (
	"strings"

	"github.com/miracledb/miracledb/backup"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/node/datadir"
	"github.com/miracledb/miracledb/sql/pgcatalog"
	"github.com/miracledb/miracledb/views/catalog"
)

// otherFiles are the folders that belong to no single relation. listStorage adds one more entry, for the bytes of the stores that their
// relations do not account for.
var otherFiles = []struct {
	name    string
	folders []string
}{
	{"journal", []string{backup.LogFolder + "/journal", backup.LogFolder + "/state"}},
	{"commit index", []string{backup.LogFolder + "/commits"}},
	{"key indexes", []string{backup.LogFolder + "/keys"}},
	{"view checkpoints", []string{"circuits"}},
	{"temporary files", []string{"engine", "spill", "subscriptions", "temporary"}},
	{"features", []string{datadir.FeaturesFolder}},
}

// listStorage returns the disk usage of each relation, topic and folder, for the system catalogs.
func (n *Node) listStorage() (all []pgcatalog.Stored) {
	topics := n.parts.Files.Usage()
	snap, byTopic := n.Catalog.Current(), map[log.TopicID]int{}
	rest := n.dir.Size("tables", "views", "columnar")
	for _, rel := range snap.Relations() {
		storesRows := rel.IsTableOrStream() || rel.Kind == catalog.MaterializedView || rel.Kind == catalog.Rejected
		if !storesRows {
			continue
		}
		if owner, ok := snap.ByTopic(rel.Topic); ok && owner.ID == rel.ID {
			byTopic[rel.Topic] = len(all)
		}
		_, size := n.term().Database.Size(rel)
		all = append(all, pgcatalog.Stored{Relation: rel, Store: size})
		rest -= size
	}
	for _, u := range topics {
		i, ok := byTopic[u.Topic.ID]
		if !ok {
			i, all = len(all), append(all, pgcatalog.Stored{Kind: "topic", Name: u.Topic.Name})
		}
		all[i].Log, all[i].Held, all[i].HeldBy = u.Bytes, u.Held, u.Holder
		if u.Dropped {
			all[i].Kind = "dropped topic"
		}
		if strings.HasPrefix(u.Holder, log.TransientPrefix) {
			all[i].HeldBy = "a running snapshot"
		}
	}
	all = append(all, pgcatalog.Stored{Kind: "files", Name: "undo records and other files of the stores", Store: max(rest, 0)})
	for _, f := range otherFiles {
		s := pgcatalog.Stored{Kind: "files", Name: f.name, Store: n.dir.Size(f.folders...)}
		if strings.HasPrefix(f.folders[0], backup.LogFolder) {
			s.Store, s.Log = 0, s.Store
		}
		all = append(all, s)
	}
	return all
}
