package schemachange

import (
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/jeroenrinzema/psql-wire/codes"
	"golang.org/x/text/unicode/norm"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/catalog"
)

// maxTopicName leaves room for a number behind a topic's name, of which Kafka allows 249 bytes.
const maxTopicName = 240

// TopicName is the topic of a relation that names none: schema.name, or the name alone in public. Kafka's names have letters of ASCII,
// digits, '.', '_' and '-': accents are left out, other letters are written as their code, and the rest becomes '_'.
func TopicName(schema, name string) string {
	if schema != "public" {
		name = schema + "." + name
	}
	if !strings.ContainsFunc(name, func(r rune) bool { return !inTopicName(r) }) {
		return name
	}
	var b strings.Builder
	for _, r := range norm.NFKD.String(name) {
		switch {
		case inTopicName(r):
			b.WriteRune(r)
		case unicode.Is(unicode.Mn, r):
		case unicode.IsLetter(r):
			fmt.Fprintf(&b, "u%04x", r)
		default:
			b.WriteByte('_')
		}
	}
	topic := b.String()
	return topic[:min(len(topic), maxTopicName)]
}

func inTopicName(r rune) bool {
	isLetter := r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z'
	isDigit := r >= '0' && r <= '9'
	return isLetter || isDigit || r == '.' || r == '_' || r == '-'
}

// subscriptionTopic begins the topic of a subscription's progress. Its id follows.
const subscriptionTopic = "__subscription-"

// reservedTopics are made by the server when it first needs them. A table that took one earlier would let its owner read and write the records.
var reservedTopics = []string{catalog.ProgressTopic, catalog.TimeTopic, catalog.PartialsTopic, catalog.ShardedPartialsTopic,
	log.OffsetsTopic, log.ShareTopic, log.MembersTopic, log.RequestsTopic, log.SlotsTopic, "__audit", "__query_history"}

// reserved reports whether a topic is the server's own. In a Kafka cluster that includes those of the databases with names, which end with a dot and the name.
func (d *definer) reserved(name string) bool {
	if slices.Contains(reservedTopics, name) {
		return true
	}
	base, _, hasDatabase := strings.Cut(name, ".")
	if !hasDatabase || !d.s.db.shared() {
		return false
	}
	return slices.Contains(reservedTopics, base) || base == log.SchemasTopic || strings.HasPrefix(base, subscriptionTopic)
}

// topicFor chooses the topic of a new table or stream. found says that a topic t without a schema has that name, and that the relation takes
// it over. A renamed table keeps its topic, so the default name may belong to another relation. The new topic then gets a number.
func (d *definer) topicFor(rel *catalog.Relation) (name string, t log.Topic, found bool, err error) {
	asked := rel.Options["topic"]
	base := asked
	if base == "" {
		base = TopicName(rel.Schema, rel.Name)
		if db := d.s.session.Database(); db != catalog.DatabaseID { // its number, because its name may change
			base = fmt.Sprintf("db%d.%s", db, base)
		}
	}
	if d.reserved(base) {
		return "", t, false, errs.SQL(codes.ReservedName, "topic %q is reserved for the server", base).WithHint("Choose another name.")
	}
	for i := 1; ; i++ {
		name = base
		if i > 1 {
			name = fmt.Sprintf("%s-%d", base, i)
		}
		t, found = d.s.db.o.Log.Topic(name)
		if found {
			if own := d.s.session.Tx().Topic(t.ID); own != nil && own.Dropped { // a dropped table takes its records along
				found = false
			}
		}
		if d.madeTopic(name) {
			found = false
		} else if !found {
			if err = d.mayTakeOver(name); err == nil && asked == "" {
				err = d.refuseOtherDatabase(name)
			}
			if err == nil && d.s.db.shared() && strings.HasPrefix(name, "__") && !slices.Contains(d.vacant, name) {
				err = errs.SQL(codes.ReservedName, "topic %q is internal to another program", name).WithHint("Name another one with WITH (topic = '...').")
			}
			return name, t, false, err
		} else if owner, has := d.s.snapshot().ByTopic(t.ID); !t.Internal && (!has || owner.Kind == catalog.Raw) {
			return name, t, true, d.mayTakeOver(name)
		} else if asked != "" && has {
			return "", t, false, errs.SQL(codes.DuplicateRelation, "topic %q belongs to relation %q", name, owner.Name).
				WithHint("Name another one with WITH (topic = '...').")
		}
		if asked != "" {
			return "", t, false, errs.SQL(codes.DuplicateRelation, "topic %q is taken", name).WithHint("Name another one with WITH (topic = '...').")
		}
	}
}

// madeTopic reports whether the transaction itself has made a topic of the name.
func (d *definer) madeTopic(name string) bool {
	return slices.ContainsFunc(d.s.session.Tx().Records(), func(r *catalog.Record) bool {
		if r.Topic == nil || r.Topic.Name != name || r.Topic.Dropped {
			return false
		}
		id, err := catalog.ParseTopicID(r.Topic.ID)
		if err != nil {
			return false
		}
		_, there := d.s.db.o.Log.TopicByID(id)
		last := d.s.session.Tx().Topic(id)
		return !there && last != nil && !last.Dropped
	})
}
