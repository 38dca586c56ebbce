package redelivery

import (
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/linktest"
	"github.com/warrenmq/warren/internal/test/wait"
)

// shovel defines a shovel from the queue q at the source. members are added to its definition.
func (e ends) shovel(members object) {
	e.Helper()
	all := object{
		"src-uri": e.source.URI + e.source.Path(), "src-queue": "q", "dest-uri": "amqp://" + e.here.Path(),
		"reconnect-delay": 0.01,
	}
	maps.Copy(all, members)
	e.here.Parameter("shovel", "s", all)
}

// link returns the status of the only link in a list of the management API, nil if there is none.
func (e ends) link(list string) object {
	e.Helper()
	var all []object
	e.here.Must(e.here.API.Get(e.Context(), linktest.Path(list, e.here.VHost), &all))
	if len(all) == 0 {
		return nil
	}
	return all[0]
}

// shows waits until a member of a link's status contains text.
func (e ends) shows(list, member, text string) {
	e.Helper()
	wait.Until(e.here.T, member+" has "+text, func() bool {
		value, _ := e.link(list)[member].(string)
		return strings.Contains(value, text)
	})
}

func (e ends) blocked(list, reason string) {
	e.Helper()
	e.shows(list, "blocked_status", "blocked")
	e.shows(list, "blocked_reason", reason)
}

// holds waits until a queue has n ready messages.
func holds(s *linktest.Site, queue string, n int) {
	s.T.Helper()
	wait.Until(s.T, "a queue has the expected length", func() bool { return s.Ready(queue) == n })
}

func shovelToFullQueue(e ends) {
	fill(e.source, "q", 3)
	declare(e.here, "q", limited(2))
	e.shovel(object{"dest-queue": "q"})
	e.blocked("shovels", "full")
	e.source.Put("", "q", 3, 2) // only now, because messages in transit may overtake the first one that is refused
	holds(e.source, "q", 0)
	expect(e.here, "q", 0, 5, 0)
	e.shows("shovels", "blocked_status", "running")
}

func shovelToMissingExchange(e ends) {
	fill(e.source, "q", 5)
	e.shovel(object{"dest-exchange": "outer"})
	e.blocked("shovels", "no exchange 'outer'")
	// The exchange must not exist without a way to the queue, or it would drop the messages.
	e.here.Queue("q")
	ch := e.here.Channel()
	e.here.Must(ch.QueueBind("q", "", "amq.fanout", false, nil))
	args := amqp.Table{"alternate-exchange": "amq.fanout"}
	e.here.Must(ch.ExchangeDeclare("outer", "direct", true, false, false, false, args))
	expect(e.here, "q", 0, 5, 0)
	e.shows("shovels", "state", "running")
}

func shovelOverBrokenConnection(e ends) {
	fill(e.source, "q", 5)
	declare(e.here, "q", limited(0))
	way := linktest.NewProxy(e, e.here.Addr)
	e.shovel(object{"dest-uri": "amqp://guest:guest@" + way.Addr + e.here.Path(), "dest-queue": "q"})
	e.blocked("shovels", "full")
	way.Cut()
	e.blocked("shovels", "destination: amqp://"+way.Addr)
	_, err := e.here.Channel().QueueDelete("q", false, false, false) // the shovel declares it again, without a limit
	e.here.Must(err)
	way.Restore()
	holds(e.here, "q", 5)
	expect(e.here, "q", 0, 5, 0)
}

// A server is a web server that answers with a status code of the test's choice.
type server struct {
	mu    sync.Mutex // guards the fields below
	code  int
	posts int
	taken []string // body and number of returns of each message
}

func (e ends) serve(code int) (s *server, url string) {
	s = &server{code: code}
	web := httptest.NewServer(s)
	e.Cleanup(web.Close)
	return s, web.URL
}

func (s *server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.posts++
	if s.code == http.StatusOK {
		s.taken = append(s.taken, string(body)+strings.Trim(r.Header.Get("X-Header-X-Delivery-Count"), "0"))
	}
	w.WriteHeader(s.code)
}

// answer changes the status code after another request.
func (s *server) answer(e ends, code int) {
	before := -1
	wait.Until(e.here.T, "the shovel tries again", func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		if before < 0 {
			before = s.posts
		}
		if s.posts > before {
			s.code = code
		}
		return s.posts > before
	})
}

func (s *server) expect(e ends, want ...string) {
	var got []string
	wait.Until(e.here.T, "the messages are posted", func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		got = s.taken
		return len(got) >= len(want)
	})
	if strings.Join(got, " ") != strings.Join(want, " ") {
		e.Errorf("the messages, each followed by its returns, are %v, want %v", got, want)
	}
}

func shovelToFailingServer(e ends) {
	fill(e.source, "q", 2)
	s, url := e.serve(http.StatusInternalServerError)
	e.shovel(object{"dest-uri": url})
	e.blocked("shovels", "500")
	s.answer(e, http.StatusUnprocessableEntity)
	s.answer(e, http.StatusOK)
	s.expect(e, "0", "1")
	e.shows("shovels", "blocked_status", "running")
}

// loseSource breaks a blocked shovel's connection to its source several times, as a consumer timeout would.
func (e ends) loseSource(way *linktest.Proxy, reason string) {
	for range 3 {
		e.blocked("shovels", reason)
		way.Cut()
		e.shows("shovels", "reason", "source: ")
		way.Restore()
	}
	e.blocked("shovels", reason)
	holds(e.source, "q", 2)
}

func shovelLosesSource(e ends) {
	fill(e.source, "q", 2)
	declare(e.here, "q", limited(0))
	way := linktest.NewProxy(e, e.source.Addr)
	e.shovel(object{"src-uri": "amqp://guest:guest@" + way.Addr + e.source.Path(), "dest-queue": "q"})
	e.loseSource(way, "full")
	_, err := e.here.Channel().QueueDelete("q", false, false, false)
	e.here.Must(err)
	holds(e.here, "q", 3)
	expect(e.here, "q", 0, 1, 0) // the copy with which the shovel has tried the destination
	expect(e.here, "q", 0, 2, 1)
}

func webShovelLosesSource(e ends) {
	fill(e.source, "q", 2)
	s, url := e.serve(http.StatusServiceUnavailable)
	way := linktest.NewProxy(e, e.source.Addr)
	e.shovel(object{"src-uri": "amqp://guest:guest@" + way.Addr + e.source.Path(), "dest-uri": url})
	e.loseSource(way, "503")
	s.answer(e, http.StatusOK)
	s.expect(e, "0", "01", "1")
}

const (
	attempts    = 5 // that end with deliveries, in the next two cases
	fullReturns = 3 // of these attempts take a whole prefetch
	backlog     = 4
)

// takes waits until the shovel has consumed in the given attempt, counted from 0, and is blocked.
func (e ends) takes(attempt int) {
	e.Helper()
	if attempt < fullReturns {
		holds(e.source, "q", 0)
	} else {
		holds(e.source, "q", backlog-1)
	}
	e.blocked("shovels", "full")
}

// slowShovelLosesSource checks that the messages at the end of a prefetch are not returned again and again, if the
// destination takes only a message now and then, and the source takes its deliveries back in between.
func slowShovelLosesSource(e ends) {
	fill(e.source, "q", backlog)
	declare(e.here, "q", limited(1))
	put(e.here, "q", "first")
	way := linktest.NewProxy(e, e.source.Addr)
	e.shovel(object{"src-uri": "amqp://guest:guest@" + way.Addr + e.source.Path(), "dest-queue": "q"})
	ch := e.here.Channel()
	for i := range attempts {
		e.takes(i)
		way.Cut()
		e.shows("shovels", "reason", "source: ")
		holds(e.source, "q", backlog)
		way.Restore()
		_, _, err := ch.Get("q", true) // makes room for the shovel's copy of the first message
		e.here.Must(err)
	}
	e.takes(attempts)

	// The backlog comes before these messages, in RabbitMQ not in its order. Then the shovel takes a whole prefetch.
	e.source.Put("", "q", backlog, 4)
	returns := make(map[string]any)
	for n := 0; n < backlog; { // the later messages are published together, and any of them may find room first
		holds(e.here, "q", 1)
		d, _, err := ch.Get("q", true)
		e.here.Must(err)
		returns[string(d.Body)] = d.Headers["x-delivery-count"]
		n, err = strconv.Atoi(string(d.Body))
		e.here.Must(err)
	}
	if last := returns[strconv.Itoa(backlog-1)]; len(returns) != backlog+1 || last != int64(fullReturns) {
		e.Errorf("the returns are %v, want %d for the last message of the backlog", returns, fullReturns)
	}
	holds(e.source, "q", 0)
}

// remoteShovelIsChanged checks that a shovel with a new definition knows of the returns that the former ones have seen.
func remoteShovelIsChanged(e ends) {
	fill(e.source, "q", backlog)
	for i := range attempts {
		to := "q" + strconv.Itoa(i)
		declare(e.here, to, limited(0))
		e.shovel(object{"dest-queue": to})
		e.shows("shovels", "dest_queue", to)
		e.blocked("shovels", "full")
		e.takes(i)
	}
}

// shovelIsRestarted checks that the end of a link's connection to its own broker does not count as a return.
func shovelIsRestarted(e ends) {
	fill(e.here, "from", 5)
	declare(e.here, "q", limited(2))
	for i := range 3 { // each change of the definition restarts the shovel
		e.shovel(object{
			"src-uri": "amqp://" + e.here.Path(), "src-queue": "from", "dest-queue": "q", "src-prefetch-count": 10 + i,
		})
		e.blocked("shovels", "full")
	}
	e.here.Must(e.here.API.Delete(e.Context(), linktest.Path("parameters", "shovel", e.here.VHost, "s")))
	holds(e.here, "from", 3)
	expect(e.here, "from", 2, 5, 0)
}

// shovelOfFew checks that shovels which end after one message do not return all others each time.
func shovelOfFew(e ends) {
	const n = 4
	fill(e.source, "q", n)
	for i := range n {
		e.shovel(object{"dest-queue": "q", "src-delete-after": 1})
		holds(e.here, "q", i+1)
		wait.Until(e.here.T, "the shovel is gone", func() bool { return e.link("shovels") == nil })
	}
	expect(e.here, "q", 0, n, 1)
}

func shovelOfUnreadable(e ends) {
	fill(e.source, "q", 2)
	way := linktest.NewProxy(e, e.source.Addr)
	way.Unreadable("0")
	e.shovel(object{"src-uri": "amqp://guest:guest@" + way.Addr + e.source.Path(), "dest-queue": "q"})
	e.shows("shovels", "reason", "may be unreadable")
	holds(e.source, "q", 2)
	way.Unreadable("")
	e.here.Must(e.here.API.Delete(e.Context(), linktest.Path("shovels", "vhost", e.here.VHost, "s", "restart")))
	expect(e.here, "q", 0, 2, 3)
}

// federate federates the exchange or queue with the given name from the source.
func (e ends) federate(name string) {
	e.here.Parameter("federation-upstream", "u", object{"uri": e.source.URI + e.source.Path(), "queue-type": "quorum"})
	policy := object{"pattern": "^" + name + "$", "definition": object{"federation-upstream": "u"}}
	e.here.Must(e.here.API.Put(e.Context(), linktest.Path("policies", e.here.VHost, "federate"), policy))
	e.shows("federation-links", "status", "running")
}

func federatedExchange(e ends) {
	declare(e.here, "q", limited(2))
	ch := e.here.Channel()
	e.here.Must(ch.ExchangeDeclare("x", "direct", true, false, false, false, nil))
	e.here.Must(ch.QueueBind("q", "k", "x", false, nil))
	e.federate("x")
	e.source.Put("x", "k", 0, 3)
	e.blocked("federation-links", "full")
	expect(e.here, "q", 0, 3, 0)
	e.shows("federation-links", "blocked_status", "running")
}

func federatedQueue(e ends) {
	fill(e.source, "q", 3)
	declare(e.here, "q", limited(1))
	ch := e.here.Channel()
	e.here.Must(ch.Qos(1, 0, false))
	in, err := ch.Consume("q", "", false, false, false, false, nil)
	e.here.Must(err)
	e.federate("q")
	e.blocked("federation-links", "full")
	seen := make(map[string]bool)
	for range 3 {
		d := <-in
		if count, _ := d.Headers["x-delivery-count"].(int64); count > 0 || seen[string(d.Body)] {
			e.Errorf("message %s has come again, or after %d returns", d.Body, count)
		}
		seen[string(d.Body)] = true
		e.here.Must(d.Ack(false))
	}
}
