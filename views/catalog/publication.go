package catalog

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
)

// ClassPublication is the class of publications. They have an owner and no grants.
const ClassPublication Class = 'P'

// ProgressTopic records how far each publication has come: see docs/internals/format/publication.md.
const ProgressTopic = "__publications"

// Publication sends the changes of its members, which are relations, to topics, and from there to a webhook.
type Publication struct {
	ID delta.RelationID `json:"id"`
	// Database is the publication's database, or 0 for DatabaseName.
	Database delta.RelationID `json:"database,omitempty"`
	Name     string           `json:"name"`
	// AllTables makes every table of the database a member, future ones included.
	AllTables bool `json:"all_tables,omitempty"`
	// Options are those of WITH (...), without "secret" and "authorization", and with "webhook" cut down to scheme and host.
	Options map[string]string `json:"options,omitempty"`
	// Endpoint is the name of the log property that holds the webhook's Endpoint. It is empty if there is no webhook.
	Endpoint string `json:"endpoint,omitempty"`
	// Semantics is StreamSemantics for a publication whose records inherit the key and event time of a stream's rows. Publications of earlier
	// releases have ReleasedSemantics, and keep writing the same bytes.
	Semantics Semantics `json:"semantics,omitempty"`
	// Selections are the row filters and column lists, by Member.Published.
	Selections map[delta.RelationID]*Selection `json:"selections,omitempty"`
	// Lost names the relations that were dropped while they were members, and that no other relation has replaced.
	Lost []string `json:"lost,omitempty"`
	Access
}

// Selection is the row filter and the column list of one relation in a publication.
type Selection struct {
	// Where is the SQL text of the filter, or empty for all rows. Names are the names that the relation's columns had when it was written.
	Where string   `json:"where,omitempty"`
	Names []string `json:"names,omitempty"`
	// Columns are the indexes of the listed columns, in ascending order, or nil for all columns.
	Columns []int `json:"columns,omitempty"`
}

// Scope returns a relation as Where sees it: with the columns that it had then, under their names of that time.
func (s *Selection) Scope(r *Relation) *Relation {
	then := *r
	then.Columns = slices.Clone(r.Columns[:min(len(r.Columns), len(s.Names))])
	for i := range then.Columns {
		if !then.Columns[i].Dropped {
			then.Columns[i].Name = s.Names[i]
		}
	}
	return &then
}

// The options of a publication that name the columns from which the parts of a record come. KeyOption may list several.
const (
	KeyOption       = "key"
	PartitionColumn = "partition_column"
	TimestampColumn = "timestamp_column"
	HeadersColumn   = "headers_column"
	TopicColumn     = "topic_column"
	ValueColumn     = "value_column"
)

// RecordOptions lists those options.
var RecordOptions = []string{KeyOption, PartitionColumn, TimestampColumn, HeadersColumn, TopicColumn, ValueColumn}

// TopicPlaceholder stands for the value of TopicColumn in the option "topic" and in Member.Topic.
const TopicPlaceholder = "{column}"

// NamesColumns reports whether the publication has one of the RecordOptions.
func (p *Publication) NamesColumns() bool {
	return slices.ContainsFunc(RecordOptions, func(name string) bool { return p.Options[name] != "" })
}

var publicationDefaults = map[string]string{
	"format":         "json",
	"publish":        "insert, update, delete, truncate",
	"copy_data":      "true",
	"enabled":        "true",
	"tombstones":     "true",
	"partitions":     "1",
	"batch_size":     "1",
	"max_attempts":   "15",
	"backoff":        "1 second",
	"timeout":        "15 seconds",
	"types":          "json",
	"schemas":        "false",
	"decimals":       "precise",
	"commit_every":   "1 minute",
	"on_unsupported": "error",
	"on_fault":       FailOnFault,
}

// Option is the value of an option, or its default.
func (p *Publication) Option(name string) string {
	return cmp.Or(p.Options[name], publicationDefaults[name])
}

// Is reports whether a Boolean option is true.
func (p *Publication) Is(name string) bool { return p.Option(name) == "true" }

// Exports reports whether the publication writes Iceberg tables instead of topics.
func (p *Publication) Exports() bool { return p.Option("format") == "iceberg" }

// Active reports whether the publication has somewhere to send changes to.
func (p *Publication) Active() bool { return p.Option("topic") != "" || p.Exports() }

// Publishes reports whether the option "publish" lists an operation.
func (p *Publication) Publishes(operation string) bool {
	return strings.Contains(p.Option("publish"), operation)
}

// Endpoint is the secret part of a webhook. It is a property of the log, because clients can read the catalog's topic.
type Endpoint struct {
	URL string `json:"url"`
	// Key signs the requests. Without a Key or a Secret they are not signed.
	Key []byte `json:"key,omitempty"`
	// Secret has the keys instead of Key when there are several, or when one is asymmetric.
	Secret string `json:"secret,omitempty"`
	// Authorization is the value of that header in each request.
	Authorization string `json:"authorization,omitempty"`
}

const endpointName = "webhook/%d/%d"

// EndpointName names the property that one version of a publication writes.
func EndpointName(id delta.RelationID, version uint64) string {
	return fmt.Sprintf(endpointName, id, version)
}

// ReadEndpoint returns the publication's endpoint. Errors: NotFound.
func (p *Publication) ReadEndpoint(from *log.Properties) (e Endpoint, err error) {
	if json.Unmarshal(from.Values[p.Endpoint], &e) != nil {
		return e, errs.New(errs.NotFound, "the address of the webhook of publication %q is not stored: set \"webhook\" again", p.Name)
	}
	return e, nil
}

// StaleEndpoint reports whether a property is an endpoint that neither a publication nor an open transaction needs.
func (s *Snapshot) StaleEndpoint(property string) bool {
	var id delta.RelationID
	var version uint64
	if _, err := fmt.Sscanf(property, endpointName, &id, &version); err != nil {
		return false
	}
	if p := s.publications[id]; p != nil {
		return p.Endpoint != property && version <= s.versions.at(id) // A later version may belong to an open transaction.
	}
	return id < s.nextID // An id that is not assigned yet may belong to an open transaction.
}

// Member is one relation of one publication. A new topic or format creates a new member, which starts from the beginning unless it takes
// over the id of the former one, and with that its progress.
type Member struct {
	ID          delta.RelationID `json:"id"`
	Publication delta.RelationID `json:"publication"`
	Relation    delta.RelationID `json:"relation"`
	// View is the plain view whose query is evaluated on each row of Relation, or 0. A view has one member for each stream that it reads.
	View delta.RelationID `json:"view,omitempty"`
	// Topic receives the changes. It is empty if the publication sends nothing, or exports to Iceberg.
	Topic string `json:"topic,omitempty"`
	// Table is the Iceberg table of an export, with its namespace. Origin is the relation with which the export began; rewrites may have
	// replaced it since.
	Table  string           `json:"table,omitempty"`
	Origin delta.RelationID `json:"origin,omitempty"`
	// Copy sends the rows that exist at Since before the changes.
	Copy bool `json:"copy,omitempty"`
	// Tag is included in the keys when other relations share the topic, so that compaction keeps their rows apart.
	Tag string `json:"tag,omitempty"`
	// Reconciles makes the copy the difference from the rows that the topic has already. Complete says that the topic was the only record of
	// those rows, so that the member fails if retention has removed any since.
	Reconciles bool `json:"reconciles,omitempty"`
	Complete   bool `json:"complete,omitempty"`
	// Continues is the committed member whose relation the open transaction has rewritten, replaced or renamed, or 0.
	Continues delta.RelationID `json:"-"`
	// Since is the position of the member's record in the log.
	Since log.Position `json:"-"`
}

// Published is the relation that the publication names.
func (m *Member) Published() delta.RelationID { return cmp.Or(m.View, m.Relation) }

// Routes reports whether the name of the topic depends on a column of each row.
func (m *Member) Routes() bool { return strings.Contains(m.Topic, TopicPlaceholder) }

// MayWrite reports whether a topic is the member's topic, or has a name that its rows can be routed to.
func (m *Member) MayWrite(topic string) bool {
	prefix, suffix, routes := strings.Cut(m.Topic, TopicPlaceholder)
	if !routes {
		return m.Topic != "" && m.Topic == topic
	}
	return len(topic) > len(prefix)+len(suffix) && strings.HasPrefix(topic, prefix) && strings.HasSuffix(topic, suffix)
}

// Publications lists the publications by id.
func (s *Snapshot) Publications() []*Publication {
	list := slices.SortedFunc(maps.Values(s.publications), func(a, b *Publication) int { return cmp.Compare(a.ID, b.ID) })
	return slices.DeleteFunc(list, func(p *Publication) bool { return s.scoped && p.Database != s.database })
}

// Publication returns the publication with a name, or nil.
func (s *Snapshot) Publication(name string) *Publication {
	for _, p := range s.publications {
		if p.Name == name && p.Database == s.database {
			return p
		}
	}
	return nil
}

// PublicationByID returns the publication with an id, from any database, or nil.
func (s *Snapshot) PublicationByID(id delta.RelationID) *Publication { return s.publications[id] }

// PublicationInto returns a publication of any database that writes to a topic, or nil.
func (s *Snapshot) PublicationInto(topic string) *Publication {
	for _, p := range s.publications {
		isWebhookTopic := p.Endpoint != "" && (p.Options["topic"] == topic || p.Options["dead_letter_topic"] == topic)
		if topic == ProgressTopic || isWebhookTopic {
			return p
		}
	}
	if members := s.Members(func(m *Member) bool { return m.Topic == topic && m.Table == "" }); len(members) > 0 {
		return s.publications[members[0].Publication]
	}
	return nil
}

// Members lists the members of all publications that match, by id.
func (s *Snapshot) Members(match func(*Member) bool) (list []*Member) {
	for _, m := range s.members {
		if match(m) {
			list = append(list, m)
		}
	}
	slices.SortFunc(list, func(a, b *Member) int { return cmp.Compare(a.ID, b.ID) })
	return list
}

// MemberByID returns the member with an id, or nil.
func (s *Snapshot) MemberByID(id delta.RelationID) *Member { return s.members[id] }

// MembersOf lists the members of one publication by id.
func (s *Snapshot) MembersOf(p *Publication) []*Member {
	return s.Members(func(m *Member) bool { return m.Publication == p.ID })
}

// PublishedBy returns the first member of each relation that a publication names.
func (s *Snapshot) PublishedBy(p *Publication) []*Member {
	seen := map[delta.RelationID]bool{}
	return slices.DeleteFunc(s.MembersOf(p), func(m *Member) bool {
		again := seen[m.Published()]
		seen[m.Published()] = true
		return again
	})
}

// HasVisibleKey reports whether the relation has a key without hidden columns.
func (r *Relation) HasVisibleKey() bool {
	return r.Keyed() && !slices.ContainsFunc(r.Key, func(i int) bool { return r.Columns[i].Hidden })
}
