package admin

import (
	"context"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/catalog"
)

// A replay needs the SQL of each remove_events and USING of a stream, so the catalog's topic keeps it, with any key that it spells.

// restatedTexts has that SQL for the topic of one stream, up to its restatement at a Position.
type restatedTexts struct {
	topic log.TopicID
	until log.Position
	list  []string
}

// noteRestatements lists the catalog as unreached if a restatement of a stream has the text of the erased key.
func (p *Procedures) noteRestatements(ctx context.Context, rel *catalog.Relation, key row.Row, e *catalog.Erasure) error {
	if rel.Events == nil || rel.RestatedAt.IsZero() {
		return nil
	}
	if p.restated.topic != rel.Topic || p.restated.until != rel.RestatedAt {
		texts, err := readRestatedTexts(ctx, p.o.Log, rel.Topic)
		if err != nil {
			return err
		}
		p.restated = restatedTexts{rel.Topic, rel.RestatedAt, texts}
	}
	text := key[rel.Events.Key].Text(rel.Columns[rel.Events.Key].Type)
	// A literal doubles its quotes, and may double its backslashes.
	spellings := strings.NewReplacer(`'`, `'+`, `\\`, `\\+`).Replace(regexp.QuoteMeta(text))
	word, err := regexp.Compile(`(?i)(^|[^\pL\pN])` + spellings + `($|[^\pL\pN])`)
	if isTooLong := err != nil; isTooLong || slices.ContainsFunc(p.restated.list, word.MatchString) {
		e.NoteUnreached("change of the stream", log.CatalogTopic)
	}
	return nil
}

func readRestatedTexts(ctx context.Context, l log.Log, topic log.TopicID) (texts []string, _ error) {
	reader := catalog.ReadTopic(l, 0)
	for reader.Next(ctx) {
		for _, r := range reader.Records {
			if x := r.Restatement; x != nil && r.Topic != nil && r.Topic.ID == topic.String() {
				texts = slices.AppendSeq(append(texts, x.Remove), maps.Values(x.Convert))
			}
		}
	}
	return texts, reader.Err()
}
