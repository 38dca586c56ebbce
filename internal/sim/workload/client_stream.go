package workload

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"slices"

	"github.com/warrenmq/warren/internal/sim/history"
)

// encode joins integers and byte slices in network order. A string gets a length of two bytes.
func encode(fields ...any) (b []byte) {
	for _, field := range fields {
		if s, ok := field.(string); ok {
			field = encode(uint16(len(s)), []byte(s))
		}
		b, _ = binary.Append(b, binary.BigEndian, field) // all fields have fixed sizes
	}
	return b
}

// sized puts a length of four bytes before b.
func sized(b []byte) []byte { return encode(uint32(len(b)), b) }

// The keys of the stream protocol's frames.
const (
	streamDeclarePublisher uint16 = 0x01
	streamPublish          uint16 = 0x02
	streamConfirm          uint16 = 0x03
	streamPeerProperties   uint16 = 0x11
	streamSASLHandshake    uint16 = 0x12
	streamSASLAuthenticate uint16 = 0x13
	streamTune             uint16 = 0x14
	streamOpen             uint16 = 0x15
	streamResponse         uint16 = 0x8000
)

// A streamConn speaks RabbitMQ's stream protocol. After a failed write the next read fails too.
type streamConn struct{ net.Conn }

func (c streamConn) send(key uint16, fields ...any) {
	c.Write(sized(encode(key, uint16(1), encode(fields...))))
}

// expect returns the fields of the next frame, which must have the given key.
func (c streamConn) expect(key uint16) ([]byte, error) {
	var head struct {
		Size         uint32
		Key, Version uint16
	}
	if err := binary.Read(c, binary.BigEndian, &head); err != nil {
		return nil, err
	}
	fields := make([]byte, head.Size-4)
	_, err := io.ReadFull(c, fields)
	if err == nil && head.Key != key {
		err = fmt.Errorf("got the frame %#x: %q", head.Key, fields)
	}
	return fields, err
}

func (c streamConn) tune() error {
	offer, err := c.expect(streamTune)
	if err == nil {
		c.send(streamTune, offer[:4], uint32(0)) // no heartbeats
	}
	return err
}

func (c streamConn) call(key uint16, fields ...any) error {
	const ok = 1
	c.send(key, uint32(1), encode(fields...))
	answer, err := c.expect(key | streamResponse)
	if err == nil && answer[5] != ok {
		err = fmt.Errorf("the request %#x gets the code %#x", key, answer[5])
	}
	return err
}

func (c streamConn) publish(batch []history.Message, confirm func(history.Message)) error {
	const dataSection uint32 = 0x005375b0 // of AMQP 1.0
	for _, m := range batch {
		c.send(streamPublish, uint8(0), uint32(1), uint64(m.Number), sized(encode(dataSection, sized(m.Body()))))
	}
	confirmed := map[int]int{} // the answers that are left, by number
	for _, m := range batch {
		for confirmed[m.Number] == 0 {
			fields, err := c.expect(streamConfirm)
			if err != nil {
				return err
			}
			for id := range slices.Chunk(fields[5:], 8) {
				confirmed[int(binary.BigEndian.Uint64(id))]++
			}
		}
		confirmed[m.Number]--
		confirm(m)
	}
	return nil
}

// streamProtocol publishes as the stream's named producer, whose repeats the broker drops.
func streamProtocol(stream string) protocol {
	return protocol{"stream", 5552, func(conn net.Conn) (sender, error) {
		c := streamConn{conn}
		return c.publish, cmp.Or(
			c.call(streamPeerProperties, uint32(0)),
			c.call(streamSASLHandshake),
			c.call(streamSASLAuthenticate, "PLAIN", sized([]byte("\x00guest\x00guest"))),
			c.tune(),
			c.call(streamOpen, "/"),
			c.call(streamDeclarePublisher, uint8(0), "producer", stream),
		)
	}}
}
