package session

import (
	"cmp"
	"errors"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log/access"
	"github.com/miracledb/miracledb/sql/pgcatalog"
	"github.com/miracledb/miracledb/sql/plan"
)

// This file measures finished statements, for pg_stat_statements, the metrics and the log of slow statements.

// maxStatistics bounds the rows of pg_stat_statements, and is PostgreSQL's default. When it is reached, the least used 5% of the rows are removed.
const maxStatistics = 5000

// statistics are the rows of pg_stat_statements.
type statistics struct {
	mu struct {
		sync.Mutex
		entries   map[pgcatalog.StatementKey]*statementEntry
		evictions int64
		reset     time.Time
	}
}

type statementEntry struct {
	pgcatalog.StatementStatistics
	// squares is the sum of the squared differences between the execution times and their mean, for the standard deviation (Welford's method).
	squares float64
	// usage ranks the entries for eviction. It counts calls, and is halved at each eviction, so that statements which are no longer used lose rank.
	usage float64
}

// add records one execution of a statement, which took ms milliseconds. The normalized query text is computed only for a new entry, and outside
// the lock.
func (t *statistics) add(key pgcatalog.StatementKey, p *prepared, ms float64, rows int64) {
	t.mu.Lock()
	e := t.mu.entries[key]
	if e == nil {
		t.mu.Unlock()
		query := p.normalized()
		t.mu.Lock()
		if e = t.mu.entries[key]; e == nil {
			t.makeRoom()
			e = &statementEntry{StatementStatistics: pgcatalog.StatementStatistics{StatementKey: key, Query: query, Min: ms}}
			t.mu.entries[key] = e
		}
	}
	// Welford's method multiplies the differences of ms from the mean before and after this call.
	before := ms - e.Total/float64(max(1, e.Calls))
	e.Calls++
	e.Rows += rows
	e.Total += ms
	e.usage++
	e.Min, e.Max = min(e.Min, ms), max(e.Max, ms)
	e.squares += before * (ms - e.Total/float64(e.Calls))
	t.mu.Unlock()
}

func (t *statistics) makeRoom() {
	if len(t.mu.entries) < maxStatistics {
		return
	}
	t.mu.evictions++
	for i, e := range slices.SortedFunc(maps.Values(t.mu.entries), func(a, b *statementEntry) int { return cmp.Compare(a.usage, b.usage) }) {
		e.usage /= 2
		if i < maxStatistics/20 {
			delete(t.mu.entries, e.StatementKey)
		}
	}
}

// reset removes the entries that match key, in which a zero field matches any value. An all-zero key also resets the eviction count and time.
func (t *statistics) reset(key pgcatalog.StatementKey, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if key == (pgcatalog.StatementKey{}) {
		t.mu.entries, t.mu.evictions, t.mu.reset = map[pgcatalog.StatementKey]*statementEntry{}, 0, now
	}
	maps.DeleteFunc(t.mu.entries, func(k pgcatalog.StatementKey, _ *statementEntry) bool {
		return k == pgcatalog.StatementKey{Role: cmp.Or(key.Role, k.Role), Database: cmp.Or(key.Database, k.Database), QueryID: cmp.Or(key.QueryID, k.QueryID)}
	})
}

// Statistics implements pgcatalog.Monitor. It returns the rows of pg_stat_statements.
func (e *environment) Statistics() pgcatalog.Statistics {
	if e.s.hasClaims { // Users of an identity provider share one role, so its statistics would show other users' statements.
		return pgcatalog.Statistics{}
	}
	t := &e.s.db.statistics
	t.mu.Lock()
	defer t.mu.Unlock()
	out := pgcatalog.Statistics{Evictions: t.mu.evictions, Reset: t.mu.reset}
	for _, entry := range t.mu.entries {
		s := entry.StatementStatistics
		s.Deviation = math.Sqrt(max(0, entry.squares) / float64(s.Calls))
		out.Statements = append(out.Statements, s)
	}
	return out
}

// resetStatistics implements pg_stat_statements_reset.
func (s *Session) resetStatistics(args []row.Value) error {
	if !s.who().Super {
		return denied("permission denied for function pg_stat_statements_reset")
	}
	var key pgcatalog.StatementKey
	if len(args) == 3 {
		key = pgcatalog.StatementKey{Role: uint32(args[0].Int()), Database: delta.RelationID(args[1].Int()), QueryID: args[2].Int()}
	}
	s.db.statistics.reset(key, s.db.o.Clock.Now())
	return nil
}

// normalized returns the statement's text with its constants and secrets removed, for statistics and logs.
func (p *prepared) normalized() string { return access.Redact(p.statement.Normalized()) }

// SlowStatement describes a statement that has reached log_min_duration_statement. Query is its text with the constants removed.
type SlowStatement struct {
	Duration                    time.Duration
	PID                         int32
	User, Database, Application string
	QueryID                     int64
	Query                       string
	// State is the SQLSTATE of a statement that failed.
	State string
}

// measure records a finished statement in the metrics, in pg_stat_statements and, if it was slow, in the log. r is nil if the statement failed
// before it had a result.
func (s *Session) measure(p *prepared, role uint32, began time.Time, r *result, err error) {
	took := time.Since(began)
	s.db.o.Meter.Ran(took)
	if named, ok := p.plan.(*plan.Execute); ok {
		// An EXECUTE is recorded under the prepared statement that it has run.
		p = cmp.Or(s.statements[named.Name].prepared, p)
	}
	if err != nil {
		s.db.o.Meter.Failed(err)
	} else {
		s.db.statistics.add(pgcatalog.StatementKey{Role: role, Database: s.database, QueryID: p.queryID}, p, float64(took)/float64(time.Millisecond), r.affected())
	}
	if s.isSlow(took) {
		s.logSlow(took, p.queryID, p.normalized(), err)
	}
}

func (s *Session) isSlow(took time.Duration) bool {
	least := s.parsedSettings().slowThreshold
	return least >= 0 && took >= least && s.db.o.Slow != nil
}

func (s *Session) logSlow(took time.Duration, id int64, query string, err error) {
	slow := SlowStatement{Duration: took, PID: s.pid, User: s.who().Role.Name, Database: s.databaseName(),
		Application: s.settings.Value("application_name"), QueryID: id, Query: query}
	if e, ok := errors.AsType[*errs.Error](err); ok {
		slow.State = string(e.State)
	}
	s.db.o.Slow(slow)
}

// affected is the number of rows that a finished statement has returned or changed.
func (r *result) affected() int64 {
	if last := len(r.tag) - 1; last < 0 || r.tag[last] > '9' { // The tag does not end with a count.
		return r.count
	}
	n, _ := strconv.ParseInt(r.tag[strings.LastIndexByte(r.tag, ' ')+1:], 10, 64)
	return n
}
