package main

import (
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/message"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/stream"
)

func bodyAsKey(m message.StreamMessage) string { return string(m.GetData()[0]) }

// route sends each key as a message to a new super stream, and returns "key>partition" for each, sorted.
func (s fixture) route(o stream.SuperStreamOptions, strategy stream.RoutingStrategy, keys ...string) (routes []string) {
	try(s.DeclareSuperStream(s.name, o))
	defer s.DeleteSuperStream(s.name)
	p := must(s.NewSuperStreamProducer(s.name, stream.NewSuperStreamProducerOptions(strategy)))
	defer p.Close()
	in := newInbox()
	c := must(s.NewSuperStreamConsumer(s.name, in.handle, stream.NewSuperStreamConsumerOptions().SetOffset(at.First())))
	defer c.Close()
	for _, key := range keys {
		try(p.Send(text(key)))
	}
	for range keys {
		d := next(in)
		routes = append(routes, string(d.GetData())+">"+strings.TrimPrefix(d.stream, s.name+"-"))
	}
	slices.Sort(routes)
	return routes
}

func superHash(s fixture) {
	keys := strings.Split("abcdef", "")
	got := s.route(stream.NewPartitionsOptions(3), stream.NewHashRoutingStrategy(bodyAsKey), keys...)
	expect(got, "[a>1 b>2 c>1 d>0 e>1 f>1]", "partitions, the same as with Java")
	expect(failure(s.QueryPartitions(s.name)), stream.StreamDoesNotExist, "partitions after the deletion")
}

func superKey(s fixture) {
	o := stream.NewBindingsOptions([]string{"north", "south", "east"})
	got := s.route(o, stream.NewKeyRoutingStrategy(bodyAsKey), "south", "east", "south")
	expect(got, "[east>east south>south south>south]", "partitions")
}

// superSingleActive has a second consumer take one of three partitions, and then all.
func superSingleActive(s fixture) {
	try(s.DeclareSuperStream(s.name, stream.NewPartitionsOptions(3)))
	defer s.DeleteSuperStream(s.name)
	var rounds atomic.Int64 // messages in each partition
	publish := func() {
		for i := range 3 {
			fixture{s.Environment, s.name + "-" + strconv.Itoa(i)}.publish(nil, numbers(i, i+1)...)
		}
		rounds.Add(1)
	}
	activated := make(chan string, 10)
	join := func(in inbox) *stream.SuperStreamConsumer {
		resume := stream.NewSingleActiveConsumer(func(partition string, active bool) stream.OffsetSpecification {
			offset := at.Offset(rounds.Load())
			if active {
				activated <- partition
			}
			return offset
		})
		o := stream.NewSuperStreamConsumerOptions().SetConsumerName("group").SetSingleActiveConsumer(resume)
		return must(s.NewSuperStreamConsumer(s.name, in.handle, o))
	}
	round := func(activations int) {
		for range activations {
			next(activated)
		}
		publish()
	}
	sorted := func(in inbox, n int) []string { return slices.Sorted(slices.Values(in.bodies(n))) }

	a, b := newInbox(), newInbox()
	first := join(a)
	round(3)
	expect(sorted(a, 3), "[0 1 2]", "partitions of the only consumer")
	defer join(b).Close()
	round(1)
	expect(sorted(a, 2), "[0 2]", "partitions of the first consumer")
	expect(sorted(b, 1), "[1]", "partitions of the second consumer")
	try(first.Close())
	round(2)
	expect(sorted(b, 3), "[0 1 2]", "partitions of the remaining consumer")
}
