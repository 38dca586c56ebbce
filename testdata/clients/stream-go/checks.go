package main

import (
	"crypto/tls"
	"crypto/x509"
	"os"
	"strings"
	"time"

	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/amqp"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/stream"
)

var checks = map[string]func(fixture){
	"login": login, "tls": secure, "create-delete": createDelete, "confirm": confirm, "large-body": largeBody,
	"sub-entries": subEntries, "deduplication": deduplication, "offsets": offsets, "stored-offsets": storedOffsets,
	"filter": filter, "stats": stats, "deletion": deletion, "single-active": singleActive,
	"super-hash": superHash, "super-key": superKey, "super-single-active": superSingleActive,
	"to-amqp": toAMQP, "from-amqp": fromAMQP, "sub-entries-to-amqp": subEntriesToAMQP,
}

func login(fixture) {
	open := func(password, vhost string) error {
		uri := "rabbitmq-stream://guest:" + password + "@" + host + ":" + os.Args[4] + "/" + vhost
		return failure(stream.NewEnvironment(options().SetUri(uri)))
	}
	expect(open("wrong", "%2f"), stream.AuthenticationFailure, "wrong password")
	expect(open("guest", "missing"), stream.VirtualHostAccessFailure, "unknown vhost")
}

func secure(s fixture) {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(must(os.ReadFile(os.Args[7])))
	o := options().SetUri("rabbitmq-stream+tls://guest:guest@" + host + ":" + os.Args[5] + "/%2f")
	s.Environment = must(stream.NewEnvironment(o.SetTLSConfig(&tls.Config{RootCAs: roots, ServerName: host})))
	defer s.Close()
	s.publish(nil, numbers(0, 5000)...)
	s.subscribe(from(at.First())).expectNumbers(0, 5000)
}

func createDelete(s fixture) {
	name := s.name + ".limited"
	limits := stream.NewStreamOptions().SetMaxAge(time.Hour).SetMaxLengthBytes(stream.ByteCapacity{}.MB(50)).
		SetMaxSegmentSizeBytes(stream.ByteCapacity{}.MB(5))
	expect(must(s.StreamExists(name)), false, "exists before")
	try(s.DeclareStream(name, limits))
	expect(must(s.StreamExists(name)), true, "exists")
	try(s.DeclareStream(name, limits))
	expect(s.DeclareStream(name, limits.SetMaxAge(time.Minute)), stream.PreconditionFailed, "other arguments")
	try(s.DeleteStream(name))
	expect(s.DeleteStream(name), stream.StreamDoesNotExist, "second deletion")
	expect(failure(s.NewProducer(name, nil)), stream.StreamDoesNotExist, "producer")
	expect(failure(s.NewConsumer(name, newInbox().handle, nil)), stream.StreamDoesNotExist, "consumer")
}

// confirm sends single messages, which the client batches, and then a batch of its own. The consumer has one credit.
func confirm(s fixture) {
	in := s.subscribe(from(at.First()).SetInitialCredits(1))
	p := must(s.NewProducer(s.name, nil))
	confirms := p.NotifyPublishConfirmation()
	for _, m := range numbers(0, 2000) {
		try(p.Send(m))
	}
	awaitConfirms(confirms, 2000)
	s.publish(nil, numbers(2000, 4000)...)
	in.expectNumbers(0, 4000)
}

func largeBody(s fixture) {
	body := strings.Repeat("large ", 150000)
	s.publish(nil, text(body))
	expect(s.subscribe(from(at.First())).bodies(1)[0], body, "body")
}

var (
	codec        stream.Compression
	compressions = []stream.Compression{codec.None(), codec.Gzip(), codec.Snappy(), codec.Lz4(), codec.Zstd()}
)

// publishSubEntries publishes 100 numbers in each compression, and returns their total.
func (s fixture) publishSubEntries(compressions []stream.Compression) int {
	for i, c := range compressions {
		s.publish(stream.NewProducerOptions().SetSubEntrySize(40).SetCompression(c), numbers(100*i, 100*i+100)...)
	}
	return 100 * len(compressions)
}

func subEntries(s fixture) {
	n := s.publishSubEntries(compressions)
	s.subscribe(from(at.First())).expectNumbers(0, n)
	s.subscribe(from(at.Offset(150))).expectNumbers(150, n)
}

func deduplication(s fixture) {
	named := stream.NewProducerOptions().SetProducerName("producer")
	expect(must(s.QuerySequence("producer", s.name)), 0, "sequence of a new name")
	s.publish(named, identified(0, 10)...)
	s.publish(named, identified(5, 15)...)
	expect(must(s.QuerySequence("producer", s.name)), 14, "sequence")
	s.publish(nil, numbers(15, 16)...)
	s.subscribe(from(at.First())).expectNumbers(0, 16)
}

func offsets(s fixture) {
	s.publish(nil, numbers(0, 10)...)
	between := time.Now().UnixMilli() + 1
	until("the next millisecond", func() bool { return time.Now().UnixMilli() > between })
	s.publish(nil, numbers(10, 20)...)
	s.publish(nil, numbers(20, 21)...)
	inboxes := map[int]inbox{ // by the first offset
		0:  s.subscribe(from(at.First())),
		7:  s.subscribe(from(at.Offset(7))),
		10: s.subscribe(from(at.Timestamp(between))),
		20: s.subscribe(from(at.Last())),
		21: s.subscribe(from(at.Next())),
	}
	s.publish(nil, numbers(21, 22)...)
	for first, in := range inboxes {
		in.expectNumbers(first, 22)
	}
}

func storedOffsets(s fixture) {
	s.publish(nil, numbers(0, 10)...)
	expect(failure(s.QueryOffset("reader", s.name)), stream.OffsetNotFoundError, "offset of a new name")
	s.store("reader", 8)
	s.store("reader", 3)
	s.subscribe(from(at.Offset(must(s.QueryOffset("reader", s.name))+1))).expectNumbers(4, 10)
}

// filter has no filter in the client, so it sees the chunks that the broker sends.
func filter(s fixture) {
	byBody := stream.NewProducerFilter(bodyAsKey)
	for _, body := range []string{"red", "green", "", "blue"} {
		if body == "" {
			s.publish(nil, text("plain"))
		} else {
			s.publish(stream.NewProducerOptions().SetFilter(byBody), text(body))
		}
	}
	only := func(unfiltered bool, values ...string) inbox {
		all := func(*amqp.Message) bool { return true }
		return s.subscribe(from(at.First()).SetFilter(stream.NewConsumerFilter(values, unfiltered, all)))
	}
	expect(only(false, "red", "blue").bodies(2), "[red blue]", "two values")
	expect(only(true, "blue").bodies(2), "[plain blue]", "with unfiltered messages")
}

func stats(s fixture) {
	expect(failure(must(s.StreamStats(s.name)).FirstOffset()) != nil, true, "an empty stream has no first offset")
	s.publish(nil, numbers(0, 10)...)
	s.publish(nil, numbers(10, 11)...)
	expect(must(must(s.StreamStats(s.name)).FirstOffset()), 0, "first offset")
	expect(must(must(s.StreamStats(s.name)).CommittedChunkId()), 10, "committed chunk")
}

func deletion(s fixture) {
	producer := must(s.NewProducer(s.name, nil)).NotifyClose()
	consumer := must(s.NewConsumer(s.name, newInbox().handle, nil)).NotifyClose()
	try(s.DeleteStream(s.name))
	expect(next(producer).Reason, stream.MetaDataUpdate, "end of the producer")
	expect(next(consumer).Reason, stream.MetaDataUpdate, "end of the consumer")
}

// singleActive has the second consumer continue after the offset that is stored when it takes over.
func singleActive(s fixture) {
	member := func(resume stream.ConsumerUpdate) *stream.ConsumerOptions {
		return from(at.First()).SetConsumerName("group").SetSingleActiveConsumer(stream.NewSingleActiveConsumer(resume))
	}
	a := newInbox()
	first := must(s.NewConsumer(s.name, a.handle, member(func(string, bool) stream.OffsetSpecification {
		return at.First()
	})))
	b := s.subscribe(member(func(string, bool) stream.OffsetSpecification {
		stored, _ := s.QueryOffset("group", s.name)
		return at.Offset(stored + 1)
	}))
	s.publish(nil, numbers(0, 10)...)
	a.expectNumbers(0, 10)
	s.store("group", 5)
	try(first.Close())
	b.expectNumbers(6, 10)
}
