package federation_test

import (
	"fmt"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/linktest"
	"github.com/warrenmq/warren/internal/test/wait"
)

// putNumbers publishes messages with the numbers below 6 in the header n.
func putNumbers(s *linktest.Site, exchange, key string) {
	s.T.Helper()
	for n := range 6 {
		s.PutWith(exchange, key, amqp.Table{"n": n})
	}
}

// numbers consumes as many messages as want has numbers, and compares their headers n with it.
func numbers(s *linktest.Site, queue string, want ...int) {
	s.T.Helper()
	ch := s.Channel()
	defer ch.Close()
	in, err := ch.Consume(queue, "", true, false, false, false, nil)
	s.Must(err)
	wait.Until(s.T, "the messages come", func() bool {
		select {
		case d := <-in:
			if fmt.Sprint(d.Headers["n"]) != fmt.Sprint(want[0]) {
				s.T.Fatalf("%s: there came %v, want %v", queue, d.Headers["n"], want)
			}
			want = want[1:]
		default:
		}
		return len(want) == 0
	})
}

// TestSelectedExchange checks that the other messages do not even enter the link's queue, and that a new selector
// applies to the messages that wait there.
func TestSelectedExchange(t *testing.T) {
	t.Parallel()
	up, down := linktest.Start(t, "up"), linktest.Start(t, "down")
	proxy := linktest.NewProxy(t, up.Addr)
	uri := "amqp://guest:guest@" + proxy.Addr
	queue(down, "here", "k")
	upstream(down, "u", object{"uri": uri, "selector": "n % 2 = 1"})
	federate(down, "^x$", all)
	bound(up, "k")
	putNumbers(up, "x", "k")
	numbers(down, "here", 1, 3, 5)
	wait.Until(up.T, "all are settled", func() bool { return fmt.Sprint(links(down)[0]["forwarded"]) == "3" })

	proxy.Cut()
	const waiting = "federation: x -> down"
	wait.Until(up.T, "the link is gone", func() bool {
		q, err := up.Channel().QueueDeclarePassive(waiting, false, false, false, false, nil)
		return err == nil && q.Consumers == 0
	})
	up.Must(up.API.Delete(t.Context(), linktest.Path("queues", "/", waiting, "contents"))) // an ack may have been cut
	putNumbers(up, "x", "k")
	if n := up.Ready(waiting); n != 3 {
		t.Errorf("%d messages wait for the link, want 3", n)
	}
	upstream(down, "u", object{"uri": uri, "selector": "n > 1"})
	wait.Until(down.T, "the link has the new selector", func() bool {
		all := links(down)
		return len(all) == 1 && all[0]["selector"] == "n > 1"
	})
	proxy.Restore()
	numbers(down, "here", 3, 5)
}

// TestSelectedQueue checks that the other messages stay at the upstream. A set overrides the upstream's selector.
func TestSelectedQueue(t *testing.T) {
	t.Parallel()
	up, down := linktest.Start(t, "up"), linktest.Start(t, "down")
	up.Queue("q")
	down.Queue("q")
	putNumbers(up, "", "q")
	upstream(down, "u", object{"uri": up.URI, "selector": "n < 3"})
	down.Parameter("federation-upstream-set", "s", []object{{"upstream": "u", "selector": "n % 2 = 1"}})
	federate(down, "^q$", object{"federation-upstream-set": "s"})
	numbers(down, "q", 1, 3, 5)
	numbers(up, "q", 0, 2, 4)
}

// selectFromRabbitMQ checks selectors with an upstream that ignores them.
func selectFromRabbitMQ(warren, rabbit *linktest.Site) {
	warren.T.Helper()
	separate(warren)
	wait.Until(rabbit.T, "earlier links are gone, with their queue", func() bool {
		return len(linkBindings(rabbit)) == 0
	})
	queue(warren, "odd", "odd")
	uri := rabbit.URI + rabbit.Path()
	upstream(warren, "picky", object{"uri": uri, "selector": "n % 2 = 1", "prefetch-count": 1})
	rabbit.Queue("whole")
	warren.Queue("whole")
	federate(warren, "^(x|whole)$", object{"federation-upstream": "picky"})
	routes(rabbit, warren, "odd")
	putNumbers(rabbit, "x", "odd")
	numbers(warren, "odd", 1, 3, 5)

	const why = "this broker knows no selectors"
	wait.Until(warren.T, "the status says why the queue's link does not run", func() bool {
		return strings.Contains(fmt.Sprint(links(warren)), "upstream: "+why)
	})
	faults := warren.Check("federation-upstream", object{"uri": uri, "selector": "n = 1", "queue": "whole"})
	if !strings.Contains(faults, why) {
		warren.T.Errorf("the check finds %q", faults)
	}
}
