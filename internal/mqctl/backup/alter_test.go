package backup_test

import (
	"errors"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/definitions"
	"github.com/warrenmq/warren/internal/mgmt/client"
	. "github.com/warrenmq/warren/internal/mqctl/backup"
	"github.com/warrenmq/warren/internal/test/bubble"
)

func (s *site) alter(queue, change string) {
	s.t.Helper()
	must(s.t, s.api.Do(s.t.Context(), client.Request{
		Method: http.MethodPatch, Path: client.Path("queues", "/", queue), In: strings.NewReader(change),
	}))
}

// aliases returns the aliases of all vhosts, as JSON.
func (s *site) aliases() string {
	s.t.Helper()
	var all strings.Builder
	must(s.t, s.api.Get(s.t.Context(), "/queue-aliases", &all))
	return all.String()
}

func TestChangedQueues(t *testing.T) { bubble.Run(t, testChangedQueues) }

func testChangedQueues(t *testing.T) {
	s, r := start(t, 1), newRepo(t)
	s.queues(`old "x-max-length": 10`)
	s.publish("", "old", numbered(0, 2, 0)...)
	earlier := s.backUp(r)
	s.alter("old", `{"name": "new", "type": "quorum", "arguments": {"x-max-length": 20}}`)
	s.publish("", "old", numbered(2, 3, 0)...)
	later := s.backUp(r)
	conflicts := func(s *site, m *Manifest) {
		t.Helper()
		_, err := r.Restore(t.Context(), s.api, m, RestoreOptions{})
		if conflict, ok := errors.AsType[*Conflict](err); !ok || len(conflict.Existing) != 1 {
			t.Errorf("a name is taken, and the error is %#v", err)
		}
	}

	conflicts(s, earlier)
	s.restore(r, later, as("new", "copy"))
	s.restore(r, later, RestoreOptions{VHost: "/", ToVHost: "test"})
	const want = `[{"vhost":"/","alias":"old","queue":"new"},{"vhost":"test","alias":"old","queue":"new"}]`
	if got := s.aliases(); got != want {
		t.Errorf("the aliases are %s", got)
	}
	s.expect("copy", span(0, 3))

	other := start(t, 1)
	other.queues("old")
	conflicts(other, later)
	must(t, other.api.Delete(t.Context(), "/queues/%2F/old"))
	other.restore(r, later, RestoreOptions{})
	_, err := other.channel().QueueDeclare("old", true, false, false, false, amqp.Table{"x-max-length": 10})
	must(t, err)
	other.publish("", "old", numbered(3, 4, 0)...)
	other.expect("new", span(0, 4))
}

// The stream of an unfinished conversion has the name of its queue, and is no part of a backup.
func TestBackupDuringConversion(t *testing.T) { bubble.Run(t, testBackupDuringConversion) }

func testBackupDuringConversion(t *testing.T) {
	s, r := start(t, 1), newRepo(t)
	s.queues("old")
	s.publish("", "old", numbered(0, 3, 0)...)
	_, _, err := s.channel().Get("old", false) // the conversion waits a second for the acknowledgement
	must(t, err)
	converted := make(chan struct{})
	go func() { // ends with the conversion
		defer close(converted)
		s.alter("old", `{"type": "stream"}`)
	}()
	for done := false; !done; {
		if m := s.backUp(r); len(m.Logs) != 1 || m.Summary().Messages != 3 {
			t.Errorf("the backup has %d logs: %+v", len(m.Logs), m.Summary())
		}
		select {
		case <-converted:
			done = true
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// TestChangeDuringBackup changes a queue before each request of a backup in turn.
func TestChangeDuringBackup(t *testing.T) {
	t.Parallel()
	for kind, change := range map[string]string{
		"rename": `{"name": "new"}`, "conversion": `{"type": "stream"}`, "both": `{"name": "new", "type": "stream"}`,
	} {
		bubble.Subtest(t, kind, func(t *testing.T) {
			s := start(t, 1)
			direct := &site{t: t, api: s.api}
			var countdown atomic.Int32
			s.intercept(func(string) {
				if countdown.Add(-1) == 0 {
					direct.alter("old", change)
				}
			})
			for request := int32(1); countdown.Load() <= 0; request++ {
				s.queues("old")
				s.publish("", "old", numbered(0, 3, 0)...)
				countdown.Store(request)
				m := s.backUp(newRepo(t))
				doc, err := definitions.Parse(m.Definitions)
				must(t, err)
				if len(doc.Queues) != 1 || m.Logs[0].Name != doc.Queues[0].Name || m.Summary().Messages != 3 {
					t.Fatalf("before request %d: %+v, with the queues %+v", request, m.Summary(), doc.Queues)
				}
				var now []struct{ Name string }
				must(t, direct.api.Get(t.Context(), "/queues", &now))
				must(t, direct.api.Delete(t.Context(), client.Path("queues", "/", now[0].Name)))
			}
		})
	}
}
