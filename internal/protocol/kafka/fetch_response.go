package kafka

import (
	"encoding/binary"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/warrenmq/warren/internal/transport"
)

// The versions in which the response to Fetch has changed.
const (
	fetchLogStart = 5
	fetchSessions = 7
	fetchRacks    = 11
	fetchByID     = 13
)

// A fetchWriter encodes the response to a Fetch into a locked outbox. kmsg would copy the records.
type fetchWriter struct {
	*transport.Outbox
	version  int16
	flexible bool
}

func (w *fetchWriter) int16(n int16) { w.Buf = be.AppendUint16(w.Buf, uint16(n)) }
func (w *fetchWriter) int32(n int32) { w.Buf = be.AppendUint32(w.Buf, uint32(n)) }
func (w *fetchWriter) int64(n int64) { w.Buf = be.AppendUint64(w.Buf, uint64(n)) }

// length writes the length of an array or of bytes.
func (w *fetchWriter) length(n int) {
	if w.flexible {
		w.Buf = binary.AppendUvarint(w.Buf, uint64(n)+1)
	} else {
		w.int32(int32(n))
	}
}

func (w *fetchWriter) endStruct() {
	if w.flexible {
		w.Buf = append(w.Buf, 0) // no tagged fields
	}
}

// sendFetch sends the response to req. parts are in the order of the request.
func (c *conn) sendFetch(req *kmsg.FetchRequest, parts []fetchPart) {
	w := fetchWriter{&c.Out, req.Version, req.IsFlexible()}
	w.Lock()
	if w.Dead() {
		w.Unlock()
		return
	}
	w.Prepare()
	start, before := len(w.Buf), w.Size()
	w.Buf = beginResponse(w.Buf, c.header.correlation, w.flexible)
	w.int32(0) // throttle time
	if w.version >= fetchSessions {
		w.int16(0) // error
		w.int32(0) // session
	}
	w.length(len(req.Topics))
	for i := range req.Topics {
		t := &req.Topics[i]
		w.topic(t, parts[:len(t.Partitions)])
		parts = parts[len(t.Partitions):]
	}
	w.endStruct()
	be.PutUint32(w.Buf[start:], uint32(w.Size()-before-sizeBytes))
	w.Unlock()
	w.Flush()
}

func (w *fetchWriter) topic(t *kmsg.FetchRequestTopic, parts []fetchPart) {
	switch {
	case w.version >= fetchByID:
		w.Buf = append(w.Buf, t.TopicID[:]...)
	case w.flexible:
		w.length(len(t.Topic))
		w.Buf = append(w.Buf, t.Topic...)
	default:
		w.int16(int16(len(t.Topic)))
		w.Buf = append(w.Buf, t.Topic...)
	}
	w.length(len(parts))
	for i := range parts {
		w.partition(&parts[i])
	}
	w.endStruct()
}

func (w *fetchWriter) partition(p *fetchPart) {
	first, stable, next := int64(p.First), int64(p.Stable), int64(p.Next)
	if p.err != nil {
		first, stable, next = -1, -1, -1
	}
	w.int32(p.index)
	w.int16(p.code())
	w.int64(next) // high watermark
	w.int64(stable)
	if w.version >= fetchLogStart {
		w.int64(first)
	}
	w.length(0) // aborted transactions: the stream has hidden their records
	if w.version >= fetchRacks {
		w.int32(-1) // preferred replica
	}
	w.length(p.Bytes) // never null, which librdkafka takes for a broken response
	for _, part := range p.Parts {
		if part.Region != nil {
			w.AppendFile(part.Region)
		} else {
			w.AppendShared(part.Data, part.Buffer)
		}
	}
	w.endStruct()
}
