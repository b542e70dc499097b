package http

import (
	"net/http"
	"slices"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	dto "github.com/prometheus/client_model/go"

	"github.com/miracledb/miracledb/connectors/fault"
)

// serveMetrics serves /metrics. A role that does not monitor the server gets the totals and the series of the topics that it may describe.
func (o *Options) serveMetrics(w http.ResponseWriter, r *http.Request) {
	v, err := o.viewer(r.Context())
	if err != nil {
		fault.Write(w, err)
		return
	}
	gather := o.Metrics
	if !v.Monitors() {
		gather = prometheus.GathererFunc(func() ([]*dto.MetricFamily, error) {
			all, err := o.Metrics.Gather()
			return slices.DeleteFunc(all, func(f *dto.MetricFamily) bool {
				f.Metric = slices.DeleteFunc(f.Metric, func(m *dto.Metric) bool { return !v.seesSeries(m) })
				return len(f.Metric) == 0
			}), err
		})
	}
	promhttp.HandlerFor(gather, promhttp.HandlerOpts{}).ServeHTTP(w, r)
}

func (v Viewer) seesSeries(m *dto.Metric) bool {
	named := false
	for _, label := range m.GetLabel() {
		switch label.GetName() {
		case "topic":
			return label.GetValue() == "" || v.SeesTopic(label.GetValue())
		case "relation", "view", "consumergroup", "repo", "publication", "subscription":
			named = true
		}
	}
	return !named
}
