package external

import (
	"regexp"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
)

// DefaultName is the database's name in the cluster when none is chosen.
const DefaultName = "miracledb"

// claimsTopic names the topics that a database has created, for other databases to see.
const claimsTopic = "__topics"

// copiesTopic is log.SchemasTopic under Options.CopiesSchemas.
const copiesTopic = "__registry"

// maxName keeps the names of internal topics within Kafka's 249 bytes.
const maxName = 200

var nameForm = regexp.MustCompile(`^[a-zA-Z0-9._-]+$`)

// CheckName checks that a database name is valid in the cluster, where it is part of topic names. Errors: Invalid.
func CheckName(name string) error {
	if len(name) > maxName || !nameForm.MatchString(name) {
		return errs.New(errs.Invalid, "a database's name in a Kafka cluster must have 1 to %d characters of a-z, A-Z, 0-9, '.', '_' and '-': not %.40q", maxName, name)
	}
	return nil
}

// transactionalID is that of the database's one writer.
func (o *Options) transactionalID() string {
	if o.Name == DefaultName {
		return DefaultName
	}
	return DefaultName + "." + o.Name
}

func isInternal(name string) bool { return strings.HasPrefix(name, "__") }

// checkReserved refuses the names of the topics that Kafka and the log of any database keep for themselves. Errors: 42939.
func checkReserved(name string) error {
	for _, own := range []string{CommitsTopic, log.CatalogTopic, claimsTopic, copiesTopic, "__transaction_state", "__cluster_metadata"} {
		if name == own || strings.HasPrefix(name, own+".") {
			return errs.SQL(codes.ReservedName, "topic %q is reserved", name).WithHint("Choose another name.")
		}
	}
	return nil
}

// clusterTopic is the name in the cluster of a topic of this log. Internal topics and the schema registry's are one database's;
// those of DefaultName have no suffix.
func (o *Options) clusterTopic(name string) string {
	if name == log.SchemasTopic && o.CopiesSchemas {
		name = copiesTopic
	}
	if o.Name == DefaultName || !isInternal(name) && name != log.SchemasTopic {
		return name
	}
	return name + "." + o.Name
}

// ownTopics names __commits and __catalog in the cluster.
func (o *Options) ownTopics() (commits, catalog binding) {
	return binding{Name: o.clusterTopic(CommitsTopic)}, binding{ID: log.CatalogTopicID, Name: o.clusterTopic(log.CatalogTopic)}
}

// commitsPlace is where the cluster has CommitsTopic.
func (o *Options) commitsPlace() place { return place{o.clusterTopic(CommitsTopic), 0} }

// CopiesSchemas reports whether log.SchemasTopic has, or will have, copies from another registry: see Options.CopiesSchemas.
func (l *Log) CopiesSchemas() bool {
	t, ok := l.Topic(log.SchemasTopic)
	if !ok {
		return l.opts.CopiesSchemas
	}
	b, _ := l.binding(log.Partition{Topic: t.ID})
	return strings.HasPrefix(b.Name, copiesTopic)
}
