package metrics

import (
	"fmt"

	"redoubt/internal/cluster/alarm"
)

var alarmFamily = labelled(gauge, "redoubt_alarm", "name level node_id peer shard",
	"1 for each present alarm, with the node, the link to a peer or the shard at fault; 0 in a label means none.",
	func(s *sample, to *out) {
		if alarms := s.server.Internal.Alarms; alarms != nil {
			for _, a := range *alarms {
				to.add(1, alarmLabels(a)...)
			}
		}
	})

func alarmLabels(a alarm.Alarm) []string {
	return []string{string(a.Name), string(a.Level), fmt.Sprint(a.Node), fmt.Sprint(a.Peer), fmt.Sprint(a.Shard)}
}
