package rocketmqclient

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"
)

// This file has the requests as the Java client makes them. A test may change their fields.

// With returns c with one more field.
func (c Command) With(name string, value any) Command {
	fields := Fields{}
	maps.Copy(fields, c.Fields)
	fields[name], c.Fields = fmt.Sprint(value), fields
	return c
}

// OneWay returns c as a request without an answer.
func (c Command) OneWay() Command {
	c.Flag = 2
	return c
}

// Route asks for the route of a topic.
func Route(topic string) Command { return Command{Code: 105}.With("topic", topic) }

// CreateTopic creates a topic.
func CreateTopic(topic string, queues int) Command {
	return Command{Code: 17}.With("topic", topic).With("readQueueNums", queues).With("writeQueueNums", queues)
}

// EncodeProperties encodes the properties of a message.
func EncodeProperties(properties Fields) (encoded string) {
	for _, name := range slices.Sorted(maps.Keys(properties)) {
		encoded += name + "\x01" + properties[name] + "\x02"
	}
	return encoded
}

// Send sends a message. A missing topic gets four queues.
func Send(topic string, queue int, body string, properties Fields) Command {
	return Command{Code: 310, Body: []byte(body), Fields: Fields{
		"a": "producers", "b": topic, "c": "TBW102", "d": "4", "e": fmt.Sprint(queue), "f": "0", "h": "0", "j": "0",
		"g": fmt.Sprint(time.Now().UnixMilli()), "i": EncodeProperties(properties),
	}}
}

// Prepare sends a transactional message, whose id is that of its transaction.
func Prepare(topic string, queue int, body, group, id string) Command {
	return Send(topic, queue, body, Fields{"TRAN_MSG": "true", "PGROUP": group, "UNIQ_KEY": id}).With("f", 4)
}

// EndTransaction commits a transaction, or rolls it back.
func EndTransaction(id string, commit bool) Command {
	decision := map[bool]int{true: 8, false: 12}[commit]
	return Command{Code: 37}.With("transactionId", id).With("commitOrRollback", decision)
}

// Reply answers a request.
func Reply(request Message, body string) Command {
	reply := Send(request.Properties["CLUSTER"]+"_REPLY_TOPIC", 0, body, Fields{
		"MSG_TYPE": "reply", "REPLY_TO_CLIENT": request.Properties["REPLY_TO_CLIENT"],
		"CORRELATION_ID": request.Properties["CORRELATION_ID"],
	})
	reply.Code = 325
	return reply
}

func inQueue(code int, group, topic string, queue int) Command {
	return Command{Code: code}.With("consumerGroup", group).With("topic", topic).With("queueId", queue)
}

// Pull asks for up to 32 messages with any tag, and lets the broker wait for them.
func Pull(group, topic string, queue int, offset int64, wait time.Duration) Command {
	return inQueue(11, group, topic, queue).With("queueOffset", offset).With("maxMsgNums", 32).With("sysFlag", 6).
		With("suspendTimeoutMillis", wait.Milliseconds()).With("subscription", "*").With("expressionType", "TAG").
		With("subVersion", 0).With("commitOffset", 0)
}

// QueryOffset asks for a group's offset.
func QueryOffset(group, topic string, queue int) Command { return inQueue(14, group, topic, queue) }

// Commit sets a group's offset.
func Commit(group, topic string, queue int, offset int64) Command {
	return inQueue(15, group, topic, queue).With("commitOffset", offset)
}

// SendBack reports that a consumer has failed at a message. level is that of the delay, or -1 for a dead letter.
func SendBack(group string, m Message, level int) Command {
	return Command{Code: 36}.With("group", group).With("offset", m.LogOffset).With("delayLevel", level)
}

func withBody(code int, body any) Command {
	text, _ := json.Marshal(body)
	return Command{Code: code, Body: text}
}

// A Subscription is a part of a heartbeat.
type Subscription struct {
	Topic      string `json:"topic"`
	Expression string `json:"subString"`
	Type       string `json:"expressionType"`
	Version    int64  `json:"subVersion"`
}

// Join is the heartbeat of a consumer.
func Join(client, group string, subscriptions ...Subscription) Command {
	return withBody(34, map[string]any{"clientID": client, "consumerDataSet": []any{
		map[string]any{"groupName": group, "messageModel": "CLUSTERING", "subscriptionDataSet": subscriptions},
	}})
}

// JoinAsProducer is the heartbeat of a producer.
func JoinAsProducer(client, group string) Command {
	return withBody(34, map[string]any{"clientID": client, "producerDataSet": []Fields{{"groupName": group}}})
}

// Leave takes a consumer out of its group.
func Leave(client, group string) Command {
	return Command{Code: 35}.With("clientID", client).With("consumerGroup", group)
}

// ListMembers asks for a group's members: see Members.
func ListMembers(group string) Command { return Command{Code: 38}.With("consumerGroup", group) }

// Members returns the client ids in the answer to ListMembers.
func (c Command) Members() []string {
	var body struct{ ConsumerIDList []string }
	json.Unmarshal(c.Body, &body)
	return body.ConsumerIDList
}

// Lock asks for the lock of a queue: see Locked.
func Lock(client, group, topic string, queue int) Command {
	return withBody(41, map[string]any{"consumerGroup": group, "clientId": client, "mqSet": []any{
		map[string]any{"topic": topic, "brokerName": "broker-a", "queueId": queue},
	}})
}

// Locked reports whether the answer to Lock grants the lock.
func (c Command) Locked() bool {
	var body struct{ LockOKMQSet []any }
	json.Unmarshal(c.Body, &body)
	return len(body.LockOKMQSet) > 0
}

// Unlock returns the lock of a queue.
func Unlock(client, group, topic string, queue int) Command {
	c := Lock(client, group, topic, queue)
	c.Code = 42
	return c
}
