package bench

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/internal/clock"
)

// A round of the soak produces clicks, updates accounts, and passes jobs through a queue.
const (
	soakClicks  = 75
	soakUpdates = 15
	soakJobs    = 8
	soakEvents  = soakClicks + soakUpdates + 2*soakJobs
)

const soakSchema = `
CREATE TABLE clicks (who text, page text, n int, at timestamptz) WITH (append_only, retention = '1 minute', event_time = 'at', watermark = '5 seconds');
CREATE TABLE accounts (id int PRIMARY KEY, balance bigint);
CREATE TABLE jobs (id bigint PRIMARY KEY, body text);
CREATE INDEX ON jobs (body);
INSERT INTO accounts SELECT generate_series(0, 4999), 0;
CREATE MATERIALIZED VIEW balances AS SELECT id % 50 AS branch, sum(balance) FROM accounts GROUP BY 1;
CREATE MATERIALIZED VIEW pages AS SELECT page, count(*) FROM clicks GROUP BY page;
CREATE MATERIALIZED VIEW shares WITH (on_fault = 'skip', retention = '1 minute') AS SELECT who, at, 100 / n AS share FROM clicks;
CREATE MATERIALIZED VIEW tier WITH (retention = '1 minute') AS SELECT time_bucket('10 seconds', at), page, count(*) FROM clicks GROUP BY 1, 2;
CREATE MATERIALIZED VIEW visits WITH (emit = 'on_window_close', retention = '1 minute') AS SELECT time_bucket('10 seconds', at), who, count(*) FROM clicks GROUP BY 1, 2;
CREATE MATERIALIZED VIEW recent AS SELECT page, count(*) FROM clicks WHERE at > now() - interval '1 minute' GROUP BY page`

// soakLoad writes to a server or a cluster, and knows what the results must be.
type soakLoad struct {
	servers []*server
	members *members // nil for one node
	// server takes the writes.
	server   *server
	conn     *pgx.Conn
	producer *kgo.Client
	random   *rand.Rand
	// pace is the number of rounds in a second.
	pace int
	// rounds counts the acknowledged rounds, clicks the records that fit the stream, and sent the bytes of all records and statements.
	rounds, clicks, sent int
}

func newSoakLoad(pace int) *soakLoad {
	return &soakLoad{pace: pace, random: rand.New(rand.NewPCG(1, 2))}
}

// begin creates the relations.
func (l *soakLoad) begin(ctx context.Context) error {
	if err := l.connect(ctx); err != nil {
		return err
	}
	_, err := l.conn.Exec(ctx, soakSchema)
	return err
}

func (l *soakLoad) connect(ctx context.Context) (err error) {
	for _, s := range l.servers {
		s.memory.stop() // Watching for peaks would cost more than the load.
	}
	l.server = l.servers[0]
	if l.members != nil {
		if l.server, _, err = l.members.settled(ctx); err != nil {
			return err
		}
	}
	if l.conn, err = l.server.connect(ctx); err != nil {
		return err
	}
	if _, err = l.conn.Exec(ctx, "SET miracledb.read = 'latest'"); err != nil {
		return err
	}
	l.producer, err = kgo.NewClient(kgo.SeedBrokers(l.server.kafka), kgo.DefaultProduceTopic("clicks"), kgo.RecordDeliveryTimeout(readyTimeout))
	return err
}

func (l *soakLoad) close(ctx context.Context) {
	if l.conn != nil {
		_ = l.conn.Close(ctx) // the server may be gone
	}
	if l.producer != nil {
		l.producer.Close()
	}
	l.conn, l.producer = nil, nil
}

// crash kills the server right after its last acknowledgement, and returns the CPU time of the next start, which a busy machine does not change.
func (l *soakLoad) crash(ctx context.Context) (time.Duration, error) {
	l.server.kill()
	l.close(ctx)
	if _, err := l.server.start(ctx); err != nil {
		return 0, err
	}
	took := l.server.cpu()
	return took, l.connect(ctx)
}

func (l *soakLoad) runSecond(ctx context.Context) error {
	for range l.pace {
		began := time.Now()
		if err := l.runRound(ctx); err != nil {
			return err
		}
		clock.Sleep(ctx, time.Second/time.Duration(l.pace)-time.Since(began))
	}
	return ctx.Err()
}

func (l *soakLoad) runRound(ctx context.Context) error {
	records := make([]*kgo.Record, soakClicks)
	for i := range records {
		records[i] = kgo.StringRecord("not JSON")
		if i > 0 { // one in a hundred of these is a fault of shares
			records[i].Value = fmt.Appendf(nil, `{"who": "user %d", "page": "/%d", "n": %d, "at": %q}`,
				l.random.IntN(500), l.random.IntN(50), l.random.IntN(100), time.Now().Format(time.RFC3339Nano))
		}
		l.sent += len(records[i].Value)
	}
	if err := l.producer.ProduceSync(ctx, records...).FirstErr(); err != nil {
		return err
	}
	account, job := l.random.IntN(5000-soakUpdates), l.rounds*soakJobs
	statements := fmt.Sprintf(`UPDATE accounts SET balance = balance + 1 WHERE id >= %d AND id < %d;
		INSERT INTO jobs SELECT i, md5(i::text) FROM generate_series(%d, %d) i; DELETE FROM jobs WHERE id < %d`,
		account, account+soakUpdates, job, job+soakJobs-1, job+soakJobs-1000)
	if l.rounds%(15*l.pace) == 0 {
		statements += "; SELECT page, avg(n) FROM clicks GROUP BY page; DROP TABLE IF EXISTS passing CASCADE; CREATE TABLE passing (id int PRIMARY KEY);" +
			"CREATE MATERIALIZED VIEW passed AS SELECT count(*) FROM passing"
	}
	if _, err := l.conn.Exec(ctx, statements); err != nil {
		return err
	}
	l.rounds++
	l.sent += len(statements)
	l.clicks += soakClicks - 1
	return nil
}

// check compares the results with what was acknowledged.
func (l *soakLoad) check(ctx context.Context) error {
	var got [4]int
	err := l.conn.QueryRow(ctx, `SELECT (SELECT sum(count)::bigint FROM pages), (SELECT sum(sum)::bigint FROM balances), (SELECT count(*) FROM jobs),
		(SELECT count(*) FROM miracledb_views WHERE state IN ('stopped', 'failing'))`).Scan(&got[0], &got[1], &got[2], &got[3])
	if want := [4]int{l.clicks, l.rounds * soakUpdates, min(l.rounds*soakJobs, 1000), 0}; err == nil && got != want {
		return fmt.Errorf("clicks, balances, jobs and failed views are %v instead of %v", got, want)
	}
	if err != nil || l.members == nil {
		return err
	}
	return l.members.equal(ctx)
}
