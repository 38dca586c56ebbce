package migrate

import (
	"testing"

	"github.com/warrenmq/warren/internal/definitions/mqttsession"
)

// The keys are those that RabbitMQ 3.13.7 has shown for these subscriptions.
func TestOptionsByHash(t *testing.T) {
	type options = mqttsession.Subscription
	for _, c := range []struct {
		key, propertiesKey string
		want               options
		found              bool
	}{
		{"a.*", "a.%2A~LX6MoQ", options{QoS: 1, NoLocal: true, RetainAsPublished: true, ID: 7}, true},
		{"a.*", "a.%2A~SEQlrQ", options{}, true},
		{"c.d.e", "c.d.e~UPu8WA", options{QoS: 1, NoLocal: true}, true},
		{"r", "r~d2KT5Q", options{QoS: 1, RetainAsPublished: true}, true},
		{"i", "i~svUxcg", options{QoS: 1, ID: 100}, true},
		{"$share.g.x.*", "%24share.g.x.%2A~MkqxiA", options{QoS: 1}, true},
		{"another", "another~LX6MoQ", options{}, false},
		{"z", "z", options{}, false},
	} {
		if got, found := optionsByHash(c.key, c.want.QoS, c.propertiesKey); got != c.want || found != c.found {
			t.Errorf("%s: %+v %v, want %+v %v", c.propertiesKey, got, found, c.want, c.found)
		}
	}
}
