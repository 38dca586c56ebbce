package mgmt_test

import (
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/wait"
)

// A limitEntry is an entry of the limits of vhosts or users.
type limitEntry struct {
	User string
	Used map[string]int
}

func TestCopiesObeyMaxBytes(t *testing.T) { bubble.Run(t, testCopiesObeyMaxBytes) }

func testCopiesObeyMaxBytes(t *testing.T) {
	s := newStreamRig(t, "a", "b")
	s.must(204, "PUT", "/api/vhost-limits/%2F/max-bytes", `{"value": 10}`)
	awaitStored := func(bytes int) {
		wait.Until(t, "the bytes count", func() bool {
			limits := parse[[]limitEntry](t, s.do("GET", "/api/vhost-limits?used=true", "").body)
			return limits[0].Used["max-bytes"] == bytes
		})
	}
	refused := func(path, to string) {
		t.Helper()
		a := s.do("POST", "/api/queues/%2F/"+path, `{"to": `+to+`}`)
		if a.status != 400 || !strings.Contains(a.body, "over its limit max-bytes") {
			t.Errorf("%s to %s: %d %s", path, to, a.status, a.body)
		}
	}
	s.publish("", "a", "12345", nil)
	s.want("a copy that fits", s.transfer("a/copy", `"to": {"queue": "b"}`).Done, 1)
	awaitStored(10)
	refused("a/copy", `{"queue": "b"}`)
	for _, name := range []string{"a", "b"} {
		if err := s.ch.QueueBind(name, "", "amq.fanout", false, nil); err != nil {
			t.Fatal(err)
		}
	}
	refused("a/move", `{"exchange": "amq.fanout"}`)
	s.want("a move in the full vhost", s.transfer("a/move", `"to": {"queue": "b"}`).Done, 1)
}

func TestUseOfOtherUsersNeedsMonitoring(t *testing.T) {
	bubble.Run(t, testUseOfOtherUsersNeedsMonitoring)
}

func testUseOfOtherUsersNeedsMonitoring(t *testing.T) {
	h := start(t, nil)
	for user, tag := range map[string]string{"ann": "policymaker", "bob": "monitoring"} {
		h.must(201, "PUT", "/api/users/"+user, `{"password": "`+user+`", "tags": "`+tag+`"}`)
		h.must(204, "PUT", "/api/user-limits/"+user+"/max-connections", `{"value": 5}`)
	}
	for user, want := range map[string]string{"ann": "ann", "bob": "ann bob", "guest": "ann bob"} {
		var shown []string
		for _, e := range parse[[]limitEntry](t, h.as(user, "GET", "/api/user-limits?used=true", "").body) {
			if e.Used != nil {
				shown = append(shown, e.User)
			}
		}
		if got := strings.Join(shown, " "); got != want {
			t.Errorf("%s sees the use of %q, want %q", user, got, want)
		}
	}
}
