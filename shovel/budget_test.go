package shovel_test

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/linktest"
	"github.com/warrenmq/warren/internal/test/needs"
	"github.com/warrenmq/warren/internal/test/wait"
)

// TestBudget checks that a blocked shovel takes only a part of its prefetch count if the messages are large, and that
// it moves each message once when the destination has room again.
func TestBudget(t *testing.T) {
	t.Parallel()
	const messages, size = 40, 256 << 10
	s := linktest.Start(t, "here", "vm_memory_high_watermark.absolute", "1GB",
		"warren.budget.messages", "0.01", "warren.cache_bytes", "1MB")
	for _, kind := range []string{"classic", "stream"} {
		from, to := kind, kind+".to"
		ch := s.Channel()
		_, err := ch.QueueDeclare(from, true, false, false, false, amqp.Table{"x-queue-type": kind})
		s.Must(err)
		_, err = ch.QueueDeclare(to, true, false, false, false,
			amqp.Table{"x-max-length": int32(0), "x-overflow": "reject-publish"})
		s.Must(err)
		s.Must(ch.Confirm(false))
		var last *amqp.DeferredConfirmation
		for i := range messages {
			m := amqp.Publishing{DeliveryMode: amqp.Persistent, Body: bytes.Repeat([]byte{byte(i)}, size)}
			last, err = ch.PublishWithDeferredConfirm("", from, false, false, m)
			s.Must(err)
		}
		last.Wait()
		members := object{"src-uri": "amqp://", "src-queue": from, "dest-uri": "amqp://", "dest-queue": to}
		if kind == "stream" {
			members["src-consumer-args"] = object{"x-stream-offset": "first"}
		}
		shovel(s, kind, members)
		wait.Until(s.T, "the shovel is blocked", func() bool { return status(s, kind)["blocked_status"] == "blocked" })
		held := 0
		wait.Until(s.T, "the shovel holds messages", func() bool {
			var channels []struct {
				Unacked int `json:"messages_unacknowledged"`
			}
			s.Must(s.API.Get(t.Context(), "/channels", &channels))
			for _, c := range channels {
				held = max(held, c.Unacked)
			}
			return held > 0
		})
		if held > messages/4 {
			t.Errorf("%s: the shovel holds %v messages", kind, held)
		}
		_, err = ch.QueueDelete(to, false, false, false) // the shovel declares it again, without a limit
		s.Must(err)
		for body, times := range s.Arrived(to, messages) {
			if times != 1 {
				t.Errorf("%s: message %d has come %d times", kind, body[0], times)
			}
		}
		s.Must(s.API.Delete(t.Context(), "/parameters/shovel"+s.Path()+"/"+kind))
	}
}

// TestBudgetOfRemoteSource checks that shovels from another broker hold only a part of their prefetch count if the
// messages are large, and that they move each message once.
func TestBudgetOfRemoteSource(t *testing.T) {
	t.Parallel()
	t.Run("amqp091", func(t *testing.T) { budgetOfRemoteSource(t, object{"src-queue": "to"}) })
	t.Run("amqp10", func(t *testing.T) {
		needs.Protocols(t, needs.AMQP10)
		budgetOfRemoteSource(t, object{"src-protocol": "amqp10", "src-address": "/queues/to"})
	})
}

// budgetOfRemoteSource gives members to the shovel whose messages it counts.
func budgetOfRemoteSource(t *testing.T, members object) {
	t.Parallel()
	const messages, size = 20, 256 << 10
	s := linktest.Start(t, "here", "vm_memory_high_watermark.absolute", "1GB",
		"warren.budget.messages", "0.005", "warren.cache_bytes", "1MB")
	source := linktest.Start(t, "source")
	source.Queue("from")
	ch := source.Channel()
	source.Must(ch.Confirm(false))
	for i := range messages {
		m := amqp.Publishing{Body: bytes.Repeat([]byte{byte(i)}, size)}
		confirm, err := ch.PublishWithDeferredConfirm("", "from", false, false, m)
		source.Must(err)
		confirm.Wait()
	}
	shovel(s, "s", object{"src-uri": source.URI, "src-queue": "from", "dest-uri": source.URI, "dest-queue": "to",
		"src-delete-after": messages})
	wait.Until(s.T, "the shovel is done", func() bool { return source.Ready("to") == messages })

	// The web server refuses each message once, so it sees how many the shovel holds.
	var mu sync.Mutex // guards the variables below
	posts := make(map[byte]int)
	held, most, taken := 0, 0, 0
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		mu.Lock()
		defer mu.Unlock()
		posts[body[0]]++
		if posts[body[0]] == 1 {
			held++
			most = max(most, held)
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		held--
		taken++
	}))
	defer web.Close()
	members["src-uri"], members["dest-uri"], members["src-prefetch-count"] = source.URI, web.URL, 100
	shovel(s, "web", members)
	wait.Until(s.T, "the messages are posted", func() bool {
		mu.Lock()
		defer mu.Unlock()
		return taken >= messages
	})
	mu.Lock()
	defer mu.Unlock()
	if most > messages/4 || len(posts) != messages {
		t.Errorf("the shovel has held %d messages, and posted %d", most, len(posts))
	}
}
