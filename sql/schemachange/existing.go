package schemachange

import (
	"maps"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/row/mapping"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/catalog"
)

// shared reports whether the log is a Kafka cluster.
func (db *Database) shared() bool { return db.o.Log.Shared() != nil }

// followExisting makes a new relation fit the topic that a Kafka cluster already has for it: its partitions, and how its producers write keys.
func (d *definer) followExisting(rel *catalog.Relation, topic *log.TopicRecord) error {
	s, ctx := d.s, d.s.session.Context()
	shared := s.db.o.Log.Shared()
	if shared == nil {
		return d.followOwnKeys(rel)
	}
	if t, known := shared.Topic(topic.Name); known && t.ID != rel.Topic {
		if rel.Options["partitions"] == "" { // this transaction drops it, and its place in the cluster cannot shrink
			topic.Partitions = t.Partitions
		}
		return nil
	}
	l, t, err := shared.Peek(ctx, topic.Name)
	if errs.Is(err, errs.NotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	rel.OverExternalTopic = true
	if rel.Options["partitions"] == "" {
		topic.Partitions = t.Partitions
	}
	// A table over a topic with retention gets no notice, because the commit refuses it.
	if cut, compact := t.Cleanup(); cut && rel.Kind != catalog.Table || !cut && compact {
		s.notice(codes.SuccessfulCompletion, "the Kafka cluster removes records of topic %q: a new data directory may need a backup", t.Name)
	}
	if rel.Kind != catalog.Table {
		return nil
	}
	rel.Mapping = s.db.chooseMapping()
	options, unfit, err := ingest.KeyOptions(ctx, l, t, rel)
	for _, name := range slices.Sorted(maps.Keys(options)) {
		s.notice(codes.SuccessfulCompletion, "table %q gets %s = '%s', which the records of topic %q follow", rel.Name, name, options[name], t.Name)
	}
	if len(options) > 0 {
		maps.Copy(options, rel.Options)
		rel.Options = options
	}
	rel.Unfit = map[string]string{}
	for _, name := range unfit {
		rel.Unfit[name] = rel.Options[name]
		s.notice(codes.SuccessfulCompletion, "SQL cannot write to table %q, because the records of topic %q do not follow its %s", rel.Name, t.Name, name)
	}
	return err
}

// followOwnKeys settles the keys of a table that is declared over records of the server's own log.
func (d *definer) followOwnKeys(rel *catalog.Relation) error {
	s := d.s
	t, hasRecords := s.db.o.Log.TopicByID(rel.Topic)
	if !hasRecords || !ingest.MaySettleKeys(rel) {
		return nil
	}
	rel.Mapping = s.db.chooseMapping()
	options, _, err := ingest.KeyOptions(s.session.Context(), s.db.o.Log, t, rel)
	// Any key is a binary one of a text or a bytea, even one with a schema.
	isNumber := slices.Contains([]row.Kind{row.KindInt, row.KindFloat, row.KindNumeric}, row.KindOf(rel.Columns[rel.Key[0]].Type.OID))
	if format := options[mapping.KeyFormat]; format == "binary" && isNumber || format == "string" {
		s.notice(codes.SuccessfulCompletion, "table %q gets key_format = '%s', which the records of topic %q follow", rel.Name, format, t.Name)
		rel.Options = maps.Collect(maps.All(rel.Options))
		rel.Options[mapping.KeyFormat] = format
	}
	return err
}
