package node

import (
	"errors"
	"slices"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/broker"
)

// ResetCluster takes the directory of a stopped member out of its cluster, and returns its last append. Its next start with --cluster founds a
// new cluster, which tells the members of the old one to stop. Errors: Invalid (the directory is not a cluster member's), and those of
// BackupStopped.
func ResetCluster(data string) (end log.Position, err error) {
	d, err := openStopped(data)
	if err != nil {
		return end, err
	}
	defer func() { err = errors.Join(err, d.Close()) }()
	options := d.LogOptions()
	id, err := broker.ClusterID(options)
	if id != "" && !slices.Contains(d.Meta.FormerClusters, id) {
		d.Meta.FormerClusters = append(d.Meta.FormerClusters, id)
		err = d.WriteMeta()
	}
	if err != nil {
		return end, err
	}
	options.Keeps = func(log.TopicID) bool { return true } // without the catalog, any topic may belong to a stream
	return broker.Reset(options)
}
