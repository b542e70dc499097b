package catalog

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"strconv"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
)

// Record is the value of one record of log.CatalogTopic.
type Record struct {
	Topic     *log.TopicRecord `json:"topic,omitempty"`
	Relation  *Relation        `json:"relation,omitempty"`
	Namespace *Namespace       `json:"namespace,omitempty"`
	Type      *UserType        `json:"type,omitempty"`
	Routine   *Routine         `json:"routine,omitempty"`
	// Count is the current value of the sequence ID. Such a record is not a version of a definition.
	Count    *Count    `json:"count,omitempty"`
	Database *Database `json:"database,omitempty"`
	// Publication and Member say which changes are sent where.
	Publication *Publication `json:"publication,omitempty"`
	Member      *Member      `json:"member,omitempty"`
	// Subscription is set when ID is a subscription.
	Subscription *Subscription `json:"subscription,omitempty"`
	// Erasure is set when ID is an erasure.
	Erasure *Erasure `json:"erasure,omitempty"`
	// Defaults and Builtin are privileges that belong to no object of the catalog.
	Defaults *DefaultACL `json:"default_acl,omitempty"`
	Builtin  *BuiltinACL `json:"builtin_acl,omitempty"`
	// Prune replaces the records of dropped objects. Such a record is not a version of a definition.
	Prune *Prune `json:"prune,omitempty"`
	// StoppedAfter is set if Relation replaces a materialized view that has stopped. That view has taken no input after this Position.
	StoppedAfter log.Position `json:"stopped_after,omitzero"`
	// Restatement is set if Relation is a stream whose stored events change.
	Restatement *Restatement `json:"restatement,omitempty"`
	// Dropped says that the object ID is dropped.
	Dropped bool             `json:"dropped,omitempty"`
	ID      delta.RelationID `json:"id"`
	Version uint64           `json:"version"`
	// Owner is the user who made this version.
	Owner string `json:"owner,omitempty"`
}

// Namespace is a schema.
type Namespace struct {
	ID      delta.RelationID `json:"id"`
	Name    string           `json:"name"`
	Comment string           `json:"comment,omitempty"`
	// Database is the schema's database, or 0 for DatabaseName.
	Database delta.RelationID `json:"database,omitempty"`
	Access
}

// Key is the record's key: "<object id>/<version>".
func (r *Record) Key() []byte {
	b := strconv.AppendUint(nil, uint64(r.ID), 10)
	b = append(b, '/')
	return strconv.AppendUint(b, r.Version, 10)
}

// idOfKey returns the object id in a record's key, or 0.
func idOfKey(key []byte) delta.RelationID {
	digits, _, _ := bytes.Cut(key, []byte("/"))
	id, _ := strconv.ParseUint(string(digits), 10, 32)
	return delta.RelationID(id)
}

// Encode returns the record's value.
func (r *Record) Encode() ([]byte, error) { return json.Marshal(r) }

// DecodeRecord decodes a record's value. An invalid value is Corrupt, because only the server writes the catalog.
func DecodeRecord(value []byte) (*Record, error) {
	r := &Record{}
	if err := json.Unmarshal(value, r); err != nil {
		return nil, errs.New(errs.Corrupt, "catalog record: %w", err)
	}
	if r.ID == 0 {
		return nil, errs.New(errs.Corrupt, "catalog record without an object id")
	}
	if r.Relation != nil {
		r.Relation.ID, r.Relation.Version = r.ID, r.Version
		// Stored definitions may have these former options, and a dump with one would not load.
		delete(r.Relation.Options, "on_reused_id")
		delete(r.Relation.Options, "system_columns")
	}
	if r.Type != nil {
		r.Type.ID = r.ID
	}
	if r.Defaults != nil {
		r.Defaults.ID = r.ID
	}
	return r, nil
}

// ParseTopicID reads the 32 hex digits of a topic id.
func ParseTopicID(s string) (id log.TopicID, err error) {
	b, err := hex.DecodeString(s)
	if err != nil || len(b) != len(id) {
		return id, errs.New(errs.Corrupt, "topic id %.40q is not 32 hex digits", s)
	}
	return log.TopicID(b), nil
}

// DiffersOnlyInAccess reports whether two versions of a relation are equal apart from their owners, privileges and comments.
func (r *Relation) DiffersOnlyInAccess(other *Relation) bool {
	rest := *r
	rest.Version, rest.Respelled, rest.Comment, rest.Access = other.Version, other.Respelled, other.Comment, other.Access
	mine, err := json.Marshal(&rest)
	if err != nil {
		return false
	}
	theirs, err := json.Marshal(other)
	return err == nil && string(mine) == string(theirs) && r.Topic == other.Topic && r.Partitions == other.Partitions
}
