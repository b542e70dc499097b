package bench

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"time"
)

// The shape of TSBS's cpu-only data: each host has ten tags, and reports ten metrics at each tick.
var (
	cpuMetrics = strings.Fields("usage_user usage_system usage_idle usage_nice usage_iowait usage_irq usage_softirq usage_steal usage_guest usage_guest_nice")
	cpuTags    = strings.Fields("hostname region datacenter rack os arch team service service_version service_environment")
	cpuStart   = time.Date(2016, 1, 1, 0, 0, 0, 0, time.UTC)
)

const (
	ticksPerMinute = 6
	ticksPerHour   = 60 * ticksPerMinute
)

// cpuData is the generated readings, by tick and then by host.
type cpuData struct {
	hosts, ticks int
	readings     [][10]uint8
}

// generateCPU makes each metric a random walk between 0 and 100 with normal steps, cut to whole numbers.
func generateCPU(hosts, hours int) *cpuData {
	d := &cpuData{hosts: hosts, ticks: hours * ticksPerHour}
	d.readings = make([][10]uint8, hosts*d.ticks)
	rng := rand.New(rand.NewPCG(123, 0))
	for host := range hosts {
		for metric := range cpuMetrics {
			level := 100 * rng.Float64()
			for tick := range d.ticks {
				level = min(max(level+rng.NormFloat64(), 0), 100)
				d.at(tick, host)[metric] = uint8(level)
			}
		}
	}
	return d
}

func (d *cpuData) at(tick, host int) *[10]uint8 { return &d.readings[tick*d.hosts+host] }

func tickTime(tick int) time.Time {
	return cpuStart.Add(time.Duration(tick) * time.Minute / ticksPerMinute)
}

func tickText(tick int) string { return tickTime(tick).Format(time.DateTime) }

func hostName(host int) string { return "host_" + strconv.Itoa(host) }

// row is the text of a reading's columns: time, host, metrics.
func (d *cpuData) row(tick, host int) []string {
	out := []string{tickText(tick), hostName(host)}
	for _, v := range d.at(tick, host) {
		out = append(out, strconv.Itoa(int(v)))
	}
	return out
}

func hostTags(host int) []string {
	out := []string{hostName(host)}
	for i, tag := range cpuTags[1:] {
		out = append(out, fmt.Sprintf("%s_%d", tag, host%(i+2)))
	}
	return out
}

func (d *cpuData) insertTags() string {
	rows := make([]string, d.hosts)
	for host := range rows {
		rows[host] = "(" + listOf("'%s'", hostTags(host)) + ")"
	}
	return "INSERT INTO tags VALUES " + strings.Join(rows, ", ")
}

// listOf formats each item, and puts commas between them.
func listOf(format string, items []string) string {
	out := make([]string, len(items))
	for i, item := range items {
		out[i] = fmt.Sprintf(format, item)
	}
	return strings.Join(out, ", ")
}

// cpuBatchRows is TSBS's default size of a batch.
const cpuBatchRows = 10_000

// batches encodes all readings in the order of time.
func (d *cpuData) batches(appendRow func(b []byte, tick int, columns []string) []byte) [][]byte {
	out := make([][]byte, (len(d.readings)+cpuBatchRows-1)/cpuBatchRows)
	for i := range d.readings {
		out[i/cpuBatchRows] = appendRow(out[i/cpuBatchRows], i/d.hosts, d.row(i/d.hosts, i%d.hosts))
	}
	return out
}

func appendCopyRow(b []byte, _ int, columns []string) []byte {
	return append(append(b, strings.Join(columns, "\t")...), '\n')
}

// appendLineProtocol writes a reading in InfluxDB's line protocol.
func appendLineProtocol(b []byte, tick int, columns []string) []byte {
	b = append(b, "cpu,hostname="+columns[1]+" "...)
	for i, metric := range cpuMetrics {
		b = append(b, metric+"="+columns[2+i]+","...)
	}
	return fmt.Appendf(b[:len(b)-1], " %d\n", tickTime(tick).UnixNano())
}
