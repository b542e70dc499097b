package datadir

import (
	"encoding/json"
	"errors"
	"io/fs"
	"time"

	"github.com/miracledb/miracledb/backup"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/broker"
)

const (
	// CloneFolder has a clone that is being received or installed.
	CloneFolder = "clone"
	// cloneComplete is written into it last. From then on the clone is the node's data, wherever its folders are.
	cloneComplete = "complete.json"
)

// CloneFolders are what a clone replaces.
var CloneFolders = append([]string{backup.LogFolder, FeaturesFolder}, StoreFolders...)

// Clone is a snapshot for another member.
type Clone struct {
	ClusterID string       `json:"cluster_id"`
	Paused    bool         `json:"paused,omitempty"`
	PauseText string       `json:"pause_text,omitempty"`
	Log       broker.Clone `json:"log"`
	// At, Shard, Origin and Gaps are those of a sharded cluster's member, whose clone has no log.
	At     log.Position            `json:"at,omitzero"`
	Shard  log.Shard               `json:"shard,omitzero"`
	Origin Origin                  `json:"origin,omitzero"`
	Gaps   map[string]log.Position `json:"gaps,omitempty"`
	// Split is the receiver's Meta.Split. It is set if the clone comes from a larger shard.
	Split log.Split `json:"split,omitzero"`
	// Files have paths within the data directory.
	Files []vfs.Extent `json:"files,omitempty"`
}

// CompleteClone decides that the staged clone replaces the directory's data. c has this member's checkpoint.
func (d *Dir) CompleteClone(c *Clone) error {
	staged := d.at(d.Join(CloneFolder))
	var err error
	if c.Shard.IsZero() {
		err = broker.Enlist(staged.LogOptions(), c.Log)
	} else {
		err = d.FS.RemoveAll(staged.Join(backup.LogFolder))
	}
	if err != nil {
		return err
	}
	b, err := json.Marshal(Clone{ClusterID: c.ClusterID, Paused: c.Paused, PauseText: c.PauseText, Gaps: c.Gaps, Split: c.Split})
	if err != nil {
		return err
	}
	if err := vfs.SyncDir(d.FS, d.Path); err != nil {
		return err
	}
	return vfs.Replace(d.FS, staged.Join(cloneComplete), b)
}

// InstallClone moves a complete clone into place, and removes one that is not. It continues where a crash has left it.
func (d *Dir) InstallClone() error {
	staged := d.at(d.Join(CloneFolder))
	b, err := vfs.ReadFile(d.FS, staged.Join(cloneComplete))
	if errors.Is(err, fs.ErrNotExist) {
		return d.FS.RemoveAll(staged.Path)
	} else if err != nil {
		return err
	}
	var c Clone
	if err := json.Unmarshal(b, &c); err != nil {
		return errs.New(errs.Corrupt, "%s: %w", staged.Join(cloneComplete), err)
	}
	for _, folder := range CloneFolders {
		if !staged.Has(folder) {
			continue
		}
		if err := d.FS.RemoveAll(d.Join(folder)); err != nil {
			return err
		}
		if err := d.FS.Rename(staged.Join(folder), d.Join(folder)); err != nil {
			return err
		}
	}
	if c.Paused {
		if err := d.pause(c.PauseText); err != nil {
			return err
		}
	}
	d.Meta.ClusterID, d.Meta.Gaps, d.Meta.Split = c.ClusterID, c.Gaps, c.Split
	// These fields describe the stores that were replaced.
	d.Meta.Lacks, d.Meta.Lost = nil, nil
	d.Meta.Begun, d.Meta.Fresh, d.Meta.Rebuilding = time.Time{}, false, false
	if err := d.WriteMeta(); err != nil { // which syncs the directory
		return err
	}
	if err := d.FS.RemoveAll(staged.Path); err != nil {
		return err
	}
	return vfs.SyncDir(d.FS, d.Path)
}
