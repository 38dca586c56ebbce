// Package workload has the clients of the simulation, with a file for each promise. They use only the wire and the
// management API, and write what they see into a history.
//
// A client reconnects after an error, but has no timeout. So a request that the broker never answers shows as a client
// without progress. The package has no locks, and its goroutines end with the program: it is for internal/sim.
package workload

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"net/http"
	"net/url"
	"time"

	"github.com/warrenmq/warren/internal/sim/history"
)

// All has the workloads, by name. Each declares its objects, states its promises and starts its clients.
var All = map[string]func(*Env){
	"queues": queues, "deadletters": deadLetters, "delays": delays, "order": orderByKey, "partitions": partitions,
	"deduplication": deduplication, "transactions": transactions, "subscriptions": subscriptions, "rewinds": rewinds,
	"streams": streams, "compaction": compaction, "kafka": kafka, "sessions": sessions, "wills": wills,
	"retained": retained, "quotas": quotas, "shovel": shovel, "alterations": alterations, "routes": routes,
	"retention": retention, "overflow": overflow, "visits": visits, "exactlyonce": exactlyOnce, "shares": shares,
	"rocketmq": rocketMQ,
}

// Needs has the protocol without which a workload cannot run, as in its settings. Other workloads need none.
var Needs = map[string]string{
	"kafka": "kafka", "sessions": "mqtt", "wills": "mqtt", "retained": "mqtt", "overflow": "mqtt",
	"exactlyonce": "kafka", "shares": "kafka", "rocketmq": "rocketmq",
}

// A Phase is a part of a run.
type Phase int

// The phases, in their order.
const (
	Faults   Phase = iota // clients misbehave too: they hang up, pause and requeue
	Recovery              // all is repaired, and each producer has to get a confirm
	Drain                 // the producers have stopped, and all readers read
)

// An Env is what workloads know of a run.
type Env struct {
	*history.History
	Phase Phase

	Dial  func(ctx context.Context, network, address string) (net.Conn, error)
	Hosts func() []string            // of the nodes, up or down
	Fail  func(error)                // ends the run
	Has   func(protocol string) bool // false if the protocol has been deleted from the broker

	Provoke func() // asks for a fault right now, because the broker has just promised something

	Single     bool // there is no cluster
	RAM        bool // one node is a RAM node
	Failures   bool // nodes, links or disks fail. Otherwise the clients behave too
	Damage     bool // a disk loses stored data
	Replicated bool // no queue may depend on a single node
	ClockJumps bool
	PowerCuts  bool // an only copy may keep a message that it has not confirmed, and lose an earlier one

	// Awaited has the names of the clients that have yet to show progress during Recovery.
	Awaited map[string]bool
	// Backlogs has the promises of the queues that keep all their messages until the Drain. Reader names the queue.
	Backlogs []history.Promise
	// Finally has the checks that the history cannot make. Each must succeed some time after the Drain.
	Finally []func() error

	producers int // how many there are; each has its number in its name
}

// An Object is a value for JSON.
type Object = map[string]any

func oneOf[T any](choices ...T) T { return choices[rand.N(len(choices))] }
func oneIn(n int) bool            { return rand.N(n) == 0 }
func pause(most time.Duration)    { time.Sleep(rand.N(most)) }

// misbehaves reports whether a client does something unusual now, which it does once in n times during the faults.
func (e *Env) misbehaves(n int) bool { return e.Failures && e.Phase == Faults && oneIn(n) }

func (e *Env) await(p Phase) {
	for e.Phase < p {
		time.Sleep(100 * time.Millisecond)
	}
}

func (e *Env) promise(p history.Promise) {
	p.Reader = cmp.Or(p.Reader, p.Source)
	if p.Order == history.UnlessMarked && !e.Failures { // no consumer is lost
		p.Order = history.Strict
	}
	e.Promises = append(e.Promises, p)
}

// repeats returns Never in a run without failures, and otherwise what holds with them.
func (e *Env) repeats(withFailures history.Repeats) history.Repeats {
	switch {
	case !e.Failures:
		return history.Never
	case e.Single, e.Damage: // a crash may cost an only copy its last marks, and a repair may publish messages again
		return history.Any
	}
	return withFailures
}

func (e *Env) record(kind history.Kind, subject string, messages ...history.Message) {
	for _, m := range messages {
		e.Add(history.Event{Kind: kind, Subject: subject, Message: m})
	}
}

// Call makes a request to the management API of any node. path is below /api/. Any status but 2xx is an error.
func (e *Env) Call(method, path string, body Object) ([]byte, error) {
	text, _ := json.Marshal(body)
	host := oneOf(e.Hosts()...)
	request, err := http.NewRequest(method, "http://guest:guest@"+host+":15672/api/"+path, bytes.NewReader(text))
	if err != nil {
		return nil, err
	}
	request.Header.Set("Content-Type", "application/json")
	client := http.Client{Transport: &http.Transport{DialContext: e.Dial, DisableKeepAlives: true,
		DisableCompression: true}}
	response, err := client.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	text, err = io.ReadAll(response.Body)
	if err == nil && response.StatusCode/100 != 2 {
		err = fmt.Errorf("%s %s: %d %s", method, path, response.StatusCode, bytes.TrimSpace(text))
	}
	return text, err
}

// Get decodes the answer to a GET.
func (e *Env) Get(path string, into any) error {
	text, err := e.Call("GET", path, nil)
	return cmp.Or(err, json.Unmarshal(text, into))
}

// Browse records the messages of a queue as deliveries to reader, and leaves them in the queue.
func (e *Env) Browse(queue, reader string) error {
	for next := ""; ; {
		var page struct {
			Messages []struct{ Payload []byte }
			Next     string
		}
		if err := e.Get("queues/%2F/"+queue+"/messages?count=500&encoding=base64"+next, &page); err != nil {
			return err
		}
		for _, m := range page.Messages {
			e.record(history.Delivered, reader, history.Parse(m.Payload))
		}
		if page.Next == "" {
			return nil
		}
		next = "&next=" + url.QueryEscape(page.Next)
	}
}

// define is Call before the first fault.
func (e *Env) define(method, path string, body Object) {
	if _, err := e.Call(method, path, body); err != nil {
		e.Fail(fmt.Errorf("setup: %w", err))
	}
}

// declare declares a queue. Unless the arguments name a type, it is a quorum queue or a mirrored classic queue.
func (e *Env) declare(name string, arguments Object) {
	all := Object{"x-queue-type": oneOf("quorum", "classic")}
	maps.Copy(all, arguments)
	if all["x-queue-type"] == "classic" {
		e.mirror(name, "^"+name+"$")
	}
	if all["x-queue-type"] == "stream" && !e.Replicated && oneIn(4) {
		all["x-initial-cluster-size"] = oneOf(1, 2) // so that readers have no copy on their node
		// As the only other replica, a RAM node would confirm messages that no disk has.
		if e.RAM {
			all["x-initial-cluster-size"] = 1
		}
	}
	text, _ := json.Marshal(all)
	e.Notef("queue %s %s", name, text)
	e.define("PUT", "queues/%2F/"+name, Object{"durable": true, "arguments": all})
}

// declareAnyhow is like declare, but the queue may have no mirrors, and so be down with its node.
func (e *Env) declareAnyhow(name string) (onlyCopy bool) {
	if e.Replicated || oneIn(2) {
		e.declare(name, nil)
		return e.Single
	}
	e.Notef("queue %s has no mirrors", name)
	e.define("PUT", "queues/%2F/"+name, Object{"durable": true})
	return true
}

func (e *Env) mirror(policy, pattern string) {
	e.define("PUT", "policies/%2F/"+policy, Object{"pattern": pattern, "apply-to": "classic_queues",
		"definition": oneOf(Object{"ha-mode": "all"}, Object{"ha-mode": "exactly", "ha-params": 3})})
}

func (e *Env) declareExchange(name, kind string, arguments Object, queues ...string) {
	e.define("PUT", "exchanges/%2F/"+name, Object{"durable": true, "type": kind, "arguments": arguments})
	for _, queue := range queues {
		e.define("POST", "bindings/%2F/e/"+name+"/q/"+queue, Object{})
	}
}

// connect runs a session with any node, and further sessions until one returns nil.
func (e *Env) connect(client string, port int, session func(net.Conn) error) {
	for {
		address := fmt.Sprint(oneOf(e.Hosts()...), ":", port)
		conn, err := e.Dial(context.Background(), "tcp", address)
		if err == nil {
			e.Detailf("%s connects to %s", client, address)
			err = session(conn)
			conn.Close()
		}
		if err == nil {
			return
		}
		e.Detailf("%s: %v", client, err)
		if err != errHangUp {
			pause(time.Second)
		}
	}
}

var (
	errHangUp  = errors.New("the client hangs up")
	errRefused = errors.New("the broker refuses a message")
)
