package backup

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/log"
)

const (
	// Format 1 is the log alone, 2 adds a tar archive of the stores, 3 has an Index and the gaps of its topics.
	manifestFormat = 3
	// archiveFormat may belong to an archive, lack the beginning of the log, have blocks with names of their own, or hold only one shard.
	archiveFormat  = 4
	manifestFolder = "manifests/"
	manifestSuffix = ".json"
	// maxManifest bounds one manifest or list: some ten thousand lists, and a million partitions.
	maxManifest = int64(256 * limit.MiB)
)

// Position is a log.Position that is written "epoch/sequence" in JSON.
type Position struct{ log.Position }

// MarshalText: see Position.
func (p Position) MarshalText() ([]byte, error) { return []byte(p.String()), nil }

// UnmarshalText: see Position. Errors: Invalid.
func (p *Position) UnmarshalText(b []byte) (err error) {
	p.Position, err = delta.ParsePosition(string(b))
	return err
}

// Manifest describes one backup: the state of the log at To. It needs no other manifest.
type Manifest struct {
	Summary

	Topics []Topic `json:"topics"`
	// Properties are the cluster's own values (users, ACLs, quotas) at To.
	Properties map[string][]byte `json:"properties,omitempty"`
	// Lists and then Blocks are the blocks in order. Backups share lists, so a manifest stays small.
	Lists  []BlockList `json:"lists,omitempty"`
	Blocks []Block     `json:"blocks"`
	// Snapshot is nil in a backup of the log alone.
	Snapshot *Snapshot `json:"snapshot,omitempty"`
	// Index is the SHA-256 of the object with the files, the history and the digests.
	Index string `json:"index,omitempty"`
	// Forks are the restores that the log descends from, oldest first.
	Forks []log.Fork `json:"forks,omitempty"`
	// Points are the restore points among the appends.
	Points []Point `json:"points,omitempty"`
	// Archive is the last segment that the backup has taken over; nil: no archive continues it.
	Archive *Link `json:"archive,omitempty"`

	format int
	chain  *chain // set for an archive, which has no manifest
	// claim is the register's entry for the timeline; nil: it has none. archived says that a server has archived the timeline.
	claim    *claim
	archived bool
}

// Summary describes a backup for display.
type Summary struct {
	ID        string    `json:"id"` // ids sort by time of creation
	ClusterID string    `json:"cluster_id"`
	Tool      string    `json:"tool"` // the program that wrote it
	Created   time.Time `json:"created"`
	// Shard is the part of the sharded relations that the backup has; zero: it is not of a sharded cluster.
	Shard log.Shard `json:"shard,omitzero"`
	// Common is the time to which all shards' backups of one set can be restored; zero: the backup belongs to no set.
	Common time.Time `json:"common,omitzero"`
	// Previous is the backup whose blocks this one took over; empty: a full one.
	Previous string `json:"previous,omitempty"`
	// Timeline names the restore that the log came from last; empty: none. Paused says that the server was a paused rehearsal or branch.
	Timeline string `json:"timeline,omitempty"`
	Paused   bool   `json:"paused,omitempty"`
	// State is Live, Superseded or Retired; empty: the repository has no record of the timeline. It is not stored in a manifest.
	State string `json:"state,omitempty"`
	// Continuous says that this is the archive after the backup Previous.
	Continuous bool `json:"continuous,omitempty"`

	// From and To are the first and last append held, Prior the one before To. All are zero when the log was empty.
	From  Position `json:"from"`
	Prior Position `json:"prior"`
	To    Position `json:"to"`
	// FromTime and ToTime are their commit times. Covered is until when the backup knows the log: no append after To
	// was durable then.
	FromTime time.Time `json:"from_time"`
	ToTime   time.Time `json:"to_time"`
	Covered  time.Time `json:"covered"`

	Appends uint64 `json:"appends"`
	// Raw and Stored are the bytes of all blocks before and after compression.
	Raw    int64 `json:"raw"`
	Stored int64 `json:"stored"`
	// NewBlocks and NewBytes are what this backup wrote to the repository.
	NewBlocks int   `json:"new_blocks"`
	NewBytes  int64 `json:"new_bytes"`
}

// Topic is one incarnation of a topic at the end of a backup.
type Topic struct {
	ID   string `json:"id"`
	Name string `json:"name"`
	// Dropped is the append that removed it; nil while it lives.
	Dropped    *Position `json:"dropped,omitempty"`
	Partitions []Range   `json:"partitions"`
	// Gaps are where the blocks lack records of the topic.
	Gaps []Gap `json:"gaps,omitempty"`
}

// Range are the offsets [Start, End) of a partition.
type Range struct {
	Start int64 `json:"start"`
	End   int64 `json:"end"`
}

// envelope is a manifest's file: the checksum covers the bytes of Manifest as they stand.
type envelope struct {
	Format   int             `json:"format"`
	SHA256   string          `json:"sha256"`
	Manifest json.RawMessage `json:"manifest"`
}

func encodeManifest(m *Manifest) ([]byte, error) { return encodeEnvelope(m.format, m) }

func encodeEnvelope(format int, contents any) ([]byte, error) {
	body, err := json.Marshal(contents)
	if err != nil {
		return nil, err
	}
	out, err := json.Marshal(envelope{format, hexSum(body), body})
	return append(out, '\n'), err
}

func decodeEnvelope(data []byte) (*envelope, error) {
	var env envelope
	if err := json.Unmarshal(data, &env); err != nil {
		return nil, errs.New(errs.Corrupt, "invalid manifest: %w", err)
	}
	if env.Format > archiveFormat {
		return nil, errs.New(errs.Unsupported, "format %d, this program reads up to %d", env.Format, archiveFormat).
			WithHint("Use a newer miracledb.")
	}
	if env.Format < 1 {
		return nil, errs.New(errs.Corrupt, "format %d", env.Format)
	}
	// The decoder keeps a raw value's bytes, but not the space around it; neither does the encoder write any.
	if sum := hexSum(env.Manifest); sum != env.SHA256 {
		return nil, errs.New(errs.Corrupt, "its SHA-256 is %s, want %.80q", sum, env.SHA256)
	}
	return &env, nil
}

// decodeManifest reads and checks a manifest's file. Errors: Corrupt, Unsupported (a newer format).
func decodeManifest(data []byte) (*Manifest, error) {
	env, err := decodeEnvelope(data)
	if err != nil {
		return nil, err
	}
	m := &Manifest{format: env.Format}
	if err := json.Unmarshal(env.Manifest, m); err != nil {
		return nil, errs.New(errs.Corrupt, "invalid manifest: %w", err)
	}
	return m, m.validate()
}

// validate checks what everything else relies on: the blocks follow each other from From to To.
func (m *Manifest) validate() error {
	spans := make([]span, 0, len(m.Lists)+len(m.Blocks))
	for i := range m.Lists {
		l := &m.Lists[i]
		if err := validDigest(l.SHA256); err != nil {
			return err
		}
		spans = append(spans, span{l.First, l.Last})
	}
	for i := range m.Blocks {
		b := &m.Blocks[i]
		if err := b.validate(); err != nil {
			return err
		}
		spans = append(spans, span{b.First, b.Last})
	}
	for _, b := range m.Snapshot.blocks() {
		if err := b.validate(); err != nil {
			return err
		}
	}
	if m.Archive != nil && m.Snapshot == nil {
		return errs.New(errs.Corrupt, "it belongs to an archive and has no snapshot")
	}
	if m.format >= manifestFormat && m.chain == nil {
		if err := validDigest(m.Index); err != nil {
			return err
		}
	}
	if len(m.Blocks) == 0 {
		if !m.To.IsZero() || len(m.Lists) > 0 {
			return errs.New(errs.Corrupt, "it reaches append %v and names no block", m.To)
		}
	} else if err := follow(spans, m.From, m.To); err != nil {
		return err
	}
	for i := range m.Topics {
		if _, err := parseTopicID(m.Topics[i].ID); err != nil {
			return err
		}
	}
	return nil
}

// span is the appends of a block or list: the first and the last, or parts of them.
type span struct{ first, last Position }

// follow checks that spans lead from one append to another without a gap. Two that meet within an append share it.
func follow(spans []span, from, to Position) error {
	for i, s := range spans {
		if s.last.Less(s.first.Position) {
			return errs.New(errs.Corrupt, "appends %v to %v run backwards", s.first, s.last)
		}
		if i == 0 {
			continue
		}
		last := spans[i-1].last
		step := s.first.Sequence - last.Sequence
		if step > 1 || step == 1 && s.first.Epoch < last.Epoch || step == 0 && s.first != last {
			return errs.New(errs.Corrupt, "append %v does not follow %v", s.first, last)
		}
	}
	if first, last := spans[0].first, spans[len(spans)-1].last; first != from || last != to {
		return errs.New(errs.Corrupt, "it declares appends %v to %v, but its blocks hold %v to %v", from, to, first, last)
	}
	return nil
}

func (m *Manifest) object() string { return manifestFolder + m.ID + manifestSuffix }

// idTime is the layout of the time that begins an id.
const idTime = "20060102T150405.000Z"

// newID returns an id for a backup made at t.
func newID(t time.Time) string {
	var random [4]byte
	_, _ = rand.Read(random[:])
	return t.UTC().Format(idTime) + "-" + hex.EncodeToString(random[:])
}

// damagedManifest is one that is there and cannot be read.
type damagedManifest struct {
	id  string
	err error
}

// List returns the backups and archives of a repository, newest first. When some manifests cannot be read it gives the others and an
// error that names each (Corrupt, Unsupported).
func List(ctx context.Context, s Store) ([]*Manifest, error) {
	r, err := readRepository(ctx, s)
	if err != nil {
		return nil, err
	}
	return r.all, damageOf(r.faults())
}

// faults returns all damage that reading the repository has found.
func (r *inventory) faults() []damagedManifest {
	all := slices.Concat(r.damaged, r.broken)
	if r.register.damage != nil {
		all = append(all, damagedManifest{err: r.register.damage})
	}
	return all
}

func damageOf(damaged []damagedManifest) error {
	if len(damaged) == 0 {
		return nil
	}
	all := make([]error, len(damaged))
	for i := range damaged {
		all[i] = damaged[i].err
	}
	return errs.New(errs.KindOf(all[0]), "%w", errors.Join(all...))
}

// readManifests reads all manifests, newest first.
func readManifests(ctx context.Context, s Store) (whole []*Manifest, damaged []damagedManifest, err error) {
	objects, err := s.List(ctx, manifestFolder)
	if err != nil {
		return nil, nil, err
	}
	read, failed := make([][]byte, len(objects)), make([]error, len(objects))
	if err := inParallel(ctx, len(objects), func(ctx context.Context, i int) error {
		read[i], failed[i] = s.Get(ctx, objects[i].Name, maxManifest)
		if errors.Is(failed[i], syscall.EIO) {
			failed[i] = errs.New(errs.Corrupt, "%w", failed[i])
		}
		return nil
	}); err != nil {
		return nil, nil, errs.New(errs.Canceled, "%w", err)
	}
	for i, o := range slices.Backward(objects) {
		id, ok := strings.CutSuffix(strings.TrimPrefix(o.Name, manifestFolder), manifestSuffix)
		if !ok {
			continue
		}
		data, err := read[i], failed[i]
		if errs.Is(err, errs.Canceled) || errs.Is(err, errs.Unavailable) && s.Leased() {
			return nil, nil, err
		}
		if errs.Is(err, errs.NotFound) { // pruned since the listing
			continue
		}
		if err == nil && bytes.HasPrefix(data, []byte(cipherMagic)) {
			return nil, nil, errs.New(errs.Denied, "%s is encrypted, and was opened without a key or has lost its object %q", s.URL(), keyObject)
		}
		var m *Manifest
		if err == nil {
			m, err = decodeManifest(data)
		}
		if err == nil && m.ID != id {
			err = errs.New(errs.Corrupt, "it belongs to backup %.80q", m.ID)
		}
		if err != nil {
			damaged = append(damaged, damagedManifest{id, errs.New(errs.KindOf(err), "manifest of backup %s: %w", id, err)})
			continue
		}
		whole = append(whole, m)
	}
	dateAfterPrevious(whole)
	slices.SortStableFunc(whole, func(a, b *Manifest) int { return b.Created.Compare(a.Created) })
	return whole, damaged, nil
}

// dateAfterPrevious dates each backup after the one that it continues. The clock may have been set back in between, and a restore of the
// newest position must not take the earlier backup.
func dateAfterPrevious(all []*Manifest) {
	byID := map[string]*Manifest{}
	for _, m := range all {
		byID[m.ID] = m
	}
	byReach := slices.SortedStableFunc(slices.Values(all), func(a, b *Manifest) int { return cmp.Compare(a.To.Sequence, b.To.Sequence) })
	for _, m := range byReach {
		if previous := byID[m.Previous]; previous != nil && !m.Created.After(previous.Created) {
			m.Created = previous.Created.Add(time.Nanosecond)
		}
	}
}
