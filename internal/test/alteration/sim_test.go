package alteration

import (
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/wait"
	"github.com/warrenmq/warren/warrentest"
)

var (
	seeds = flag.Int("seeds", 4, "number of seeds")
	only  = flag.Int("seed", -1, "run only this seed")
)

// TestSim alters, converts and renames a queue under publishers and a consumer. The seed chooses the cluster, the
// queue, the changes, and when which node is killed. The nodes and the clients are real, so a seed repeats its steps
// but not their timing. The properties are:
//
//	lost:     each confirmed message has reached the consumer, or is in the queue or the stream at the end
//	order:    first deliveries of one publisher and priority are in order, and so is the stream
//	double:   a second delivery from a queue is marked as redelivered; a stream has no such mark
//	atomic:   after a failure the queue is the old queue or the new queue
//	unseen:   without failures no client sees an error, and no message comes twice
func TestSim(t *testing.T) {
	for seed := range max(*seeds, *only+1) {
		if *only < 0 || seed == *only {
			t.Run(strconv.Itoa(seed), func(t *testing.T) {
				t.Parallel()
				newSim(t, uint64(seed)).run()
			})
		}
	}
}

type sim struct {
	*testing.T
	*clients
	r      *rand.Rand
	broker *warrentest.Broker
	nodes  int
	kills  bool

	now          state
	unreplicated bool // a node was killed while the queue had one copy, whose marks of deliveries are not synced
}

// A state is the definition of the queue.
type state struct {
	Name, Type string
	Arguments  struct {
		Priorities int `json:"x-max-priority"`
		MaxBytes   int `json:"x-max-length-bytes"`
	}
	Policy string
}

func newSim(t *testing.T, seed uint64) *sim {
	s := &sim{T: t, r: rand.New(rand.NewPCG(seed, 43)), nodes: 3, kills: seed%4 != 0}
	if seed%4 == 3 {
		s.nodes = 1
	}
	s.broker = warrentest.Start(t, warrentest.Nodes(s.nodes), quiet)
	arguments := amqp.Table{"x-queue-type": []string{"classic", "quorum"}[s.r.IntN(2)]}
	s.clients = newClients(arguments)
	s.api("PUT", "policies/%2F/mirrored", object{
		"pattern": "^mirrored", "apply-to": "classic_queues", "definition": object{"ha-mode": "all"},
	})
	s.api("PUT", queuePath(firstName), object{"durable": true, "arguments": arguments})
	s.api("POST", "bindings/%2F/e/amq.fanout/q/"+firstName, object{})
	s.now = s.read(firstName)
	return s
}

func (s *sim) anyNode() *warrentest.Node { return s.broker.Node(s.r.IntN(s.nodes)) }

func (s *sim) api(method, path string, body any) string {
	s.Helper()
	status, answer := call(s.anyNode().ManagementURL(), method, path, body)
	if status/100 != 2 {
		s.Fatalf("%s %s: %d %s", method, path, status, answer)
	}
	return answer
}

func (s *sim) read(name string) (now state) {
	must(s.T, json.Unmarshal([]byte(s.api("GET", queuePath(name), nil)), &now))
	return now
}

func (s *sim) run() {
	defer s.stop()
	for i := range 3 {
		s.publish(s.broker.Node(i%s.nodes).URL(), []string{"", "amq.fanout"}[i%2], 1+s.r.IntN(4))
	}
	s.consume(s.anyNode().URL(), s.r.IntN(2)*5, time.Duration(s.r.IntN(3))*time.Millisecond/2)
	s.awaitProgress()
	for range 6 {
		s.change(s.nextChange())
	}
	for toStream := s.r.IntN(4) > 0; toStream && s.now.Type != "stream"; {
		next := s.now
		next.Type, next.Arguments.Priorities = "stream", 0
		s.change(next)
	}
	s.finish()
	s.check(readAll(s.T, s.anyNode().URL(), s.now.Type == "stream"))
}

// nextChange returns a random definition that differs from the present definition.
func (s *sim) nextChange() state {
	next := s.now
	switch k := s.r.IntN(4); {
	case k == 0:
		next.Name = fmt.Sprint([]string{"plain", "mirrored"}[s.r.IntN(2)], s.r.Int())
	case k == 1 && next.Type == "classic":
		next.Type, next.Arguments.Priorities = "quorum", 0
	case k == 1:
		next.Type = "classic"
	case k == 2 && next.Type == "classic":
		next.Arguments.Priorities = (next.Arguments.Priorities + 1 + s.r.IntN(2)) % 3
	default:
		next.Arguments.MaxBytes = 1<<30 + s.r.IntN(1<<20)
	}
	return next
}

// change asks for a definition, and may kill a node meanwhile. The definition is then the old or the new one.
func (s *sim) change(next state) {
	orNil := func(n int) any {
		if n == 0 {
			return nil
		}
		return n
	}
	body := object{"name": next.Name, "type": next.Type, "arguments": object{
		"x-max-priority": orNil(next.Arguments.Priorities), "x-max-length-bytes": orNil(next.Arguments.MaxBytes),
	}}
	var status int
	var answer string
	answered, base, path := make(chan struct{}), s.anyNode().ManagementURL(), queuePath(s.now.Name)
	go func() { // ends with the answer, or with the node
		status, answer = call(base, "PATCH", path, body)
		close(answered)
	}()
	killed := s.kills && s.r.IntN(3) == 0 || s.kills && next.Type == "stream" && s.r.IntN(2) == 0
	if killed {
		s.killDuring(next)
	}
	<-answered
	s.Logf("%v: %d %.200s", body, status, answer)
	s.awaitProgress()
	was := s.now
	s.now = s.onlyQueue()
	next.Policy, was.Policy = s.now.Policy, s.now.Policy
	switch {
	case s.now == next:
	case status == http.StatusOK || s.now != was:
		s.Fatalf("the queue is %+v after a change from %+v to %+v", s.now, was, next)
	case !s.kills:
		s.Fatalf("the change has failed: %s", answer)
	}
}

// killDuring kills a node at a random moment of a change, and starts the node again.
func (s *sim) killDuring(next state) {
	length := 20 * time.Millisecond
	if next.Type == "stream" {
		length = []time.Duration{100 * time.Millisecond, 1200 * time.Millisecond}[s.r.IntN(2)]
	}
	time.Sleep(time.Duration(s.r.Int64N(int64(length))))
	replicated := func(q state) bool { return q.Type != "classic" || strings.HasPrefix(q.Name, "mirrored") }
	s.unreplicated = s.unreplicated || s.nodes == 1 || !replicated(s.now) || !replicated(next)
	i := s.r.IntN(s.nodes)
	s.Logf("node %d is killed", i)
	s.broker.Node(i).Kill()
	time.Sleep(time.Duration(s.r.IntN(2)) * 500 * time.Millisecond)
	s.broker.Node(i).Start()
}

// onlyQueue returns the definition of the vhost's queue, when all its mirrors are in sync.
func (s *sim) onlyQueue() (only state) {
	var queues []state
	must(s.T, json.Unmarshal([]byte(s.api("GET", "queues", nil)), &queues))
	if len(queues) != 1 {
		s.Fatalf("the queues are %+v", queues)
	}
	wait.Until(s.T, "the mirrors are in sync", func() bool {
		return strings.Contains(s.api("GET", "warren/"+queuePath(queues[0].Name)+"/sync", nil), `"behind":[]`)
	})
	return queues[0]
}

// awaitProgress waits for further confirms and deliveries.
func (s *sim) awaitProgress() {
	confirmed, received := s.counts()
	wait.Until(s.T, "the clients go on", func() bool {
		moreConfirmed, moreReceived := s.counts()
		return moreConfirmed > confirmed+300 && moreReceived > received+50
	})
}

// check compares what the clients have seen with the rest of the queue, or with the whole stream.
func (s *sim) check(rest []receipt) {
	isStream := s.now.Type == "stream"
	all := append(s.received, rest...)
	if isStream {
		s.checkOrder("the stream", rest, !s.kills)
		s.checkOrder("the consumer", s.received, !s.kills)
	} else {
		s.checkOrder("the queue", all, false)
	}
	seen := map[id]bool{}
	for _, r := range all {
		if seen[r.id] && !r.redelivered && !r.fromStream && !s.unreplicated {
			s.Errorf("message %v came twice, and is not marked as redelivered", r.id)
		}
		seen[r.id] = true
	}
	for _, m := range s.confirmed {
		if !seen[m] {
			s.Fatalf("the confirmed message %v is lost", m)
		}
	}
	if !s.kills && len(s.errors) > 0 {
		s.Errorf("clients have seen errors: %v", s.errors)
	}
	s.Logf("%d confirmed, %d delivered, %d left", len(s.confirmed), len(s.received), len(rest))
}

// checkOrder checks the order of the first receipts in list. With once no message may come twice, and none be left out.
func (s *sim) checkOrder(of string, list []receipt, once bool) {
	type class struct {
		source   int
		priority uint8
	}
	last, seen := map[class]int{}, map[id]bool{}
	for _, r := range list {
		c := class{r.source, r.priority()}
		before, any := last[c]
		switch {
		case seen[r.id] && once:
			s.Fatalf("%s has message %v twice", of, r.id)
		case seen[r.id] || r.redelivered:
		case any && r.number < before && !(s.kills && r.fromStream), any && once && r.number != before+3:
			s.Fatalf("%s has message %v after number %d", of, r.id, before)
		default:
			last[c] = r.number
		}
		seen[r.id] = true
	}
}
