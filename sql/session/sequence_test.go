package session_test

import (
	"context"
	"fmt"
	"path/filepath"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

// Whatever ends the server, a value that was given out is never given out again; an orderly stop leaves no gap.
func TestSequenceAfterTheServerEnded(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	p := nodetest.StartProcess(t, dir)
	nodetest.Exec(t, p.Connect(t), "CREATE TABLE t (id serial PRIMARY KEY, n int)")
	drawn := map[string]bool{}
	for range 3 {
		var mu sync.Mutex
		var wg sync.WaitGroup
		for range 8 {
			c := p.Connect(t)
			wg.Add(1)
			go func() {
				defer wg.Done()
				for {
					n, err := nodetest.TextErr(context.Background(), c, "SELECT nextval('t_id_seq')")
					if err != nil {
						return
					}
					mu.Lock()
					if drawn[n] {
						t.Errorf("%s was given out twice", n)
					}
					drawn[n] = true
					enough := len(drawn)%500 == 0
					mu.Unlock()
					if enough {
						p.Kill()
					}
				}
			}()
		}
		wg.Wait()
		p = nodetest.StartProcess(t, dir)
	}
	p.Kill()
	s := nodetest.StartOn(t, dir)
	before := nodetest.Text(t, s.Connect(t), "SELECT nextval('t_id_seq') + 1")
	s.Stop(t)
	if got := nodetest.Text(t, nodetest.StartOn(t, dir).Connect(t), "SELECT nextval('t_id_seq')"); got != before {
		t.Errorf("after an orderly stop the next value is %s, not %s", got, before)
	}
}

func TestSequenceOverAllIntegersSurvivesACrash(t *testing.T) {
	p := nodetest.StartProcess(t, filepath.Join(t.TempDir(), "data"))
	nodetest.Exec(t, p.Connect(t), "CREATE SEQUENCE s MINVALUE -9223372036854775808", "SELECT nextval('s')")
	p.Kill()
	nodetest.Expect(t, p.Restart(t).Await(t).Connect(t), "SELECT nextval('s') BETWEEN -9223372036854775807 AND 0", "t")
}

// Many sessions insert into one serial table: every row has an id of its own.
func TestManyInsertersOfOneSerial(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id serial PRIMARY KEY, n int)")
	const sessions, each = 50, 20
	var wg sync.WaitGroup
	for range sessions {
		c := s.Connect(t)
		wg.Add(1)
		go func() {
			defer wg.Done()
			for i := range each {
				if _, err := c.Exec(context.Background(), "INSERT INTO t (n) VALUES ($1)", i); err != nil {
					t.Error(err)
				}
			}
		}()
	}
	wg.Wait()
	if got, want := nodetest.Text(t, c, "SELECT count(*), max(id) FROM t"), fmt.Sprintf("%d|%d", sessions*each, sessions*each); got != want {
		t.Errorf("count and greatest id are %s, not %s", got, want)
	}
}

// A produced record without its identity column is a fault: the id would depend on when the record is read.
func TestProducedRecordsAndIdentity(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, n int)")
	k, err := kgo.NewClient(kgo.SeedBrokers(s.Kafka), kgo.DefaultProduceTopic("t"))
	if err != nil {
		t.Fatal(err)
	}
	defer k.Close()
	for _, value := range []string{`{"id": 7, "n": 1}`, `{"n": 2}`} {
		if err := k.ProduceSync(t.Context(), kgo.StringRecord(value)).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	nodetest.Eventually(t, c, "SELECT * FROM t", "7|1")
	nodetest.Eventually(t, c, "SELECT reason, _value FROM t__rejected", `no key, and no "id" in the value|{"n": 2}`)
}
