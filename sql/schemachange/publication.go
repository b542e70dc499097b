package schemachange

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// Publisher runs the publications that sessions define.
type Publisher interface {
	// Configure checks the webhook's options in p and moves their secret parts to e. address is the new URL, or "" to keep the old one.
	Configure(p *catalog.Publication, e *catalog.Endpoint, address string) error
	// CheckExport checks the options of a publication to Iceberg. starts says that the statement lets it begin to export.
	CheckExport(p *catalog.Publication, starts bool) error
	// Drain waits a limited time until a member, which is one relation of a publication, has sent all that is committed. It reports
	// whether the member has.
	Drain(ctx context.Context, m *catalog.Member) bool
	// HasUndelivered reports whether a topic has a change below an offset that a webhook has yet to get, in its queue or as a dead letter.
	HasUndelivered(p log.Partition, below int64) bool
	// HasPlace reports whether a member has finished its copy and stored its progress.
	HasPlace(m *catalog.Member) bool
	// Difference prepares the records of a Succession of tables.
	Difference(ctx context.Context, s Succession) (Difference, error)
	// Retract writes a delete for each committed row of a Succession's former member.
	Retract(ctx context.Context, s Succession) error
}

// ownPublication finds a publication that the session may change.
func (s *Changer) ownPublication(name string) (*catalog.Publication, error) {
	p := s.snapshot().Publication(name)
	switch {
	case p == nil:
		return nil, errs.SQL(codes.UndefinedObject, "publication %q does not exist", name)
	case !s.who().Owns(&p.Access):
		return nil, denied("must be owner of publication %s", name)
	}
	return p, nil
}

// definePublication is CREATE and ALTER PUBLICATION.
func (s *Changer) definePublication(ctx context.Context, st *plan.DefinePublication) error {
	d, err := s.lockCatalog(ctx, onDatabase)
	if err != nil {
		return err
	}
	name := cmp.Or(st.NewName, st.Name)
	if (st.Create || st.NewName != "") && s.snapshot().Publication(name) != nil {
		return errs.SQL(codes.DuplicateObject, "publication %q already exists", name)
	}
	var old *catalog.Publication
	if st.Create {
		old = &catalog.Publication{ID: d.id(), Database: s.snapshot().Within(), AllTables: st.AllTables, Access: catalog.Access{Owner: owner(s.who().Role.OID)}}
		// The default of copy_data is stored, or storeCopyData would take the publication for one of an earlier release.
		old.Semantics, old.Options = s.db.chooseMapping(), map[string]string{"copy_data": "true"}
	} else if old, err = s.ownPublication(st.Name); err != nil {
		return err
	}
	p := *old
	p.Name, p.Options = name, map[string]string{}
	maps.Copy(p.Options, old.Options)
	maps.Copy(p.Options, st.Options)
	if err := d.defineRecords(&p, st); err != nil {
		return err
	}
	if err := d.defineExport(&p, st.Options); err != nil {
		return err
	}
	if err := d.defineWebhook(ctx, &p, st.Options); err != nil {
		return err
	}
	if err := d.publicationTopics(&p); err != nil {
		return err
	}
	if err := d.add(&catalog.Record{ID: p.ID, Publication: &p}); err != nil {
		return err
	}
	relations, err := s.published(&p, st)
	if err != nil {
		return err
	}
	if st.Create && !p.Active() {
		s.notice(codes.SuccessfulCompletion, "publication %q has no option \"topic\" or \"webhook\", so only subscribers get its changes", name)
	}
	changesRows := func(r *catalog.Relation) bool { return !sendsEvents(r) }
	if p.Endpoint != "" && st.Options[catalog.ValueColumn] != "" && p.Publishes("delete") && slices.ContainsFunc(relations, changesRows) {
		s.notice(codes.SuccessfulCompletion, "publication %q sends no request for a delete, because its bodies come from a column", name)
	}
	if err := checkTypes(&p); err != nil {
		return err
	}
	changed := func(option string) bool { return p.Option(option) != old.Option(option) }
	for _, option := range []string{"topic", "dead_letter_topic"} {
		if !changed(option) {
			continue
		}
		if err := d.checkDelivered(p.ID, option); err != nil {
			return err
		}
	}
	restart := slices.ContainsFunc([]string{"topic", "format", "types", "schemas", "decimals", "namespace"}, changed)
	// The rows of a table get their new key by being sent again. Events are sent once, so they go on from where they are.
	if changed(catalog.KeyOption) && (p.Publishes("update") || p.Publishes("delete")) {
		restart = restart || slices.ContainsFunc(relations, changesRows)
	}
	if !restart && (slices.ContainsFunc(catalog.RecordOptions, changed) || !maps.Equal(p.Selections, old.Selections)) {
		d.sendCommitted(ctx, s.snapshot().MembersOf(&p))
	}
	if err := d.setMembers(ctx, &p, relations, restart); err != nil {
		return err
	}
	return d.lockTargets(&p)
}

// checkDelivered refuses to take the topic of an option from a webhook while changes wait in it, or may still arrive.
func (d *definer) checkDelivered(id delta.RelationID, option string) error {
	o := &d.s.db.o
	p := o.Catalog.Current().PublicationByID(id)
	if p == nil || p.Endpoint == "" {
		return nil
	}
	if topic, exists := o.Log.Topic(p.Option(option)); exists && o.Publisher.HasUndelivered(log.Partition{Topic: topic.ID}, math.MaxInt64) {
		return errs.SQL(codes.ObjectInUse, "cannot change %s of publication %q while it has undelivered changes", option, p.Name).
			WithHint("Let the webhook get them, and replay or discard its dead letters. DROP PUBLICATION gives them up.")
	}
	if p.Is("enabled") {
		return errs.SQL(codes.ObjectInUse, "cannot change %s of publication %q while it calls its webhook", option, p.Name).
			WithHint("First commit ALTER PUBLICATION %q SET (enabled = false).", p.Name)
	}
	return nil
}

// lockTargets orders a publication among the definitions of other databases, which share the topics and the Iceberg tables with its own. Two
// definitions that would close a loop together meet too, because one of them changes or writes to a relation that feeds the other.
func (d *definer) lockTargets(p *catalog.Publication) error {
	snap, needs, upstream := d.s.snapshot(), definitionLocks{}, map[delta.RelationID]bool{}
	topics := []string{p.Options["dead_letter_topic"]}
	if p.Endpoint != "" {
		topics = append(topics, p.Option("topic"))
	}
	for _, m := range snap.MembersOf(p) {
		const noTopic, routed = "\x00", true
		feeds(snap, noTopic, m.Relation, routed, upstream)
		topics = append(topics, m.Topic)
	}
	for id := range upstream {
		needs.share(objectLock(id))
	}
	for _, name := range topics {
		if name == "" {
			continue
		}
		needs[topicLock(name)] = true
		if rel := d.topicRelation(name); rel != nil {
			needs[objectLock(rel.ID)] = true
		}
	}
	if p.Exports() {
		needs[exportsLock] = true
	}
	return d.take(needs)
}

// defineRecords gives a publication the row filters and column lists of a statement, and checks the options that name columns.
func (d *definer) defineRecords(p *catalog.Publication, st *plan.DefinePublication) error {
	before := p.Selections
	p.Selections = map[delta.RelationID]*catalog.Selection{}
	if st.Only {
		p.Lost = nil
	} else {
		maps.Copy(p.Selections, before)
	}
	maps.Copy(p.Selections, st.Selections)
	for _, r := range st.Remove {
		delete(p.Selections, r.ID)
	}
	// Lost names the relations that were dropped while they were published. An added relation clears the entry of its name, or else the first.
	for _, r := range st.Add {
		if i := max(0, slices.Index(p.Lost, r.Schema+"."+r.Name)); len(p.Lost) > 0 {
			p.Lost = slices.Delete(slices.Clone(p.Lost), i, i+1)
		}
	}
	for _, name := range catalog.RecordOptions {
		if p.Options[name] == "" {
			delete(p.Options, name)
		}
	}
	routes := p.Options[catalog.TopicColumn] != ""
	if routes && p.Options["topic"] == "" {
		p.Options["topic"] = catalog.TopicPlaceholder
	}
	format, placeholders := p.Option("format"), strings.Count(p.Option("topic"), catalog.TopicPlaceholder)
	hasWebhook := p.Options["webhook"] != ""
	takesPartitionOrTime := p.Options[catalog.PartitionColumn] != "" || p.Options[catalog.TimestampColumn] != ""
	switch {
	case routes && placeholders != 1 || !routes && placeholders > 0:
		return errs.SQL(codes.InvalidParameterValue, "parameter %q and one %s in parameter \"topic\" need each other", catalog.TopicColumn, catalog.TopicPlaceholder).
			WithHint("For example: topic = 'events.%s', %s = 'kind'.", catalog.TopicPlaceholder, catalog.TopicColumn)
	case p.AllTables && p.NamesColumns():
		return errs.SQL(codes.InvalidParameterValue, "a publication FOR ALL TABLES cannot have options that name columns")
	case hasWebhook && (routes || takesPartitionOrTime):
		return errs.SQL(codes.InvalidParameterValue, "the queue of a webhook cannot take its topic, partition or timestamp from a column")
	case p.Options[catalog.ValueColumn] != "" && format != "json" && !hasWebhook:
		return errs.SQL(codes.InvalidParameterValue, "parameter %q sends a column as it is, so it cannot be combined with another format", catalog.ValueColumn)
	}
	return nil
}

// checkTypes refuses options about values that would have no effect.
func checkTypes(p *catalog.Publication) error {
	switch {
	case p.Option("types") == "debezium" && p.Option("format") != "debezium":
		return errs.SQL(codes.InvalidParameterValue, "types = 'debezium' needs format = 'debezium'")
	case p.Option("types") != "debezium" && (p.Is("schemas") || p.Option("decimals") != "precise"):
		return errs.SQL(codes.InvalidParameterValue, "parameters \"schemas\" and \"decimals\" need types = 'debezium'")
	}
	return nil
}

// defineWebhook completes the options of a webhook and stores its endpoint. given are the options that the statement names.
func (d *definer) defineWebhook(ctx context.Context, p *catalog.Publication, given map[string]string) error {
	o := &d.s.db.o
	if p.Options["webhook"] == "" {
		for _, name := range []string{"webhook", "secret", "authorization", "dead_letter_topic", "batch_size", "max_attempts", "backoff", "timeout"} {
			if given[name] != "" {
				return errs.SQL(codes.InvalidParameterValue, "parameter %q needs \"webhook\"", name)
			}
			delete(p.Options, name)
		}
		p.Endpoint = ""
		return nil
	}
	// checkLevel sees neither the secret options, nor that a known option is new to webhooks.
	if cmp.Or(given["authorization"], given[catalog.ValueColumn], given[catalog.HeadersColumn]) != "" && log.LevelOf(o.Log) < log.LevelExact {
		return notUpgraded("a webhook with authorization, headers_column or value_column")
	}
	topic := TopicName("public", p.Name)
	for name, preset := range map[string]string{"format": "debezium", "topic": topic + ".changes", "dead_letter_topic": topic + ".dead"} {
		p.Options[name] = cmp.Or(p.Options[name], preset)
	}
	endpoint, err := p.ReadEndpoint(o.Log.Properties())
	if err != nil && given["webhook"] == "" {
		return err
	}
	if err := o.Publisher.Configure(p, &endpoint, given["webhook"]); err != nil {
		return err
	}
	p.Endpoint = catalog.EndpointName(p.ID, d.s.snapshot().Version(p.ID)+1)
	return o.Log.ChangeProperties(ctx, func(*log.Properties) (map[string][]byte, error) {
		value, err := json.Marshal(endpoint)
		return map[string][]byte{p.Endpoint: value}, err
	})
}

// published lists the relations that a publication has after a statement.
func (s *Changer) published(p *catalog.Publication, st *plan.DefinePublication) (list []*catalog.Relation, err error) {
	snap := s.snapshot()
	if p.AllTables {
		if len(st.Add)+len(st.Remove) > 0 {
			return nil, errs.SQL(codes.ObjectNotInPrerequisiteState, "publication %q is defined as FOR ALL TABLES", p.Name).
				WithDetail("Tables cannot be added to or dropped from FOR ALL TABLES publications.")
		}
		return slices.DeleteFunc(snap.Relations(), func(r *catalog.Relation) bool { return !inAllTables(r) }), nil
	}
	var ids []delta.RelationID
	for _, m := range snap.PublishedBy(p) {
		if !st.Only {
			ids = append(ids, m.Published())
		}
	}
	for _, r := range st.Remove {
		i := slices.Index(ids, r.ID)
		if i < 0 {
			return nil, errs.SQL(codes.UndefinedObject, "relation %q is not part of the publication", r.Name)
		}
		ids = slices.Delete(ids, i, i+1)
	}
	for _, r := range st.Add {
		if slices.Contains(ids, r.ID) {
			return nil, errs.SQL(codes.DuplicateObject, "relation %q is already member of publication %q", r.Name, p.Name)
		}
		ids = append(ids, r.ID)
	}
	for _, id := range ids {
		r, ok := snap.ByID(id)
		if !ok {
			return nil, errs.SQL(codes.SerializationFailure, "a relation of publication %q was dropped concurrently", p.Name).WithHint("Retry the statement.")
		}
		list = append(list, r)
	}
	return list, nil
}

func inAllTables(r *catalog.Relation) bool {
	return r.Kind == catalog.Table && !r.Temporary() && r.Schema != "pg_catalog"
}

// dropPublications is DROP PUBLICATION. The topics stay.
func (s *Changer) dropPublications(ctx context.Context, st *plan.DropPublication) error {
	d, err := s.lockCatalog(ctx, onDatabase)
	if err != nil {
		return err
	}
	for _, name := range st.Names {
		p, err := s.ownPublication(name)
		if st.MissingOK && errs.Is(err, errs.NotFound) {
			s.notice(codes.SuccessfulCompletion, "publication %q does not exist, skipping", name)
			continue
		}
		if err != nil {
			return err
		}
		if err := d.dropPublications(p); err != nil {
			return err
		}
	}
	return nil
}

func (d *definer) dropPublications(list ...*catalog.Publication) error {
	for _, p := range list {
		if err := d.dropMembers(forgiven, d.s.snapshot().MembersOf(p)...); err != nil {
			return err
		}
		if err := d.add(&catalog.Record{ID: p.ID, Publication: p, Dropped: true}); err != nil {
			return err
		}
	}
	return nil
}
