package workload

import "testing"

func TestIdentify(t *testing.T) {
	r := &route{queue: "q", transactional: true}
	if id, err := r.identify(ID{"q", 1}.body()); err != nil || id != (ID{"q", 1}) {
		t.Errorf("the message is %v, %v", id, err)
	}
	for name, body := range map[string][]byte{
		"misrouted": ID{"other", 1}.body(), "rolled back": ID{"q", 10}.body(), "damaged": ID{"q", 1}.body()[:50],
	} {
		if _, err := r.identify(body); err == nil {
			t.Errorf("a message that is %s passes", name)
		}
	}
}
