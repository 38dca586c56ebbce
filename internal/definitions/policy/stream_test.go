package policy

import (
	"testing"

	"github.com/warrenmq/warren/internal/definitions/term"
)

func setOf(t *testing.T, all ...Policy) *Set {
	t.Helper()
	s := new(Set)
	for _, p := range all {
		var err error
		s, err = s.With(p)
		if err != nil {
			t.Fatal(err)
		}
	}
	return s
}

// TestKeysOfStreams checks with which keys a policy applies to a stream. For RabbitMQ's keys that is as in 3.13.7.
func TestKeysOfStreams(t *testing.T) {
	applies := func(key, to string) bool {
		s := setOf(t, Policy{ApplyTo: to, Definition: map[string]any{"max-age": "1D", key: true}})
		found := s.Match("s", Stream, nil).Effective != nil
		if v := s.Evaluate("s", Stream)[0]; v.Applies != found {
			t.Errorf("%s for %s: found is %t, but %s", key, to, found, v.Reason)
		}
		return found
	}
	for _, tt := range []struct {
		keys               []string
		forAll, forStreams bool
	}{
		{[]string{"max-length-bytes", "stream-max-segment-size-bytes", "stream-filter-size-bytes",
			"initial-cluster-size", "queue-leader-locator", "consumer-timeout", "alternate-exchange", "queue-version",
			"federation-upstream", "federation-upstream-set", "flush", "min-in-sync", "ha-disk-sync"}, true, true},
		{[]string{"message-ttl", "expires", "max-length", "overflow", "delivery-limit", "dead-letter-exchange",
			"dead-letter-routing-key", "dead-letter-strategy", "max-in-memory-length", "max-in-memory-bytes",
			"queue-mode", "queue-master-locator", "target-group-size", "delayed-retry-min", "expire-anywhere"},
			false, false},
		{[]string{"ha-mode", "ha-params", "ha-sync-mode", "ha-promote-on-failure"}, false, true},
	} {
		for _, key := range tt.keys {
			if all, own := applies(key, "all"), applies(key, "streams"); all != tt.forAll || own != tt.forStreams {
				t.Errorf("%s: applies %t for all and %t for streams, want %t and %t",
					key, all, own, tt.forAll, tt.forStreams)
			}
		}
	}
}

// TestPlaced checks that a policy with ha-mode gives a stream its placement, and nothing else.
func TestPlaced(t *testing.T) {
	type keys = map[string]any
	ha := Policy{Name: "ha", ApplyTo: "all", Priority: 1,
		Definition: keys{"ha-mode": "all", "min-in-sync": int64(2), "max-length-bytes": int64(1), "flush": "none"}}
	age := Policy{Name: "age", ApplyTo: "queues", Priority: 2, Definition: keys{"max-age": "1D"}}
	own := Policy{Name: "own", ApplyTo: "streams",
		Definition: keys{"ha-mode": "exactly", "ha-params": int64(1), "max-age": "2D"}}
	classic := Policy{Name: "classic", ApplyTo: "classic_queues", Definition: keys{"ha-mode": "all"}}
	other := Policy{Name: "other", Pattern: "^t", ApplyTo: "all", Definition: keys{"ha-mode": "all"}}
	for _, tt := range []struct {
		name string
		set  []Policy
		kind Kind
		want string
	}{
		{"alone", []Policy{ha}, Stream, `{"ha-mode":"all","min-in-sync":2}`},
		{"beside a higher one", []Policy{ha, age}, Stream, `{"ha-mode":"all","max-age":"1D","min-in-sync":2}`},
		{"for streams", []Policy{own}, Stream, `{"ha-mode":"exactly","ha-params":1,"max-age":"2D"}`},
		{"the higher mode", []Policy{ha, own}, Stream, `{"ha-mode":"all","max-age":"2D","min-in-sync":2}`},
		{"those that do not match", []Policy{classic, other, age}, Stream, `{"max-age":"1D"}`},
		{"other queues have one policy", []Policy{ha, age}, Classic, `{"max-age":"1D"}`},
	} {
		s := setOf(t, tt.set...)
		m := s.Match("s", tt.kind, nil)
		if got := term.JSON(Placed(m.Effective, m.Placement).Definition); got != tt.want {
			t.Errorf("%s: %s, want %s", tt.name, got, tt.want)
		}
	}
}
