package node

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/miracledb/miracledb/views/catalog"
)

// changeMetrics is the prometheus.Collector of subscriptions and publications. Only the leader runs and reports them.
type changeMetrics struct{ n *Node }

func subscriptionMetric(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc(name, help, append([]string{"database", "subscription"}, labels...), nil)
}

func publicationMetric(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc(name, help, append([]string{"database", "publication"}, labels...), nil)
}

var (
	subscriptionState     = subscriptionMetric("miracledb_subscription_state", "1 for the state that a subscription is in.", "state")
	subscriptionLag       = subscriptionMetric("miracledb_subscription_lag_seconds", "How far a subscription is behind its source.")
	subscriptionLagBytes  = subscriptionMetric("miracledb_subscription_lag_bytes", "WAL of the source that a subscription has yet to apply.")
	subscriptionRetained  = subscriptionMetric("miracledb_subscription_retained_bytes", "WAL that a subscription's slot keeps on the source.")
	subscriptionDiffering = subscriptionMetric("miracledb_subscription_differing_tables", "Replicated tables that may differ from their source.")
	publicationState      = publicationMetric("miracledb_publication_state", "1 for the state that a publication is in.", "state")
	publicationLag        = publicationMetric("miracledb_publication_lag_seconds", "Age of the oldest commit that a publication has yet to write.")
	publicationPending    = publicationMetric("miracledb_publication_pending_records", "Records that wait in a webhook's queue.")
	publicationDelivered  = publicationMetric("miracledb_publication_delivered_total", "Changes that a webhook has accepted.")
	publicationDead       = publicationMetric("miracledb_publication_dead_letters", "Dead letters that were neither replayed nor discarded.")
)

func (changeMetrics) Describe(to chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{subscriptionState, subscriptionLag, subscriptionLagBytes, subscriptionRetained, subscriptionDiffering,
		publicationState, publicationLag, publicationPending, publicationDelivered, publicationDead} {
		to <- d
	}
}

func (c changeMetrics) Collect(to chan<- prometheus.Metric) {
	t, snap := c.n.term(), c.n.Catalog.Current()
	if t == nil || !t.Leads {
		return
	}
	var labels []string
	gauge := func(d *prometheus.Desc, value float64, more ...string) {
		to <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value, append(labels[:2:2], more...)...)
	}
	for _, sub := range snap.Subscriptions() {
		database, _ := snap.DatabaseByID(max(sub.Database, catalog.DatabaseID))
		st, differing := t.subscriber.Status(sub.ID), 0.0
		for _, table := range st.Tables {
			if table.Alarm != "" {
				differing++
			}
		}
		labels = []string{database.Name, sub.Name}
		gauge(subscriptionState, 1, st.State)
		gauge(subscriptionLag, st.Lag.Seconds())
		gauge(subscriptionLagBytes, float64(st.LagBytes))
		gauge(subscriptionRetained, float64(st.RetainedBytes))
		gauge(subscriptionDiffering, differing)
	}
	for _, pub := range snap.Publications() {
		database, _ := snap.DatabaseByID(max(pub.Database, catalog.DatabaseID))
		st := c.n.Publisher.Status(pub)
		labels = []string{database.Name, pub.Name}
		gauge(publicationState, 1, st.State)
		gauge(publicationLag, st.Lag.Seconds())
		if pub.Endpoint != "" {
			gauge(publicationPending, float64(st.Pending))
			gauge(publicationDead, float64(st.Unsettled))
			to <- prometheus.MustNewConstMetric(publicationDelivered, prometheus.CounterValue, float64(st.Delivered), labels...)
		}
	}
}
