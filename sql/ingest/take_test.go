package ingest_test

import (
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/catalog"
)

func TestEncoderKeepsNoBufferForEarlierRelations(t *testing.T) {
	const streams, width = 100, 500_000
	e := ingest.NewEncoder(time.Now(), func(log.TopicID) int32 { return 1 }, 0)
	before := fixture.LiveHeap()
	for i := range 2 * streams {
		rel := &catalog.Relation{Kind: catalog.Stream, Topic: log.TopicID{byte(i % streams)}, Columns: []catalog.Column{{Name: "note", Type: row.T(row.Text)}}}
		_, err := e.Record(rel, nil, row.Row{row.NewText(strings.Repeat("x", width))})
		fixture.MustSucceed(t, err)
		if rounds, err := e.Take(); err != nil || len(rounds) != 1 || len(rounds[0]) != 1 || rounds[0][0].Partition.Topic != rel.Topic {
			t.Fatalf("record %d is not the only batch of %d rounds: %v", i, len(rounds), err)
		}
	}
	if grown := fixture.LiveHeap() - before; grown > streams*width/2 {
		t.Errorf("the encoder holds %.0f bytes", grown)
	}
	runtime.KeepAlive(e)
}
