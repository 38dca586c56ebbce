package workload

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/warrenmq/warren/internal/sim/history"
	remoting "github.com/warrenmq/warren/internal/test/rocketmqclient"
)

const rocketMQPort = 9876

// The codes of RocketMQ's answers.
const (
	notAvailable = 14
	noTopic      = 17
	nothingNew   = 19
	noOffset     = 22
)

// clientTimeout is the time for which RocketMQ's clients wait for an answer.
const clientTimeout = 3 * time.Second

// A remotingConn is a connection of a RocketMQ client.
type remotingConn struct {
	*remoting.Conn
	env *Env
}

func (e *Env) openRemoting(conn net.Conn) remotingConn { return remotingConn{remoting.New(conn), e} }

func (e *Env) connectRemoting(client string, session func(remotingConn) error) {
	e.connect(client, rocketMQPort, func(conn net.Conn) error { return session(e.openRemoting(conn)) })
}

// call makes a request, whose answer must be a success, one of the expected codes, or a failure that passes.
func (c remotingConn) call(r remoting.Command, expected ...int) (remoting.Command, error) {
	answer, err := c.Call(r)
	if err != nil || answer.Code == 0 || slices.Contains(expected, answer.Code) {
		return answer, err
	}
	err = fmt.Errorf("the request %d gets the answer %d %q", r.Code, answer.Code, answer.Remark)
	if answer.Code != notAvailable {
		c.env.Fail(fmt.Errorf("final: %w", err))
	}
	return answer, err
}

// callInTime is call for a request whose failure has no answer. It gives up as a real client does.
func (c remotingConn) callInTime(r remoting.Command, expected ...int) (remoting.Command, error) {
	defer func(usual time.Duration) { c.Timeout = usual }(c.Timeout)
	c.Timeout = clientTimeout
	return c.call(r, expected...)
}

// A queueID names a queue of a topic.
type queueID struct {
	topic string
	index int
}

// remotingProtocol sends one message at a time. stored gets the offset of each confirmed message.
func (e *Env) remotingProtocol(
	compose func(history.Message) remoting.Command, stored func(history.Message, int64),
) protocol {
	return protocol{"rocketmq", rocketMQPort, func(conn net.Conn) (sender, error) {
		c := e.openRemoting(conn)
		return func(batch []history.Message, confirm func(history.Message)) error {
			for _, m := range batch {
				answer, err := c.call(compose(m))
				if err != nil {
					return err
				}
				stored(m, answer.Number("queueOffset"))
				confirm(m)
			}
			return nil
		}, nil
	}}
}

// pull returns the next messages of a queue, if any come soon, and the offset behind them.
func (c remotingConn) pull(group string, q queueID, offset int64) ([]remoting.Message, int64, error) {
	answer, err := c.call(remoting.Pull(group, q.topic, q.index, offset, 15*time.Second), nothingNew, noTopic)
	if err != nil {
		return nil, offset, err
	}
	if answer.Code == noTopic { // that for dead letters comes with the first one
		return nil, offset, errors.New(answer.Remark)
	}
	return answer.Messages(), answer.Number("nextBeginOffset"), nil
}

// pullAll reads a queue from its beginning, for ever.
func (e *Env) pullAll(q queueID, got func(m history.Message, offset int64)) {
	var offset int64
	e.connectRemoting(fmt.Sprint("the reader of ", q), func(c remotingConn) (err error) {
		for err == nil && !e.misbehaves(50) {
			var messages []remoting.Message
			messages, offset, err = c.pull("readers", q, offset)
			for _, m := range messages {
				got(history.Parse([]byte(m.Body)), m.Offset)
			}
		}
		return cmp.Or(err, errHangUp)
	})
}

// expectPulls states a promise about the only queue of a topic, and starts its reader.
func (e *Env) expectPulls(topic string, p history.Promise) {
	p.Reader = topic
	e.promise(p)
	go e.pullAll(queueID{topic, 0}, func(m history.Message, offset int64) {
		e.Add(history.Event{Kind: history.Delivered, Subject: topic, Message: m, Offset: offset})
	})
}
