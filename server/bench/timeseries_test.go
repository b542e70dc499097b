package bench_test

import (
	"path/filepath"
	"testing"

	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/server/bench"
)

// The whole scenario on few rows: every answer is right over a table, over a stream and in QuestDB.
func TestTimeseries(t *testing.T) {
	run := func(o bench.TimeseriesOptions, checks int) {
		o.Hosts, o.Hours, o.Queries = 9, 13, 1
		r, err := bench.Timeseries(t.Context(), o)
		if err != nil {
			t.Fatal(err)
		}
		if r.Err() != nil || len(r.Checks) != checks || len(r.Cases) != 16 || r.EventsPerSecond <= 0 || (r.Ratio > 0) == o.NoPeer {
			t.Errorf("%+v", r)
		}
	}
	run(bench.TimeseriesOptions{Stream: true, NoPeer: true}, 1)
	testenv.Java(t)
	jars, err := testenv.InstallQuestDB()
	testenv.Need(t, "QuestDB", err)
	run(bench.TimeseriesOptions{Jar: filepath.Join(filepath.Dir(jars), "questdb-"+testenv.QuestDBVersion+".jar")}, 2)
}
