package metrics

import (
	"github.com/warrenmq/warren/internal/broker/connection"
	"github.com/warrenmq/warren/internal/broker/totals"
	"github.com/warrenmq/warren/internal/observability/stats"
	"github.com/warrenmq/warren/queue"
)

// A stream keeps the messages that were read, so their number and age say nothing about a backlog. A stream's metrics
// therefore have their own names, and the lag of consumers takes the place of the backlog.

// segments is a counter because RabbitMQ declares the metric as a counter, although its value can fall.
var segments = family{name: "stream_segments", kind: Counter, scope: onlyStreams,
	help:   "Segments that the messages of streams would fill; Warren keeps them in the node's message log.",
	summed: true, each: func(r *row) float64 { return float64(r.queue.Resolved().Segments(&r.stats)) }}

var streamFamilies = []family{
	{own: true, name: "stream_messages", kind: Gauge, scope: onlyStreams,
		help: "Messages that streams retain. They are part of rabbitmq_queue_messages_ready.",
		node: (*snapshot).retained, field: stats.Ready},
	{own: true, name: "stream_bytes", kind: Gauge, scope: onlyStreams,
		help:   "Size of the retained messages, as max-length-bytes counts it.",
		summed: true, each: func(r *row) float64 { return float64(r.stats.Stream.Bytes) }},
	{own: true, name: "stream_first_offset", kind: Gauge, scope: onlyStreams, noTotal: true,
		help: "Offset of the oldest retained message; the next offset if there is none.",
		each: func(r *row) float64 { return float64(r.stats.Stream.First) }},
	{own: true, name: "stream_next_offset", kind: Gauge, scope: onlyStreams, noTotal: true,
		help: "Offset that the next message will get.",
		each: func(r *row) float64 { return float64(r.stats.Stream.Next) }},
	{own: true, name: "stream_oldest_message_age_seconds", kind: Gauge, scope: onlyStreams, noTotal: true,
		help: "Age of the oldest retained message; 0 if there is none.",
		each: func(r *row) float64 { return age(r.stats.Stream.Oldest) }},
	{own: true, name: "stream_messages_overtaken_total", kind: Counter, scope: onlyStreams,
		help: "Messages that consumers missed because retention had removed them, counted for each consumer.",
		node: func(s *snapshot) float64 { return float64(s.rare.Overtaken) },
		each: func(r *row) float64 { return float64(r.stats.Counters.Overtaken) }},
	{own: true, name: "stream_messages_skipped_total", kind: Counter, scope: onlyStreams,
		help: "Messages that consumers missed because no node could read them, counted for each consumer.",
		node: func(s *snapshot) float64 { return float64(s.rare.Skipped) },
		each: func(r *row) float64 { return float64(r.stats.Counters.Skipped) }},
}

var readerFamilies = []family{
	{own: true, name: "stream_consumer_offset", kind: Gauge, noTotal: true,
		help: "Offset of the next message for a consumer of a stream.",
		each: func(r *row) float64 { return float64(r.position.Offset) }},
	{own: true, name: "stream_consumer_offset_lag", kind: Gauge,
		help:   "Messages from a consumer's offset to the end of its stream. The total is the highest lag.",
		summed: true, highest: true, each: func(r *row) float64 { return float64(r.position.Lag) }},
}

// retained returns the number of messages in the streams that the node leads.
func (s *snapshot) retained() float64 { return float64(s.types[queue.Stream].Values[stats.Ready]) }

// readReaders reads the consumers of streams, except for inactive members of a group, which have no offset.
func (h *Handler) readReaders(in filter, t table) {
	r := new(row)
	for _, client := range h.clients(in) {
		for _, c := range connection.ConsumersOf(client) {
			if !c.Stream || !c.Active {
				continue
			}
			r.setLabels("vhost", c.VHost, "queue", c.Queue, "channel", c.ChannelName(), "consumer_tag", c.Tag)
			r.position = c.Position
			t.add(r)
		}
	}
}

// errorNames are RabbitMQ's names for the response codes of the stream protocol, from firstError on.
var errorNames = []string{
	"stream_does_not_exist", "subscription_id_already_exists", "subscription_id_does_not_exist",
	"stream_already_exists", "stream_not_available", "sasl_mechanism_not_supported", "authentication_failure",
	"sasl_error", "sasl_challenge", "sasl_authentication_failure_loopback", "vhost_access_failure", "unknown_frame",
	"frame_too_large", "internal_error", "access_refused", "precondition_failed", "publisher_does_not_exist",
}

const firstError = 2

// streamErrors writes how often clients of the stream protocol got each error.
func (h *Handler) streamErrors(p *Page) {
	codes := &h.opt.Broker.Totals.Protocol(totals.LabelStream).Errors
	for i, name := range errorNames {
		p.Family("rabbitmq_global_stream_error_"+name+"_total", Counter,
			"Frames with this response code that went to clients of the stream protocol.")
		p.sample(streamProtocol, float64(codes[firstError+i].Load()))
	}
}
