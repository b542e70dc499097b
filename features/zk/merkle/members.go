package merkle

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
)

// The members of a cluster sign with one key, and must never sign different histories. So the key and the beginning of each tree are
// properties of the log, and from there a tree has a leaf for every record. A member that has missed a record signs nothing for that partition.
const (
	keyProperty = "zk/key"
	// treeProperty, followed by a topic's id, has the base of each partition that has a tree.
	treeProperty = "zk/tree/"
	// pinHolder is the name under which the log keeps the records that have no leaf yet.
	pinHolder = "merkle"
)

// base is what a partition's tree had when the cluster took it over. Its further leaves are the records from First on.
type base struct {
	Records int64     `json:"records,omitzero"`
	Root    tlog.Hash `json:"root,omitzero"`
	First   int64     `json:"first"`
}

func basesOf(p *log.Properties, topic log.TopicID) (bases map[int32]base, err error) {
	bases = map[int32]base{}
	if value, ok := p.Values[treeProperty+topic.String()]; ok && json.Unmarshal(value, &bases) != nil {
		return nil, errs.New(errs.Corrupt, "property %s%v is invalid", treeProperty, topic)
	}
	return bases, nil
}

// changeProperties is Log.ChangeProperties, with an explanation on a follower.
func (s *Store) changeProperties(ctx context.Context, change func(*log.Properties) (map[string][]byte, error)) error {
	var err error = log.ErrNotLeader
	if !s.Follows {
		err = s.Log.ChangeProperties(ctx, change)
	}
	if errors.Is(err, log.ErrNotLeader) {
		e := errs.New(errs.Unavailable, "%w", err)
		e.Message = "the first root of a partition is signed by the leader, and every member answers from then on"
		return e
	}
	return err
}

// shareKey stores this node's key as the cluster's key, unless the cluster already has one.
func (s *Store) shareKey(ctx context.Context) (*Key, error) {
	own, err := os.ReadFile(s.keyFile())
	if errors.Is(err, os.ErrNotExist) {
		own, err = generateKey()
	}
	if err == nil {
		_, err = parseKey(own, s.keyFile())
	}
	if err != nil {
		return nil, err
	}
	err = s.changeProperties(ctx, func(p *log.Properties) (map[string][]byte, error) {
		if shared, ok := p.Values[keyProperty]; ok {
			own = shared
		}
		return map[string][]byte{keyProperty: own}, nil
	})
	if err != nil {
		return nil, err
	}
	return parseKey(own, "property "+keyProperty)
}

// baseOf returns the base of a tree. The first call for a partition stores it.
func (s *Store) baseOf(ctx context.Context, tree *Tree, p log.Partition) (base, error) {
	bases, err := basesOf(s.Log.Properties(), p.Topic)
	if b, ok := bases[p.Index]; ok || err != nil {
		return b, err
	}
	bounds, err := s.Log.Bounds(p)
	if err != nil {
		return base{}, err
	}
	b := base{Records: tree.head.Records, First: max(tree.head.Next, bounds.Start)}
	if b.Records > 0 {
		b.Root = tree.head.Root
	}
	return s.storeBase(ctx, p, b)
}

// storeBase stores the base of a partition unless it has one, and returns the one in force. It removes those of dropped topics.
func (s *Store) storeBase(ctx context.Context, p log.Partition, b base) (base, error) {
	var bases map[int32]base
	changes := map[string][]byte{}
	for _, topic := range treesOf(s.Log.Properties()) {
		if _, ok := s.Log.TopicByID(topic); !ok {
			changes[treeProperty+topic.String()] = nil
		}
	}
	err := s.changeProperties(ctx, func(now *log.Properties) (_ map[string][]byte, err error) {
		if bases, err = basesOf(now, p.Topic); err != nil {
			return nil, err
		}
		if _, ok := bases[p.Index]; !ok {
			bases[p.Index] = b
		}
		changes[treeProperty+p.Topic.String()], err = json.Marshal(bases)
		return changes, err
	})
	return bases[p.Index], err
}

// errMissed is why a member signs nothing for a partition.
var errMissed = errs.New(errs.Unavailable, "this member lacks records that the partition's Merkle tree covers").
	WithHint("Ask another member. To repair this one, remove it from the cluster and join it again.")

// errOvertaken ends a reading that may have passed over records.
var errOvertaken = errors.New("the partition's start has moved")

// growShared is Tree.Grow on a member of a cluster. After an error the tree is to be opened again.
func (s *Store) growShared(ctx context.Context, tree *Tree, t log.Topic, partition int32) error {
	p := log.Partition{Topic: t.ID, Index: partition}
	if _, compacts := t.Cleanup(); compacts {
		return errs.New(errs.Unsupported, "topic %q is compacted by each member of the cluster at its own time, so they cannot agree on its root", t.Name)
	}
	from, err := s.baseOf(ctx, tree, p)
	if err != nil {
		return err
	}
	if h := &tree.head; h.Next <= from.First {
		if h.Records != from.Records || h.Records > 0 && h.Root != from.Root {
			return errMissed
		}
		h.Next = from.First
	}
	if from.Records == 0 {
		tree.head.Begins = from.First + 1
	}
	b, err := s.Log.Bounds(p)
	if err != nil {
		return err
	}
	if max(tree.head.Next, b.Start) < b.Clean {
		return errs.New(errs.Unsupported, "topic %q was compacted, so the members of the cluster cannot agree on its root", t.Name)
	}
	if tree.head.Next < b.Start {
		if err := tree.growGivenUp(ctx, s.Log, p, b.Start); err != nil {
			return err
		}
	}
	if b.Stable <= tree.head.Next { // a clone may have a tree that is ahead of its log
		return nil
	}
	return tree.growWhile(ctx, s.Log, p, func() error {
		if b, err := s.Log.Bounds(p); err != nil || max(b.Start, b.Clean) <= tree.head.Next {
			return err
		}
		return errOvertaken
	})
}

func (s *Store) keyFile() string { return filepath.Join(s.Dir, "key.pem") }

// treesOf lists the topics that have trees.
func treesOf(p *log.Properties) (topics []log.TopicID) {
	for name := range p.Values {
		if text, ok := strings.CutPrefix(name, treeProperty); ok {
			if id, err := hex.DecodeString(text); err == nil && len(id) == len(log.TopicID{}) {
				topics = append(topics, log.TopicID(id))
			}
		}
	}
	return topics
}
