package metrics

import (
	"net/http"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"redoubt/internal/cluster/alarm"
)

var waitingFamily = family{
	name: "redoubt_waiting",
	kind: gauge,
	help: "1 while the node is waiting to start; /readyz gives the reason. Only redoubt_alarm accompanies it.",
	read: func(_ *sample, to *out) { to.add(0) },
}

// WaitingHandler serves metrics while a node is waiting to start.
func WaitingHandler(logger *zap.Logger) http.Handler {
	waiting := prometheus.NewGauge(prometheus.GaugeOpts{Name: waitingFamily.name, Help: waitingFamily.help})
	waiting.Set(1)
	opts := prometheus.GaugeOpts{Name: alarmFamily.name, Help: alarmFamily.help}
	alarms := prometheus.NewGaugeVec(opts, alarmFamily.labels)
	alarms.WithLabelValues(alarmLabels(alarm.OfWaiting(""))...).Set(1)
	return handlerOf(logger, waiting, alarms)
}
