package rpc

import (
	"fmt"
	"slices"
	"testing"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/test/formats"
)

func TestFormats(t *testing.T) {
	g := formats.Open(t, "rpc")
	g.Constants("kinds of a proxy", Open, Close, Put, Known, Ack, Reject, Fail, Return, Bounce, Free, Consume, Cancel,
		Credit, Next, Sync, Get, Purge, Delete, GetStats, Touch, Report, Query, Join, Yield, Quit, Hold, Release, Pong,
		Annotate, Browse, Ask, endOfProxyKinds)
	g.Constants("kinds of a leader", Opened, SteppedDown, Gone, Outcome, Deliver, Got, Paused, Active, Ended, Answer,
		Tail, Elected, First, Newest, Ping, Failures, Found, Result, endOfLeaderKinds)
	g.Constants("flags of later builds", Unawaited)
	g.Constants("flags at a gateway", Needed, Same)
	g.Constants("flags", Stays, Again, Letter, Command, Unkept, Pipelined, Released, Interrupted, Durable, Supersedes,
		Reads, NoAck, Exclusive, IfUnused, IfEmpty, Accepted, Short, Unused, Done, Redelivered)
	formats.JSON[More](g, "more")

	m := amqp.Compose("exchange", "key", &amqp.Properties{}, []byte("body"))
	defer m.Release(1)
	m.SetTrace("trace")
	g.Skip(m, new(More))
	type frame struct {
		Session
		list []Message
	}
	encode := func(f *frame) (b []byte) {
		w := Writer{Send: func(f amqp.NodeFrame) { b = slices.Concat(f.Parts...) }}
		w.Write(f.Session, f.list)
		w.Flush()
		return b
	}
	decode := func(b []byte) (f frame, err error) {
		buf := amqp.NewBuffer(len(b))
		defer buf.Release(1)
		buf.Attach(amqp.Attachment{ID: m.BodyID, Body: m.Body}, nil)
		f.Session, b, err = ParseSession(append(buf.Bytes()[:0], b...))
		g.NoError(err)
		f.list, err = Parse(b, buf, nil)
		for i, n := range f.list {
			if got := n.Message; got != nil {
				g.Equal("content", []any{got.Address, got.Header, got.Body, got.Annotations()},
					[]any{m.Address, m.Header, m.Body, m.Annotations()})
				f.list[i].Message = m
			}
		}
		return f, err
	}
	check := func(name string, list ...Message) {
		formats.Check(g, name, frame{Session{Queue: 2, Number: 3, Back: true}, list}, encode, decode)
	}
	for kind := range Kind(255) {
		n := Message{Kind: kind, Flags: 4, Consumer: 500, Number: 6, Amount: 700}
		if message, more := kind.content(); message {
			n.Message = m
		} else if more {
			n.More = &More{Tag: "tag"}
		}
		if kind.valid() {
			check(fmt.Sprintf("kind %d", kind), n)
		}
	}
	check("outcome, got and tail", NewOutcome(1, 2, Accepted), NewGot(3, m, 4, 5, Redelivered), NewTail(6, 7, 9))
	check("one message for two targets", Message{Kind: Put, Number: 1, Amount: 2, Message: m},
		Message{Kind: Put, Flags: Same | Pipelined, Consumer: 3, Number: 2, Amount: 4, Message: m})
	m.BodyID = 8
	check("attached body", Message{Kind: Put, Message: m})
}
