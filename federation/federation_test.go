package federation_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/linktest"
	"github.com/warrenmq/warren/internal/test/wait"
)

func TestMain(m *testing.M) { linktest.Main(m) }

type object = map[string]any

// queue declares a durable queue that is bound to the topic exchange x.
func queue(s *linktest.Site, name, key string) {
	s.T.Helper()
	ch := s.Channel()
	s.Must(ch.ExchangeDeclare("x", "topic", true, false, false, false, nil))
	_, err := ch.QueueDeclare(name, true, false, false, false, nil)
	s.Must(err)
	s.Must(ch.QueueBind(name, key, "x", false, nil))
}

// upstream defines an upstream with a short reconnect delay.
func upstream(s *linktest.Site, name string, members object) {
	s.T.Helper()
	members["reconnect-delay"] = 0.1
	s.Parameter("federation-upstream", name, members)
}

// federate sets a policy that federates the exchanges and queues matching pattern according to definition.
func federate(s *linktest.Site, pattern string, definition object) {
	s.T.Helper()
	policy := object{"pattern": pattern, "definition": definition}
	s.Must(s.API.Put(s.T.Context(), linktest.Path("policies", s.VHost, "federate"), policy))
}

// separate deletes that policy.
func separate(s *linktest.Site) {
	s.T.Helper()
	s.Must(s.API.Delete(s.T.Context(), linktest.Path("policies", s.VHost, "federate")))
}

var all = object{"federation-upstream-set": "all"}

// linkBindings returns the keys of the bindings that links have made to the exchange x.
func linkBindings(s *linktest.Site) (keys []string) {
	s.T.Helper()
	var all []struct {
		Key  string `json:"routing_key"`
		Kind string `json:"destination_type"`
	}
	s.Must(s.API.Get(s.T.Context(), linktest.Path("exchanges", s.VHost, "x", "bindings", "source"), &all))
	for _, b := range all {
		if b.Kind == "exchange" {
			keys = append(keys, b.Key)
		}
	}
	return keys
}

// bound waits until a link has bound the exchange x with that key.
func bound(s *linktest.Site, key string) {
	s.T.Helper()
	wait.Until(s.T, "a link binds x with "+key, func() bool { return slices.Contains(linkBindings(s), key) })
}

// routes is bound for the only link of down, whose upstream may be a RabbitMQ. RabbitMQ lists a binding of a topic
// exchange before the binding routes (findings/rabbitmq-lists-topic-binding-early.sh). So routes also waits until the
// link runs, which the link does only when the upstream has completed its bindings.
func routes(up, down *linktest.Site, key string) {
	up.T.Helper()
	bound(up, key)
	wait.Until(down.T, "the exchange's link runs", func() bool {
		return slices.ContainsFunc(links(down), func(l object) bool {
			return l["type"] == "exchange" && l["status"] == "running"
		})
	})
}

// left waits until removed links have deleted all their objects at an upstream, which has this number of queues itself.
// Before that, the bindings of the next link could not be distinguished from theirs.
func left(s *linktest.Site, queues int) {
	s.T.Helper()
	wait.Until(s.T, "the links leave nothing behind", func() bool {
		var all []any
		s.Must(s.API.Get(s.T.Context(), linktest.Path("queues", s.VHost), &all))
		return len(all) == queues && len(linkBindings(s)) == 0
	})
}

// links returns the status of the links of a vhost.
func links(s *linktest.Site) (all []object) {
	s.T.Helper()
	s.Must(s.API.Get(s.T.Context(), linktest.Path("federation-links", s.VHost), &all))
	return all
}

// TestExchange checks that messages published at the upstream arrive downstream in spite of failures of the link and of
// both brokers: no confirmed message is lost.
func TestExchange(t *testing.T) {
	t.Parallel()
	up, down := linktest.Start(t, "up"), linktest.Start(t, "down")
	proxy := linktest.NewProxy(t, up.Addr)
	queue(down, "here", "a.#")
	upstream(down, "u", object{"uri": []string{"amqp://guest:guest@127.0.0.1:1", "amqp://guest:guest@" + proxy.Addr}})
	federate(down, "^x$", all)
	bound(up, "a.#")

	const n = 300
	up.Put("x", "a.b", 0, n)
	up.Put("x", "other", -1, 1) // has no binding downstream
	proxy.Cut()
	up.Put("x", "a.b", n, n)
	proxy.Restore()
	up.Restart()
	up.Put("x", "a.b", 2*n, n)
	down.Kill()
	up.Put("x", "a.b", 3*n, n)
	down.Restart()
	up.Put("x", "a.b", 4*n, n)
	if got := down.Arrived("here", 5*n); got["-1"] > 0 {
		t.Error("a message has crossed the link that nobody here is bound for")
	}

	// The message of a committed transaction does not wait for another commit downstream.
	ch := down.Channel()
	up.PutWith("x", "a.b", amqp.Table{"x-transaction-id": "A", "x-transaction": "prepare"})
	up.PutWith("", "amq.transactions", amqp.Table{"x-transaction-id": "A", "x-transaction": "commit"})
	wait.Until(down.T, "the committed message arrives", func() bool {
		d, ok, err := ch.Get("here", true)
		return err == nil && ok && d.Headers["x-transaction-id"] == "A"
	})

	// A binding that is removed downstream is removed upstream, and a removed link leaves nothing behind.
	down.Must(ch.QueueUnbind("here", "a.#", "x", nil))
	down.Must(ch.QueueBind("here", "c", "x", false, nil))
	bound(up, "c")
	separate(down)
	left(up, 0)
}

// queueForOne binds the queue "here" to the exchange "x" with the key "k". The queue has room for one message, so
// further messages wait at the upstream.
func queueForOne(down *linktest.Site) {
	ch := down.Channel()
	down.Must(ch.ExchangeDeclare("x", "topic", true, false, false, false, nil))
	args := amqp.Table{"x-max-length": 1, "x-overflow": "reject-publish"}
	_, err := ch.QueueDeclare("here", true, false, false, false, args)
	down.Must(err)
	down.Must(ch.QueueBind("here", "k", "x", false, nil))
}

// TestAddress checks that messages waiting at the upstream for a link arrive by the next link if the address of the
// upstream changes, even if no broker answers at an address in between.
func TestAddress(t *testing.T) {
	t.Parallel()
	up, down := linktest.Start(t, "up"), linktest.Start(t, "down")
	queueForOne(down)
	uri := func(uri string) { upstream(down, "u", object{"uri": uri}) }
	uri(up.URI)
	federate(down, "^x$", all)
	bound(up, "k")
	const n = 3
	up.Put("x", "k", 0, n) // the queue has room for one of them
	uri("amqp://guest:guest@127.0.0.1:1")
	wait.Until(down.T, "the link finds nobody", func() bool {
		l := links(down)
		return len(l) == 1 && l[0]["status"] == "error"
	})
	proxy := linktest.NewProxy(t, up.Addr)
	uri("amqp://guest:guest@" + proxy.Addr)
	wait.Until(down.T, "the link runs by another way", func() bool {
		l := links(down)
		return len(l) == 1 && l[0]["status"] == "running" && l[0]["uri"] == "amqp://"+proxy.Addr
	})
	uri(up.URI)
	down.Arrived("here", n)
}

// TestRename checks that messages waiting at an upstream arrive after either cluster was renamed, and after the broker
// was restarted then.
func TestRename(t *testing.T) {
	t.Parallel()
	renameBoth(t, linktest.Start(t, "up"))
}

// renameBoth is TestRename with a given upstream.
func renameBoth(t *testing.T, up *linktest.Site) {
	rename := func(s *linktest.Site, name string) {
		s.Must(s.API.Put(t.Context(), linktest.Path("cluster-name"), object{"name": name}))
	}
	down := linktest.Start(t, "down")
	queueForOne(down)
	upstream(down, "u", object{"uri": "amqp://guest:guest@" + up.Addr + up.Path()})
	federate(down, "^x$", all)
	routes(up, down, "k")
	const n = 4
	up.Put("x", "k", 0, n) // the queue has room for one of them
	rename(down, "downstream")
	rename(up, "upstream")
	up.Put("x", "k", n, n)
	down.Restart()
	up.Put("x", "k", 2*n, n)
	down.Arrived("here", 3*n)
	separate(down)
	left(up, 0)
}

// TestHeaders checks that a message has a header with its former brokers. Its user ID is removed unless the upstream is
// trusted.
func TestHeaders(t *testing.T) {
	t.Parallel()
	up, down := linktest.Start(t, "up"), linktest.Start(t, "down")
	for _, trust := range []bool{false, true} {
		queue(down, "here", "k")
		upstream(down, "u", object{"uri": up.URI, "trust-user-id": trust, "exchange": "y"})
		down.Parameter("federation-upstream-set", "s", []object{{"upstream": "u", "exchange": "x"}})
		federate(down, "^x$", object{"federation-upstream-set": "s"})
		bound(up, "k")
		m := amqp.Publishing{UserId: "guest", Headers: amqp.Table{"h": "v"}}
		up.Must(up.Channel().Publish("x", "k", false, false, m))
		var d amqp.Delivery
		ch := down.Channel()
		wait.Until(down.T, "the message comes", func() (ok bool) {
			var err error
			d, ok, err = ch.Get("here", true)
			down.Must(err)
			return ok
		})
		want := fmt.Sprint([]any{amqp.Table{
			"uri": "amqp://" + up.Addr, "exchange": "x", "redelivered": false, "cluster-name": "up", "vhost": "/",
		}})
		if fmt.Sprint(d.Headers["x-received-from"]) != want || d.Headers["h"] != "v" ||
			(d.UserId == "guest") != trust || d.Exchange != "x" || d.RoutingKey != "k" {
			t.Errorf("there came %+v, want x-received-from %s", d, want)
		}
		separate(down)
		left(up, 0)
	}
}

// TestSelectors checks that an upstream gets the selectors of bindings, unless they could give another answer there.
func TestSelectors(t *testing.T) {
	t.Parallel()
	selecting(linktest.Start(t, "up"), linktest.Start(t, "down"))
}

// selecting federates the exchange x from up, with selectors at its bindings, and checks which messages arrive.
func selecting(up, down *linktest.Site) {
	down.T.Helper()
	queue(up, "unused", "unused")
	queue(down, "selected", "unused")
	ch := down.Channel()
	for key, text := range map[string]string{"big": "n > 5", "far": `"x-received-from" IS NOT NULL AND n = 1`} {
		down.Must(ch.QueueBind("selected", key, "x", false, amqp.Table{"x-selector": text}))
	}
	down.Parameter("federation-upstream", "u", object{"uri": up.URI + up.Path(), "reconnect-delay": 1})
	federate(down, "^x$", all)
	routes(up, down, "big")
	routes(up, down, "far")
	var bindings json.RawMessage
	up.Must(up.API.Get(up.T.Context(), linktest.Path("exchanges", up.VHost, "x", "bindings", "source"), &bindings))
	if n := bytes.Count(bindings, []byte("x-selector")); n != 1 {
		up.T.Errorf("%d selectors have reached the upstream, want 1: %s", n, bindings)
	}
	for _, key := range []string{"far", "big"} {
		up.PutWith("x", key, amqp.Table{"n": 1})
		up.PutWith("x", key, amqp.Table{"n": 9})
	}
	for _, want := range []string{"far 1", "big 9"} {
		var d amqp.Delivery
		wait.Until(down.T, "a message comes", func() (ok bool) {
			var err error
			d, ok, err = ch.Get("selected", true)
			down.Must(err)
			return ok
		})
		if got := fmt.Sprint(d.RoutingKey, " ", d.Headers["n"]); got != want {
			down.T.Errorf("there came %s, want %s", got, want)
		}
	}
}

// TestLoop checks that each message arrives once at each of three sites that form a loop: either federated with both
// others for one hop, or with the previous one for two.
func TestLoop(t *testing.T) {
	t.Parallel()
	var sites [3]*linktest.Site
	for i := range sites {
		sites[i] = linktest.Start(t, fmt.Sprint("site", i))
		queue(sites[i], "here", fmt.Sprint("for.", i)) // so that each binding can be attributed to a site
		queue(sites[i], "here", "all")
	}
	for hops, ups := range map[int][]int{1: {1, 2}, 2: {2}} {
		for i, s := range sites {
			for u := 1; u <= 2; u++ {
				s.API.Delete(t.Context(), linktest.Path("parameters", "federation-upstream", "/", fmt.Sprint("u", u)))
			}
			for _, u := range ups {
				upstream(s, fmt.Sprint("u", u), object{"uri": sites[(i+u)%3].URI, "max-hops": hops})
			}
			federate(s, "^x$", all)
		}
		for i, s := range sites {
			bound(s, fmt.Sprint("for.", (i+1)%3))
			bound(s, fmt.Sprint("for.", (i+2)%3))
			wait.Until(s.T, "links for both others bind x with all", func() bool {
				return len(slices.DeleteFunc(linkBindings(s), func(key string) bool { return key != "all" })) == 2
			})
		}
		const n = 100
		for i, s := range sites {
			s.Put("x", "all", i*n, n)
		}
		for i, s := range sites {
			for body, times := range s.Arrived("here", 3*n) {
				if times != 1 {
					t.Errorf("max-hops %d: site %d has message %s %d times", hops, i, body, times)
				}
			}
		}
		for i, s := range sites { // duplicates of earlier messages would arrive before these
			s.Put("x", "all", 3*n+i, 1)
		}
		for i, s := range sites {
			if got := s.Arrived("here", 3); !maps.Equal(got, map[string]int{"300": 1, "301": 1, "302": 1}) {
				t.Errorf("max-hops %d: site %d got %v at last", hops, i, got)
			}
		}
		for _, s := range sites {
			separate(s)
		}
		for _, s := range sites {
			left(s, 1)
		}
	}
}

// TestQueue checks that messages move to the broker with consumers, and stay where they are while there are none.
func TestQueue(t *testing.T) {
	t.Parallel()
	up, down := linktest.Start(t, "up"), linktest.Start(t, "down")
	queue(up, "q", "k")
	down.Queue("q")
	upstream(down, "u", object{"uri": up.URI})
	federate(down, "^q$", object{"federation-upstream": "u"})
	const n = 3000
	up.Put("x", "k", 0, n)
	ch := down.Channel()
	down.Must(ch.Qos(10, 0, false))
	in, err := ch.Consume("q", "", false, false, false, false, nil)
	down.Must(err)
	for i := range n {
		d := <-in
		if string(d.Body) != fmt.Sprint(i) || d.Headers["x-original-exchange"] != "x" ||
			d.Headers["x-original-routing-key"] != "k" {
			t.Fatalf("message %d is %s with %v", i, d.Body, d.Headers)
		}
		down.Must(d.Ack(false))
	}
	ch.Close()
	wait.Until(up.T, "nobody consumes from the upstream", func() bool {
		var q struct{ Consumers int }
		up.Must(up.API.Get(t.Context(), linktest.Path("queues", "/", "q"), &q))
		return q.Consumers == 0
	})
	up.Put("x", "k", n, 1)
	if d, ok, err := up.Channel().Get("q", true); err != nil || !ok || string(d.Body) != fmt.Sprint(n) {
		t.Errorf("at the upstream there is %v, %v", ok, err)
	}
}

// TestQueueWithIDs checks that a message is no duplicate when it returns to the queue where it was published.
func TestQueueWithIDs(t *testing.T) {
	t.Parallel()
	a, b := linktest.Start(t, "a"), linktest.Start(t, "b")
	a.Queue("q")
	b.Queue("q")
	upstream(a, "u", object{"uri": b.URI})
	upstream(b, "u", object{"uri": a.URI})
	a.PutWith("", "q", amqp.Table{"x-producer-id": "p", "x-producer-sequence": int64(1)})
	for _, s := range []*linktest.Site{b, a} {
		federate(s, "^q$", object{"federation-upstream": "u"})
		ch := s.Channel()
		in, err := ch.Consume("q", "", false, false, false, false, nil)
		s.Must(err)
		wait.Until(s.T, "the message arrives", func() bool {
			select {
			case <-in:
				return true
			default:
				return false
			}
		})
		ch.Close()
	}
}

// TestCheck checks that an upstream can be tested before there are links.
func TestCheck(t *testing.T) {
	t.Parallel()
	s, remote, namesake := linktest.Start(t, "here"), linktest.Start(t, "far"), linktest.Start(t, "here")
	for _, tt := range []struct {
		value object
		want  string
	}{
		{object{"uri": remote.URI, "exchange": "amq.topic"}, ""},
		{object{"uri": remote.URI, "exchange": "none"}, ""},
		{object{"uri": s.URI}, ""}, // allowed from another vhost
		{object{"uri": namesake.URI}, "tell the upstream's cluster from this one by its name: both are called 'here'"},
		{object{"uri": remote.URI + "/none"}, "upstream: log in to amqp://" + remote.Addr + "/none: NOT_ALLOWED"},
	} {
		got := s.Check("federation-upstream", tt.value)
		if !strings.HasPrefix(got, tt.want) || tt.want == "" && got != "" {
			t.Errorf("%v: %q, want %q", tt.value, got, tt.want)
		}
	}
	if remote.Ready("federation: check -> here") != -1 {
		t.Error("a check leaves something behind")
	}
}

// TestCluster checks that each link runs on one node of a cluster: the link of a queue on the node that serves the
// queue, others on any. If that node fails, another one runs the link.
func TestCluster(t *testing.T) {
	t.Parallel()
	up, nodes := linktest.Start(t, "up"), linktest.StartCluster(t, "down", 3)
	one := nodes[0]
	queue(up, "q", "k")
	upstream(one, "u", object{"uri": up.URI})
	federate(one, "^(x|q|here)$", object{"ha-mode": "all", "federation-upstream": "u"})
	queue(one, "here", "k")
	one.Queue("q")
	running := func(s *linktest.Site) map[string][]any { // nodes that run each link, according to s
		at := make(map[string][]any)
		for _, l := range links(s) {
			if l["status"] == "running" {
				name := fmt.Sprint(l["type"], l["exchange"], l["queue"])
				at[name] = append(at[name], l["node"])
			}
		}
		return at
	}
	once := func(s *linktest.Site) func() bool {
		return func() bool {
			at := running(s)
			for _, nodes := range at {
				if len(nodes) > 1 {
					return false
				}
			}
			return len(at) == 3 // x, q and here
		}
	}
	wait.Until(one.T, "each link runs on one node", once(one))
	for _, s := range nodes {
		for _, l := range links(one) {
			wait.Until(one.T, "each node can have each link begin anew", func() bool {
				for _, now := range links(one) { // it may have moved to another node
					if now["id"] == l["id"] {
						path := linktest.Path("federation-links", "vhost", "/",
							now["id"].(string), now["node"].(string), "restart")
						return s.API.Delete(t.Context(), path) == nil
					}
				}
				return false
			})
		}
	}
	wait.Until(one.T, "each link runs again", once(one))
	const n = 200
	up.Put("x", "k", 0, n) // to q at the upstream, and through x to here
	nodes[1].Arrived("here", n)
	nodes[2].Arrived("q", n)
	leader := 0
	for _, at := range running(one) {
		for i := range nodes {
			if at[0] == fmt.Sprintf("node%d@localhost", i+1) {
				leader = i
			}
		}
	}
	nodes[leader].Kill()
	alive := slices.Delete(slices.Clone(nodes), leader, leader+1)
	wait.Until(alive[0].T, "each link runs on one of the others", once(alive[0]))
	up.Put("x", "k", n, n)
	alive[0].Arrived("here", n)
	alive[1].Arrived("q", n)
}

// TestTrouble checks that the status of a link has the reason why it does not run.
func TestTrouble(t *testing.T) {
	t.Parallel()
	up, s := linktest.Start(t, "up"), linktest.Start(t, "here")
	queue(s, "here", "k")
	for _, tt := range []struct{ name, uri, want string }{
		{"nobody listens", "amqp://127.0.0.1:1", "upstream: amqp://127.0.0.1:1: connect: connection refused"},
		{"wrong password", "amqp://guest:wrong@" + up.Addr,
			"upstream: amqp://" + up.Addr + ": username or password not allowed"},
		{"missing vhost", up.URI + "/missing",
			"upstream: amqp://" + up.Addr + "/missing: NOT_ALLOWED - vhost missing not found"},
		{"itself", "amqp://", "the upstream is this exchange itself"},
		{"itself by another way", s.URI, "the upstream is this exchange itself"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			upstream(s, tt.name, object{"uri": tt.uri})
			federate(s, "^x$", object{"federation-upstream": tt.name})
			var why string
			wait.Until(s.T, "the link says what is wrong", func() bool {
				all := links(s)
				if len(all) != 1 || all[0]["upstream"] != tt.name {
					return false
				}
				why, _ = all[0]["error"].(string)
				return all[0]["status"] == "error"
			})
			if !strings.HasPrefix(why, tt.want) {
				t.Errorf("the error is %q, want %q", why, tt.want)
			}
		})
	}
}

// TestMissing checks that a policy may name an upstream or a set that does not exist. The status of the link has this
// reason, and a link starts when the object is defined.
func TestMissing(t *testing.T) {
	t.Parallel()
	up, s := linktest.Start(t, "up"), linktest.Start(t, "here")
	queue(s, "here", "k")
	queue(up, "q", "k")
	says := func(status, text string) {
		t.Helper()
		wait.Until(s.T, "the link has the status "+status, func() bool {
			all := links(s)
			if len(all) != 1 {
				return false
			}
			why, _ := all[0]["error"].(string)
			return all[0]["status"] == status && why == text
		})
	}
	federate(s, "^x$", object{"federation-upstream-set": "near"})
	says("error", "the policy names the federation-upstream-set 'near', which does not exist in this vhost")
	s.Parameter("federation-upstream-set", "near", []object{{"upstream": "up"}})
	says("error", "the policy names the federation-upstream 'up', which does not exist in this vhost")
	upstream(s, "up", object{"uri": up.URI})
	says("running", "")
	bound(up, "k")
	s.Must(s.API.Delete(t.Context(), linktest.Path("parameters", "federation-upstream", s.VHost, "up")))
	says("error", "the policy names the federation-upstream 'up', which does not exist in this vhost")
	left(up, 1)
}

// TestRabbitMQ checks that a RabbitMQ can be the upstream of a Warren and vice versa, for exchanges and for queues.
func TestRabbitMQ(t *testing.T) {
	t.Parallel()
	rabbit, warren := linktest.RabbitMQ(t), linktest.Start(t, "warren")
	renameBoth(t, rabbit) // here, because RabbitMQ takes long to start
	status := map[*linktest.Site]object{}
	for _, pair := range []struct{ up, down *linktest.Site }{{rabbit, warren}, {warren, rabbit}} {
		queue(pair.up, "unused", "unused")
		queue(pair.down, "here", "a.*")
		proxy := linktest.NewProxy(t, pair.up.Addr)
		uri := "amqp://guest:guest@" + proxy.Addr + pair.up.Path()
		pair.down.Parameter("federation-upstream", "u", object{"uri": uri, "reconnect-delay": 1})
		federate(pair.down, "^x$", all)
		routes(pair.up, pair.down, "a.*")
		const n = 500
		pair.up.Put("x", "a.b", 0, n)
		for body, times := range pair.down.Arrived("here", n) {
			if times != 1 {
				t.Errorf("message %s came %d times", body, times)
			}
		}
		status[pair.down] = links(pair.down)[0]
		pair.up.Put("x", "a.b", n, n) // some are on their way when the connection is cut
		proxy.Cut()
		pair.up.Put("x", "a.b", 2*n, n)
		proxy.Restore()
		pair.down.Arrived("here", 2*n)

		pair.up.Queue("q")
		pair.down.Queue("q")
		federate(pair.down, "^q$", all)
		pair.up.Put("", "q", 0, n)
		for body, times := range pair.down.Arrived("q", n) {
			if times != 1 {
				t.Errorf("message %s came %d times from the queue", body, times)
			}
		}
		separate(pair.down)
	}
	selecting(rabbit, warren) // RabbitMQ ignores selectors, and sends all that the keys match
	for member := range status[rabbit] {
		if _, ok := status[warren][member]; !ok {
			t.Errorf("a link's status has no %s, which RabbitMQ's has: %v", member, status[rabbit])
		}
	}
	selectFromRabbitMQ(warren, rabbit)
}
