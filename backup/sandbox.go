package backup

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/broker"
)

// sandbox restores the end of a backup, checks the log's files, compares where it ends, and starts it.
func (v *verifying) sandbox(ctx context.Context, o *VerifyOptions, m *Manifest) (err error) {
	dir, err := os.MkdirTemp("", "miracledb-verify-")
	if err != nil {
		return errs.New(errs.Unavailable, "verify: %w", err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	data := filepath.Join(dir, "data")
	r, err := o.Restore(ctx, RestoreOptions{Store: v.store, Backup: m.ID, Data: data, Target: Target{Latest: true}, Rehearsal: true, Progress: v.progress})
	if errs.Is(err, errs.Corrupt) || errs.Is(err, errs.Invalid) || errs.Is(err, errs.NotFound) {
		v.fault(errs.New(errs.Corrupt, "the newest backup cannot be restored: %w", err))
		return nil
	}
	if err != nil {
		return err
	}
	v.Restored, v.Position = r.Backup, r.Position
	if r.Incomplete {
		v.fault(errs.New(errs.Corrupt, "backup %s is incomplete: %s", m.ID, strings.Join(r.Warnings, "; ")))
	}
	opts := broker.Options{Dir: filepath.Join(data, LogFolder)}
	checked, err := broker.Check(opts)
	if err != nil {
		return err
	}
	for _, f := range checked.Faults {
		v.fault(errs.New(errs.Corrupt, "the log restored from backup %s: %w", r.Backup, f))
	}
	if err := v.compare(opts, m); err != nil || o.Digest == nil {
		return err
	}
	return v.compareDigests(ctx, o, data, m)
}

// compare holds the bounds of every partition of the restored log against the manifest.
func (v *verifying) compare(opts broker.Options, m *Manifest) (err error) {
	l, err := broker.Open(opts)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, l.Close()) }()
	if l.End().Sequence < m.To.Sequence {
		v.fault(errs.New(errs.Corrupt, "the log restored from backup %s ends at append %v, want %v", m.ID, l.End(), m.To))
	}
	for i := range m.Topics {
		t := &m.Topics[i]
		id, err := parseTopicID(t.ID)
		if err != nil {
			return err
		}
		if t.Dropped != nil || t.Name == log.OffsetsTopic { // clamped offsets are appended to it
			continue
		}
		for p, want := range t.Partitions {
			got, err := l.Bounds(log.Partition{Topic: id, Index: int32(p)})
			if err != nil {
				v.fault(errs.New(errs.Corrupt, "the log restored from backup %s: %w", m.ID, err))
			} else if got.End < want.End || got.End > want.End && m.Snapshot == nil && m.chain == nil { // a snapshot knows of records that have all expired
				v.fault(errs.New(errs.Corrupt, "the log restored from backup %s ends at offset %d of %s partition %d, want %d", m.ID, got.End, t.Name, p, want.End))
			}
		}
	}
	return nil
}

// compareDigests starts the copy and compares its relations with the digests that the backup recorded.
func (v *verifying) compareDigests(ctx context.Context, o *VerifyOptions, data string, m *Manifest) error {
	x, err := m.index(ctx, v.store)
	if err != nil {
		return err
	}
	got, err := o.Digest(ctx, data, m.ToTime)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil {
		v.fault(errs.New(errs.Corrupt, "the copy restored from backup %s does not start or cannot be read: %w", m.ID, err))
		return nil
	}
	v.Relations = max(v.Relations, len(got))
	byID := map[uint64]Digest{}
	for _, d := range got {
		byID[d.ID] = d
	}
	for _, want := range x.Digests {
		switch d, ok := byID[want.ID]; {
		case ok && d.Rows == want.Rows && d.Hash == want.Hash:
			v.Compared++
		case !ok:
			v.fault(errs.New(errs.Corrupt, "the copy restored from backup %s lacks %s, or that view has stopped", m.ID, want.Name))
		case !want.Inexact:
			v.fault(errs.New(errs.Corrupt, "in the copy restored from backup %s, %s has %d rows with digest %s; the backup recorded %d with %s",
				m.ID, want.Name, d.Rows, d.Hash, want.Rows, want.Hash))
		}
	}
	return nil
}
