package crash

import (
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/long"
)

// TestDelayed kills the broker while delayed messages wait and while they are delivered: each confirmed message is
// delivered once, and none early.
func TestDelayed(t *testing.T) {
	long.OnlyIn(t, "crash")
	const longest = 1500 // milliseconds
	p := newProcess(t, t.TempDir(), "warren.cache_bytes = 256KiB\n")
	p.start()
	c := p.dial()
	ch := p.channel(c)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	args := client.Table{"x-delayed-type": "fanout"}
	must(ch.ExchangeDeclare("later", "x-delayed-message", true, false, false, false, args))
	_, err := ch.QueueDeclare("due", true, false, false, false, nil)
	must(err)
	must(ch.QueueBind("due", "", "later", false, nil))
	c.Close()

	type delayed struct {
		due       time.Time // earliest time of delivery, by the client's clock
		confirmed bool
		seen      int
	}
	var all []*delayed // by number
	for range max(3, rounds(t)/4) {
		c := p.dial()
		ch := p.channel(c)
		must(ch.Confirm(false))
		var publisher sync.WaitGroup
		publisher.Add(1)
		go func() { // ends with the connection
			defer publisher.Done()
			var waiting []*client.DeferredConfirmation
			first := len(all)
			for {
				m := &delayed{}
				delay := rand.IntN(longest)
				m.due = time.Now().Add(time.Duration(delay) * time.Millisecond)
				confirm, err := ch.PublishWithDeferredConfirm("later", "", false, false, client.Publishing{
					DeliveryMode: client.Persistent, Headers: client.Table{"x-delay": int32(delay)},
					Body: body(uint64(len(all)), rand.IntN(2000)),
				})
				all = append(all, m)
				waiting = append(waiting, confirm)
				if err != nil {
					break
				}
				if n := len(waiting) - 200; n >= 0 && !confirm.Wait() { // one confirm at a time would be slow
					break
				}
			}
			for i, confirm := range waiting {
				all[first+i].confirmed = confirm != nil && confirm.Acked()
			}
		}()
		<-time.After(time.Duration(200+rand.IntN(longest)) * time.Millisecond)
		p.kill()
		publisher.Wait()
		c.Close()
		p.start()
	}

	c = p.dial()
	defer c.Close()
	ch = p.channel(c)
	list, err := ch.Consume("due", "", true, false, false, false, nil)
	must(err)
	wrong := 0
	complain := func(format string, args ...any) {
		wrong++
		if wrong < 10 {
			t.Errorf(format, args...)
		}
	}
	missing := 0
	for _, m := range all {
		if m.confirmed {
			missing++
		}
	}
	t.Logf("%d messages, %d confirmed", len(all), missing)
	quiet := time.NewTimer(0)
	for late := time.After(5 * time.Minute); ; {
		quiet.Reset(time.Second)
		select {
		case d := <-list:
			n, ok := number(d.Body)
			if !ok || n >= uint64(len(all)) {
				t.Fatalf("a message that was never published: %.40q", d.Body)
			}
			m := all[n]
			m.seen++
			if time.Now().Before(m.due) {
				complain("message %d came %v early", n, time.Until(m.due))
			}
			if m.seen > 1 {
				complain("message %d came %d times", n, m.seen)
			} else if m.confirmed {
				missing--
			}
			continue
		case <-quiet.C:
			if missing > 0 {
				continue
			}
		case <-late:
		}
		break
	}
	for n, m := range all {
		if m.confirmed && m.seen == 0 {
			complain("message %d was confirmed and did not come", n)
		}
	}
	if wrong > 0 {
		t.Errorf("%d messages are wrong", wrong)
	}
	p.stop()
}
