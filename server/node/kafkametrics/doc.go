// Package kafkametrics exports the counters of a Kafka listener to Prometheus, under the names that dashboards for Apache Kafka use.
//
// The package deliberately counts nothing itself: it reads kafka.Server.Metrics for each scrape.
package kafkametrics
