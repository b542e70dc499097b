package bench

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
)

// cpuQuery is one query in both dialects, with the answer that the generated data gives. The first keys columns name a row.
type cpuQuery struct {
	ours, questDB string
	want          [][]string
	keys          int
}

// cpuQueryTypes are TSBS's query types. hosts and hours say what a query selects; 0 hosts are all.
var cpuQueryTypes = []struct {
	name                  string
	metrics, hosts, hours int
	query                 func(cpuSelection) cpuQuery
}{
	{"single-groupby-1-1-1", 1, 1, 1, cpuSelection.maxByMinute},
	{"single-groupby-1-1-12", 1, 1, 12, cpuSelection.maxByMinute},
	{"single-groupby-1-8-1", 1, 8, 1, cpuSelection.maxByMinute},
	{"single-groupby-5-1-1", 5, 1, 1, cpuSelection.maxByMinute},
	{"single-groupby-5-1-12", 5, 1, 12, cpuSelection.maxByMinute},
	{"single-groupby-5-8-1", 5, 8, 1, cpuSelection.maxByMinute},
	{"cpu-max-all-1", 10, 1, 8, cpuSelection.maxByHour},
	{"cpu-max-all-8", 10, 8, 8, cpuSelection.maxByHour},
	{"double-groupby-1", 1, 0, 12, cpuSelection.meanByHourAndHost},
	{"double-groupby-5", 5, 0, 12, cpuSelection.meanByHourAndHost},
	{"double-groupby-all", 10, 0, 12, cpuSelection.meanByHourAndHost},
	{"high-cpu-1", 10, 1, 12, cpuSelection.highCPU},
	{"high-cpu-all", 10, 0, 12, cpuSelection.highCPU},
	{"lastpoint", 10, 0, 0, cpuSelection.lastPoint},
	{"groupby-orderby-limit", 1, 0, 1, cpuSelection.lastFiveMinutes},
}

// cpuSelection is the metrics, hosts and ticks [from, to) that one query reads.
type cpuSelection struct {
	data     *cpuData
	metrics  []string
	hosts    []int
	from, to int
	where    string
}

func (d *cpuData) choose(rng *rand.Rand, metrics, hosts, hours int) cpuSelection {
	s := cpuSelection{data: d, metrics: cpuMetrics[:metrics], hosts: rng.Perm(d.hosts), from: rng.IntN(d.ticks - hours*ticksPerHour)}
	s.to = s.from + hours*ticksPerHour
	s.where = fmt.Sprintf("ts >= %s AND ts < %s", tickLiteral(s.from), tickLiteral(s.to))
	if hosts > 0 {
		s.hosts = s.hosts[:hosts]
		var names []string
		for _, host := range s.hosts {
			names = append(names, hostName(host))
		}
		s.where = "hostname IN (" + listOf("'%s'", names) + ") AND " + s.where
	}
	return s
}

func tickLiteral(tick int) string { return tickTime(tick).Format("'2006-01-02T15:04:05.000000Z'") }

// reduced gives a row for each bucket of so many ticks: its start, the labels, and each metric of the hosts reduced to one number.
func (s cpuSelection) reduced(width int, hosts []int, reduce func([]uint8) float64, labels ...string) (rows [][]string) {
	var values []uint8
	for start := s.from / width * width; start < s.to; start += width {
		row := append([]string{tickText(start)}, labels...)
		for metric := range s.metrics {
			values = values[:0]
			for tick := max(start, s.from); tick < min(start+width, s.to); tick++ {
				for _, host := range hosts {
					values = append(values, s.data.at(tick, host)[metric])
				}
			}
			row = append(row, strconv.FormatFloat(reduce(values), 'f', -1, 64))
		}
		rows = append(rows, row)
	}
	return rows
}

func highest(values []uint8) float64 { return float64(slices.Max(values)) }

func meanOf(values []uint8) (sum float64) {
	for _, v := range values {
		sum += float64(v)
	}
	return sum / float64(len(values))
}

func (s cpuSelection) maxByMinute() cpuQuery { return s.maxBy(ticksPerMinute, "1m") }

func (s cpuSelection) maxByHour() cpuQuery { return s.maxBy(ticksPerHour, "1h") }

func (s cpuSelection) maxBy(ticks int, width string) cpuQuery {
	body := listOf("max(%s)", s.metrics) + " FROM cpu WHERE " + s.where
	return cpuQuery{keys: 1, want: s.reduced(ticks, s.hosts, highest),
		ours:    "SELECT time_bucket('" + width + "', ts), " + body + " GROUP BY 1 ORDER BY 1",
		questDB: "SELECT ts, " + body + " SAMPLE BY " + width}
}

func (s cpuSelection) meanByHourAndHost() cpuQuery {
	body := "hostname, " + listOf("avg(%s)", s.metrics) + " FROM cpu WHERE " + s.where
	q := cpuQuery{keys: 2,
		ours:    "SELECT time_bucket('1h', ts), " + body + " GROUP BY 1, 2 ORDER BY 1, 2",
		questDB: "SELECT ts, " + body + " SAMPLE BY 1h ORDER BY ts, hostname"}
	for _, host := range s.hosts {
		q.want = append(q.want, s.reduced(ticksPerHour, []int{host}, meanOf, hostName(host))...)
	}
	return q
}

func (s cpuSelection) highCPU() cpuQuery {
	text := "SELECT * FROM cpu WHERE usage_user > 90.0 AND " + s.where
	q := cpuQuery{keys: 2, ours: text, questDB: text}
	for tick := s.from; tick < s.to; tick++ {
		for _, host := range s.hosts {
			if s.data.at(tick, host)[0] > 90 {
				q.want = append(q.want, s.data.row(tick, host))
			}
		}
	}
	return q
}

func (s cpuSelection) lastPoint() cpuQuery {
	q := cpuQuery{keys: 2,
		ours:    "SELECT c.*, t.* FROM tags t, LATERAL (SELECT * FROM cpu WHERE hostname = t.hostname ORDER BY ts DESC LIMIT 1) c",
		questDB: "SELECT * FROM (cpu LATEST ON ts PARTITION BY hostname) c JOIN tags t ON hostname"}
	for _, host := range s.hosts {
		q.want = append(q.want, append(s.data.row(s.data.ticks-1, host), hostTags(host)...))
	}
	return q
}

func (s cpuSelection) lastFiveMinutes() cpuQuery {
	body := "max(usage_user) FROM cpu WHERE ts < " + tickLiteral(s.to)
	minutes := s.reduced(ticksPerMinute, s.hosts, highest)
	return cpuQuery{keys: 1, want: minutes[len(minutes)-5:],
		ours:    "SELECT time_bucket('1m', ts), " + body + " GROUP BY 1 ORDER BY 1 DESC LIMIT 5",
		questDB: "SELECT ts, " + body + " SAMPLE BY 1m ORDER BY ts DESC LIMIT 5"}
}

// verify compares an answer whose first column is a time. The two servers write the zone and the fraction of a time differently.
func (q cpuQuery) verify(got [][]string) error {
	for _, row := range got {
		row[0] = strings.TrimSuffix(strings.TrimSuffix(row[0], "+00"), ".000000")
	}
	return same(got, q.want, q.keys)
}
