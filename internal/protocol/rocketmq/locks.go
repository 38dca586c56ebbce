package rocketmq

import (
	"encoding/json"

	"github.com/warrenmq/warren/internal/protocol/rocketmq/groups"
)

// A messageQueue is a queue in the body of a request or an answer.
type messageQueue struct {
	Topic      string `json:"topic"`
	BrokerName string `json:"brokerName"`
	QueueID    int32  `json:"queueId"`
}

// lockRequestOf returns the coordinator's request for the queues of a lock or an unlock that the user may read.
func (c *conn) lockRequestOf(r *command, op groups.Operation) (*groups.Request, error) {
	var body struct {
		ConsumerGroup, ClientID string
		MQSet                   []messageQueue
	}
	if err := r.decodeBody(&body); err != nil {
		return nil, err
	}
	if body.ClientID == "" || len(body.ClientID) > clientIDMax {
		return nil, errClientID()
	}
	group, err := c.group(body.ConsumerGroup)
	request, seen := &groups.Request{Operation: op, Group: group, Client: body.ClientID}, map[groups.Queue]bool{}
	for _, mq := range body.MQSet {
		c.Pace()
		q := groups.Queue{Topic: mq.Topic, Index: mq.QueueID}
		if _, err := c.readable(q.Topic, int64(q.Index)); err == nil && !seen[q] {
			seen[q], request.Queues = true, append(request.Queues, q)
		}
	}
	return request, err
}

// lock renews the locks that an orderly consumer has, and gives it those that are free.
func (c *conn) lock(r *command) error {
	to := r.call
	renew, err := c.lockRequestOf(r, groups.RenewLocks)
	if err != nil {
		return err
	}
	var response groups.Response
	c.converse(to, len(r.body), func(do coordinate) {
		response = do(renew)
		if response.Free {
			take := *renew
			take.Operation = groups.Lock
			do(&take) // the second renewal shows the outcome
			response = do(renew)
		}
	}, func() {
		if response.Code != groups.OK {
			c.refuse(to, response.Code.Err())
			return
		}
		held := []messageQueue{} // not null
		for _, q := range response.Queues {
			held = append(held, messageQueue{q.Topic, brokerName, q.Index})
		}
		body, _ := json.Marshal(map[string][]messageQueue{"lockOKMQSet": held}) // cannot fail
		c.answer(to, success, body)
	})
	return nil
}

func (c *conn) unlock(r *command) error {
	to := r.call
	request, err := c.lockRequestOf(r, groups.Unlock)
	if err == nil {
		c.ask(to, request, func(response groups.Response) { c.finish(to, response.Code.Err()) })
	}
	return err
}
