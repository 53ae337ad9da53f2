package pubsub

import "testing"

func TestAcknowledgementsWaitForEarlierHolds(t *testing.T) {
	answers := 0
	r := NewRemote(New(), func([]byte) { answers++ })
	first, second := r.Hold(), r.Hold()
	r.Heard(2, []byte(`{"Run":1,"Number":1,"Reports":true}`))
	later := r.Hold()
	defer later()
	second()
	if answers != 0 {
		t.Error("a subscription was acknowledged while a script that has not counted it is under way")
	}
	first()
	if answers != 1 {
		t.Errorf("%d acknowledgements after the earlier holds", answers)
	}
}
