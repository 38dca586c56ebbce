package metrics

import (
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/stats"
	"github.com/warrenmq/warren/queue"
)

// A stream keeps the messages that were read, so their number and age say nothing about a backlog. Its figures
// therefore have their own names, and the lag of consumers takes the place of the backlog.

// segments is a counter because RabbitMQ declares it as one, although it falls.
var segments = family{name: "stream_segments", kind: counter, scope: onlyStreams,
	help:  "Segments that the messages of streams would fill; Warren keeps them in the node's message log.",
	added: true, each: func(r *row) float64 { return float64(r.segments) }}

var streamFamilies = []family{
	{own: true, name: "stream_messages", kind: gauge, scope: onlyStreams,
		help: "Messages that streams retain. They are part of rabbitmq_queue_messages_ready.",
		node: (*look).retained, field: stats.Ready},
	{own: true, name: "stream_bytes", kind: gauge, scope: onlyStreams,
		help:  "Size of the retained messages, as max-length-bytes counts it.",
		added: true, each: func(r *row) float64 { return float64(r.stream.Bytes) }},
	{own: true, name: "stream_first_offset", kind: gauge, scope: onlyStreams, noTotal: true,
		help: "Offset of the oldest retained message; the next offset if there is none.",
		each: func(r *row) float64 { return float64(r.stream.First) }},
	{own: true, name: "stream_next_offset", kind: gauge, scope: onlyStreams, noTotal: true,
		help: "Offset that the next message will get.",
		each: func(r *row) float64 { return float64(r.stream.Next) }},
	{own: true, name: "stream_oldest_message_age_seconds", kind: gauge, scope: onlyStreams, noTotal: true,
		help: "Age of the oldest retained message; 0 if there is none.",
		each: func(r *row) float64 { return age(r.stream.Oldest) }},
	{own: true, name: "stream_messages_overtaken_total", kind: counter, scope: onlyStreams,
		help: "Messages that consumers missed because retention had removed them, counted for each consumer.",
		node: func(l *look) float64 { return float64(l.missed.Overtaken) },
		each: func(r *row) float64 { return float64(r.missed.Overtaken) }},
	{own: true, name: "stream_messages_skipped_total", kind: counter, scope: onlyStreams,
		help: "Messages that consumers missed because no node could read them, counted for each consumer.",
		node: func(l *look) float64 { return float64(l.missed.Skipped) },
		each: func(r *row) float64 { return float64(r.missed.Skipped) }},
}

var readerFamilies = []family{
	{own: true, name: "stream_consumer_offset", kind: gauge, noTotal: true,
		help: "Offset of the next message for a consumer of a stream.",
		each: func(r *row) float64 { return float64(r.position.Offset) }},
	{own: true, name: "stream_consumer_offset_lag", kind: gauge,
		help:  "Messages from a consumer's offset to the end of its stream. The total is the highest lag.",
		added: true, highest: true, each: func(r *row) float64 { return float64(r.position.Lag) }},
}

// retained returns the number of messages in the streams that the node leads.
func (l *look) retained() float64 { return float64(l.types[queue.Stream].Values[stats.Ready]) }

// addReaders adds the consumers of streams on a channel.
func (m *matrix) addReaders(ch *broker.ChannelInfo, r *row) {
	for i := range ch.Consumers {
		if c := &ch.Consumers[i]; c.Stream {
			m.label("vhost", c.VHost)
			m.label("queue", c.Queue)
			m.label("channel", ch.Name())
			m.label("consumer_tag", c.Tag)
			*r = row{position: c.Position}
			m.add(r)
		}
	}
}
