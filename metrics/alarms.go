package metrics

import (
	"fmt"

	"redoubt/internal/cluster/alarm"
)

var alarmFamily = labelled(gauge, "redoubt_alarm", "name level node_id peer shard",
	"1 for each active alarm. The labels locate the fault; 0 means not applicable.",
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
