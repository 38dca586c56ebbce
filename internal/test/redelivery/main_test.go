package redelivery

import (
	"flag"
	"strconv"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/conformance"
	"github.com/warrenmq/warren/internal/test/linktest"
	"github.com/warrenmq/warren/internal/test/long"
)

var version = flag.String("source", conformance.Version4, "version of the RabbitMQ that is the source")

func TestMain(m *testing.M) {
	long.ExitIfShort()
	linktest.Main(m)
}

type object = map[string]any

// ends are the brokers of one case, in a vhost of its own. The links run at here.
type ends struct {
	*testing.T
	source, here *linktest.Site
}

var cases = []struct {
	name       string
	run        func(ends)
	warrenOnly bool
}{
	{"shovel to a full queue", shovelToFullQueue, false},
	{"shovel to a missing exchange", shovelToMissingExchange, false},
	{"shovel over a broken connection", shovelOverBrokenConnection, false},
	{"shovel to a failing web server", shovelToFailingServer, false},
	{"shovel that loses its source", shovelLosesSource, true},
	{"shovel to a web server that loses its source", webShovelLosesSource, true},
	{"shovel that is restarted", shovelIsRestarted, true},
	{"slow shovel that loses its source", slowShovelLosesSource, false},
	{"shovel from elsewhere that is changed", remoteShovelIsChanged, true},
	{"shovel of few messages", shovelOfFew, true},
	{"shovel of an unreadable message", shovelOfUnreadable, true},
	{"federated exchange", federatedExchange, false},
	{"federated queue", federatedQueue, false},
	{"migration to a full queue", migrationToFullQueue, false},
	{"migration that follows", migrationFollows, false},
	{"migration back", migrationBack, false},
	{"migration of an unreadable message", migrationOfUnreadable, false},
	{"migration of both protocols", migrationOfBothProtocols, false},
	{"migration of too large a message", migrationOfTooLarge, true},
	{"migration of returned messages", migrationOfReturned, true},
	{"migration to a queue that drops", migrationToDroppingQueue, true},
	{"migration of an unreachable vhost", migrationOfUnreachable, true},
	{"migration of delayed messages", migrationOfDelayed, true},
	{"migration of waiting dead letters", migrationOfDeadLetters, true},
}

func TestWarren(t *testing.T) { runCases(t, linktest.Start(t, "source"), true) }

func TestRabbitMQ(t *testing.T) { runCases(t, linktest.RabbitMQVersion(t, *version), false) }

// messageMax is the size in bytes of the largest message that here takes.
const messageMax = 10000

func runCases(t *testing.T, source *linktest.Site, warren bool) {
	here := linktest.Start(t, "here", "max_message_size", strconv.Itoa(messageMax))
	for i, tt := range cases {
		if tt.warrenOnly && !warren {
			continue
		}
		t.Run(tt.name, func(t *testing.T) {
			vhost := "v" + strconv.Itoa(i)
			tt.run(ends{t, source.In(t, vhost), here.In(t, vhost)})
		})
	}
}

// quorum are the arguments of a queue whose deliveries say how often they were returned.
func quorum() amqp.Table { return amqp.Table{"x-queue-type": "quorum", "x-delivery-limit": 20} }

// limited are the arguments of a queue that refuses more than n messages.
func limited(n int) amqp.Table { return amqp.Table{"x-max-length": n, "x-overflow": "reject-publish"} }

func declare(s *linktest.Site, name string, args amqp.Table) {
	s.T.Helper()
	_, err := s.Channel().QueueDeclare(name, true, false, false, false, args)
	s.Must(err)
}

// fill declares a quorum queue with n messages.
func fill(s *linktest.Site, name string, n int) {
	s.T.Helper()
	declare(s, name, quorum())
	s.Put("", name, 0, n)
}

// put publishes one message to a queue, and waits for its confirm.
func put(s *linktest.Site, queue, body string) {
	s.T.Helper()
	ch := s.Channel()
	s.Must(ch.Confirm(false))
	c, err := ch.PublishWithDeferredConfirm("", queue, false, false, amqp.Publishing{Body: []byte(body)})
	s.Must(err)
	c.Wait()
}

// expect consumes the messages with the numbers from first to before end from a queue. They must come in order and once
// each, and none may have been returned more often than allowed.
func expect(s *linktest.Site, queue string, first, end int, returns int64) {
	s.T.Helper()
	ch := s.Channel()
	defer ch.Close()
	s.Must(ch.Qos(1, 0, false))
	in, err := ch.Consume(queue, "", false, false, false, false, nil)
	s.Must(err)
	late := time.After(time.Minute)
	for i := first; i < end; i++ {
		select {
		case d := <-in:
			if count, _ := d.Headers["x-delivery-count"].(int64); string(d.Body) != strconv.Itoa(i) || count > returns {
				s.T.Fatalf("got %.20s after %d returns, want %d after at most %d", d.Body, count, i, returns)
			}
			s.Must(d.Ack(false))
		case <-late:
			s.T.Fatalf("message %d has not come", i)
		}
	}
}
