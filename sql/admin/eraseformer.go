package admin

import (
	"context"
	"fmt"
	"slices"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// formerKey is the kind of the unreached records that a row may have under a key from before an UPDATE.
const formerKey = "former key"

// noteFormerKeys notes with each erasure of a table the commits that may have given its row the key.
func (p *Procedures) noteFormerKeys(ctx context.Context, rel *catalog.Relation, erasures map[log.KeyDigest]*catalog.Erasure) error {
	if rel.Kind != catalog.Table {
		return nil
	}
	erased := p.erasedKeys()
	// The purge of an earlier erasure of the same key has removed the records by which its commits are found.
	noted := map[catalog.Copy][]*catalog.Erasure{}
	for _, earlier := range p.o.Catalog.Erasures() {
		erased[earlier.Digest] = true
		for _, c := range earlier.Unreached {
			if e := erasures[earlier.Digest]; e != nil && c.Kind == formerKey {
				noted[c] = append(noted[c], e)
			}
		}
	}
	isErased := func(d log.KeyDigest) bool { return erased[d] || erasures[d] != nil }
	if err := p.noteUncommittedKeys(rel, erasures, isErased); err != nil {
		return err
	}
	if hasOthers, err := p.hasSupersededRecords(ctx, rel); err != nil || !hasOthers {
		return err
	}
	copyAt := func(at log.Position) catalog.Copy {
		return catalog.Copy{Kind: formerKey, Name: fmt.Sprintf("%s at %v", rel.TopicName, at)}
	}
	deleting, err := ingest.NewKeyFinder(p.o.Catalog, rel, p.o.Codec).EachBesideDelete(ctx, p.o.Log, isErased, func(at log.Position, written log.KeyDigest) {
		if e := erasures[written]; e != nil {
			e.NoteUnreached(formerKey, copyAt(at).Name)
		}
	})
	for _, at := range deleting {
		for _, e := range noted[copyAt(at)] {
			e.NoteUnreached(formerKey, copyAt(at).Name)
		}
	}
	return err
}

// noteUncommittedKeys is noteFormerKeys for the changes of the erasure's own transaction.
func (p *Procedures) noteUncommittedKeys(rel *catalog.Relation, erasures map[log.KeyDigest]*catalog.Erasure, isErased func(log.KeyDigest) bool) error {
	var written []*catalog.Erasure
	hasDeleted := false
	err := p.s.Begin().Each(rel.ID, func(c txn.Change) error {
		digest := rows.DigestOfKey(rel, c.Key)
		if e := erasures[digest]; e != nil && c.New != nil && !slices.Contains(written, e) {
			written = append(written, e)
		}
		hasDeleted = hasDeleted || c.New == nil && !isErased(digest)
		return nil
	})
	for i := 0; hasDeleted && i < len(written); i++ {
		written[i].NoteUnreached(formerKey, rel.TopicName)
	}
	return err
}
