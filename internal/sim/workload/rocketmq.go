package workload

import (
	"cmp"
	"fmt"
	"time"

	"github.com/warrenmq/warren/internal/sim/history"
	remoting "github.com/warrenmq/warren/internal/test/rocketmqclient"
)

// rocketMQ has the promises to RocketMQ's clients, each of which uses any node.
func rocketMQ(e *Env) {
	e.sendByKey()
	e.sendDelayed()
	e.sendInTransactions()
	e.consumeAndSendBack()
	e.competeForLock()
}

// steps is a topic with a queue for each key of its producer.
const steps, stepQueues = "steps", 3

// sendByKey: a confirmed message is at the offset of its answer, and the first copies of a key's messages are in order.
func (e *Env) sendByKey() {
	e.connectRemoting("the creator", func(c remotingConn) error {
		_, err := c.call(remoting.CreateTopic(steps, stepQueues))
		return err
	})
	answered, stored := map[history.Message]int64{}, map[int64]history.Message{}
	position := func(m history.Message, offset int64) int64 { return offset*stepQueues + int64(m.Number%stepQueues) }
	e.produce(steps, e.remotingProtocol(func(m history.Message) remoting.Command {
		return remoting.Send(steps, m.Number%stepQueues, string(m.Body()), remoting.Fields{"KEYS": m.Key()})
	}, func(m history.Message, offset int64) { answered[m] = position(m, offset) }), unconfirmed)
	for reader, from := range map[string]Phase{"the first reader of steps": Faults, "the last reader of steps": Drain} {
		e.promise(history.Promise{Source: steps, Reader: reader, Order: history.ByKey, Pipelined: true, Offsets: true,
			Repeats: e.repeats(history.Any)})
		for i := range stepQueues {
			go func() {
				e.await(from)
				e.pullAll(queueID{steps, i}, func(m history.Message, offset int64) {
					at := position(m, offset)
					if other, taken := stored[at]; taken && other != m {
						e.Fail(fmt.Errorf("offset: the readers of steps get %v and %v at %d", other, m, offset))
					}
					stored[at] = m
					e.Add(history.Event{Kind: history.Delivered, Subject: reader, Message: m, Offset: at})
				})
			}()
		}
	}
	e.Finally = append(e.Finally, func() error {
		for m, at := range answered {
			if stored[at] != m {
				return &history.Violation{Rule: "offset", Messages: []history.ID{m.ID},
					Text: fmt.Sprintf("%v is confirmed with the offset %d, which has %v", m, at/stepQueues, stored[at])}
			}
		}
		return nil
	})
}

// sendDelayed: a delayed message arrives, and not before its time.
func (e *Env) sendDelayed() {
	delay := oneOf(200*time.Millisecond, 3*time.Second, 15*time.Second)
	e.declare("reminders", Object{"x-queue-type": "stream"})
	e.produce("reminders", e.remotingProtocol(func(m history.Message) remoting.Command {
		return remoting.Send("reminders", 0, string(m.Body()),
			remoting.Fields{"TIMER_DELAY_MS": fmt.Sprint(delay.Milliseconds())})
	}, func(history.Message, int64) {}), never)
	e.expectPulls("reminders", e.delayed("reminders", delay))
}

// sendInTransactions: a message arrives if the producer's database has its commit, even if the decision is lost, and
// never otherwise. The connection that sends answers no checks.
func (e *Env) sendInTransactions() {
	const topic, group, check = "payments", "payers", 39
	e.declare(topic, Object{"x-queue-type": "stream"})
	p, database := e.newProducer(topic, "rocketmq"), map[string]bool{}
	go e.connectRemoting(p.name, func(c remotingConn) error {
		return p.repeat(func() error {
			m := p.next(1)[0]
			id := m.ID.String()
			_, err := c.call(remoting.Prepare(topic, 0, string(m.Body()), group, id))
			database[id] = err == nil && !oneIn(4)
			e.record(map[bool]history.Kind{true: history.Confirmed, false: history.Aborted}[database[id]], topic, m)
			if err == nil && !oneIn(3) {
				c.Ask(remoting.EndTransaction(id, database[id]).OneWay())
			}
			if e.misbehaves(100) {
				e.Provoke()
			}
			return err
		})
	})
	go e.connectRemoting("the payers' checker", func(c remotingConn) error {
		const heartbeat = 30 * time.Second
		c.Timeout = heartbeat
		_, err := c.call(remoting.JoinAsProducer("checker", group))
		for began := time.Now(); err == nil && time.Since(began) < heartbeat; {
			var question remoting.Command
			question, err = c.Request(check)
			id := question.Fields["transactionId"]
			if commit, decided := database[id]; decided {
				c.Ask(remoting.EndTransaction(id, commit).OneWay())
			}
		}
		return cmp.Or(err, errHangUp)
	})
	e.expectPulls(topic, history.Promise{Source: topic, Repeats: e.repeats(history.Any)})
}

// consumeAndSendBack: a group that begins each session at its stored offset misses nothing, and a confirmed commit
// stays. A message that it has sent back with an answer is among its retries or its dead letters.
func (e *Env) consumeAndSendBack() {
	const group = "clerks"
	e.promise(history.Promise{Source: steps, Reader: group})
	e.expectPulls("%RETRY%"+group, e.delayed("retried", time.Second))
	e.expectPulls("%DLQ%"+group, history.Promise{Source: "given up"})
	for i := range stepQueues {
		w := &worker{Env: e, group: group, queue: queueID{steps, i}, committed: -1, inDoubt: map[int64]bool{},
			sentBack: map[history.Message]bool{}}
		go e.connectRemoting(fmt.Sprint("worker ", i), w.session)
	}
}

// A worker consumes one queue for a group.
type worker struct {
	*Env
	group     string
	queue     queueID
	committed int64          // the last confirmed commit; -1: none
	inDoubt   map[int64]bool // the commits without a confirm, which may take effect at any time
	sentBack  map[history.Message]bool
}

func (w *worker) session(c remotingConn) error {
	query := remoting.QueryOffset(w.group, steps, w.queue.index).With("setZeroIfNotFound", false)
	answer, err := c.callInTime(query, noOffset)
	if err != nil {
		return err
	}
	offset := answer.Number("offset")
	if answer.Code == noOffset {
		offset = -1
	}
	if offset != w.committed && !w.inDoubt[offset] {
		w.Fail(fmt.Errorf("lost: %v has the offset %d, after a confirmed commit of %d", w.queue, offset, w.committed))
	}
	for offset = max(offset, 0); !w.misbehaves(10); {
		messages, next, err := c.pull(w.group, w.queue, offset)
		for _, m := range messages {
			if err == nil {
				err = w.handle(c, m)
			}
		}
		if err == nil && next != offset {
			offset, err = next, w.commit(c, next)
		}
		if err != nil {
			return err
		}
	}
	return errHangUp
}

func (w *worker) commit(c remotingConn, offset int64) error {
	if _, err := c.call(remoting.Commit(w.group, steps, w.queue.index, offset)); err != nil {
		w.inDoubt[offset] = true
		return err
	}
	w.committed = offset
	if w.misbehaves(200) {
		w.Provoke()
	}
	return nil
}

// handle sends every fourth message back.
func (w *worker) handle(c remotingConn, pulled remoting.Message) error {
	m := history.Parse([]byte(pulled.Body))
	if m.Number%4 == 0 {
		source, level := "retried", 1
		if m.Number%8 == 0 {
			source, level = "given up", -1
		}
		if !w.sentBack[m] { // the delay counts from the first attempt
			w.sentBack[m] = true
			w.record(history.Sent, source, m)
		}
		answer, err := c.callInTime(remoting.SendBack(w.group, pulled, level), notAvailable)
		if err != nil {
			return err
		}
		if answer.Code != 0 {
			w.Fail(fmt.Errorf("final: %v is sent back, and gets the answer %d %q", m.ID, answer.Code, answer.Remark))
		}
		w.record(history.Confirmed, source, m)
	}
	w.record(history.Delivered, w.group, m)
	return nil
}

// competeForLock: no client gets the lock of a queue while another one trusts its grant.
func (e *Env) competeForLock() {
	const group, trust, renewEvery = "orderly", 30 * time.Second, 20 * time.Second
	var holder string
	var until time.Time
	e.Awaited["a lock"] = true
	for i := range 2 {
		life := 0
		go e.connectRemoting(fmt.Sprint("locker ", i), func(c remotingConn) error {
			c.Timeout = clientTimeout
			for !e.misbehaves(5) {
				client, recovered := fmt.Sprint("locker-", i, ".", life), e.Phase >= Recovery
				answer, err := c.call(remoting.Lock(client, group, steps, 0))
				if err != nil {
					return err
				}
				if !answer.Locked() {
					pause(2 * time.Second)
					continue
				}
				if left := time.Until(until); holder != client && left > 0 {
					e.Fail(fmt.Errorf("lock: %s gets the lock that %s trusts for %v more", client, holder, left))
				}
				if holder != client {
					e.Notef("%s has the lock", client)
				}
				holder, until = client, time.Now().Add(trust)
				if recovered {
					delete(e.Awaited, "a lock")
				}
				pause(oneOf(time.Second, renewEvery, trust))
				if holder == client && oneIn(3) {
					until = time.Time{}
					if _, err := c.call(remoting.Unlock(client, group, steps, 0)); err != nil {
						life++ // the request may yet arrive, and would end the client's next grant
						return err
					}
					pause(2 * time.Second)
				}
			}
			return errHangUp
		})
	}
}
