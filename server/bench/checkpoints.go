package bench

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
)

const (
	// checkpointedRate makes the writes last for 40 s, which includes one of the checkpoints that a server writes every 30 s.
	checkpointedRate = 250
	// checkpointedView has the groups of the clicks. Each write changes it too, so no write can pass a checkpoint that holds it up.
	checkpointedView = `CREATE MATERIALIZED VIEW v0 AS SELECT visitor, count(*), sum(amount)
		FROM (SELECT visitor, amount FROM clicks UNION ALL SELECT id, number FROM readings) x GROUP BY visitor`
)

// measureCheckpoints builds a large state, and then measures the time from a write to a subscriber. P50 is that of all writes, and P99 that
// of the worst two seconds, so that the quiet time between checkpoints does not hide them. MiB is the size of the state.
func measureCheckpoints(ctx context.Context, s *server, conn *pgx.Conn, clicks *events) (f Figures, err error) {
	statements := []string{clicksStream, readingsTable, readingsView, checkpointedView}
	if _, err := s.measureProduce(ctx, conn, statements, "SELECT * FROM v0 LIMIT 1", clicks, func(int) string { return "clicks" }); err != nil {
		return f, err
	}
	cpu := s.cpu()
	w, err := followWrites(ctx, s.http, checkpointedRate, s.connect, func(string, int64, int64) {})
	if err != nil {
		return f, err
	}
	if w.lost > 0 {
		return f, fmt.Errorf("%d of %d writes were never seen", w.lost, writesTotal)
	}
	f = Figures{P50: milliseconds(median(w.seen)), CPU: seconds(s.cpu() - cpu), PeakRSS: s.memory.peakMiB()}
	periods := map[int][]time.Duration{}
	for i, delay := range w.seen { // by writer, and then in order
		period := i % (writesTotal / writers) * writers / (2 * checkpointedRate)
		periods[period] = append(periods[period], delay)
	}
	for _, delays := range periods {
		f.P99 = max(f.P99, milliseconds(quantile(delays, 0.99)))
	}
	err = conn.QueryRow(ctx, "SELECT round(sum(state_bytes) / 1048576)::float8 FROM miracledb_views").Scan(&f.MiB)
	return f, err
}
