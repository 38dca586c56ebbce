package workload

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"net"

	"github.com/warrenmq/warren/internal/sim/history"
)

const mqttPort = 1883

// The first bytes of MQTT's packets, and the flags of PUBLISH and CONNECT.
const (
	mqttConnect, mqttConnack            byte = 0x10, 0x20
	mqttPublish, mqttPuback             byte = 0x30, 0x40
	mqttPubrec, mqttPubrel, mqttPubcomp byte = 0x50, 0x62, 0x70
	mqttSubscribe, mqttSuback           byte = 0x82, 0x90

	mqttRetain, mqttQoS1, mqttQoS2, mqttDup byte = 0x01, 0x02, 0x04, 0x08
	mqttClean, mqttWillQoS1, mqttLogin      byte = 0x02, 0x0c, 0xc0
)

// An mqttConn speaks MQTT 3.1.1. After a failed write the next read fails too.
type mqttConn struct {
	out     io.Writer
	in      *bufio.Reader
	resumed bool // Session Present
}

// openMQTT logs in. will is a topic and a payload, if the flags announce them.
func (e *Env) openMQTT(conn net.Conn, client string, flags byte, will ...any) (*mqttConn, error) {
	c := &mqttConn{out: conn, in: bufio.NewReader(conn)}
	c.send(mqttConnect, "MQTT", uint8(4), flags|mqttLogin, uint16(0), client, encode(will...), "guest", "guest")
	first, fields, err := c.read()
	if err != nil {
		return nil, err
	}
	if first != mqttConnack || fields[1] != 0 { // some clients never connect again
		e.Fail(fmt.Errorf("final: a failure that passes gives %s the packet %x %x for its CONNECT", client, first,
			fields))
	}
	c.resumed = fields[0] == 1
	return c, nil
}

func (c *mqttConn) send(first byte, fields ...any) {
	rest := encode(fields...)
	c.out.Write(append(binary.AppendUvarint([]byte{first}, uint64(len(rest))), rest...))
}

func (c *mqttConn) read() (first byte, fields []byte, err error) {
	first, _ = c.in.ReadByte()
	size, err := binary.ReadUvarint(c.in)
	if err == nil {
		fields = make([]byte, size)
		_, err = io.ReadFull(c.in, fields)
	}
	return first, fields, err
}

// expect reads a packet, which must be the given answer to a packet identifier.
func (c *mqttConn) expect(answer byte, id uint16) error {
	first, fields, err := c.read()
	if err == nil && (first != answer || !bytes.HasPrefix(fields, encode(id))) {
		err = fmt.Errorf("got %x %x in place of %x for %d", first, fields, answer, id)
	}
	return err
}

// receive answers deliveries with QoS 1 and 2 until an error. unreleased is the session's state for QoS 2.
func (c *mqttConn) receive(unreleased map[uint16]bool, handle func(history.Message) error) error {
	for {
		first, fields, err := c.read()
		switch {
		case err != nil:
			return err
		case first == mqttPubrel:
			delete(unreleased, binary.BigEndian.Uint16(fields))
			c.send(mqttPubcomp, fields)
		case first&0xf0 == mqttPublish:
			fields = fields[2+binary.BigEndian.Uint16(fields):]
			id, answer, repeated := binary.BigEndian.Uint16(fields), mqttPuback, false
			if first&mqttQoS2 != 0 {
				answer, repeated, unreleased[id] = mqttPubrec, unreleased[id], true
			}
			if !repeated {
				if err := handle(history.Parse(fields[2:])); err != nil {
					return err
				}
			}
			c.send(answer, id)
		}
	}
}

// mqtt publishes with QoS 1, to a topic below prefix for each key. flags may be mqttRetain.
func (e *Env) mqtt(prefix string, flags byte) protocol {
	return protocol{"mqtt", mqttPort, func(conn net.Conn) (sender, error) {
		c, err := e.openMQTT(conn, prefix+"-publisher", mqttClean)
		return func(batch []history.Message, confirm func(history.Message)) error {
			for _, m := range batch {
				c.send(mqttPublish|mqttQoS1|flags, prefix+"/"+m.CompactionKey(), uint16(m.Number), m.Body())
			}
			for _, m := range batch {
				if err := c.expect(mqttPuback, uint16(m.Number)); err != nil {
					return err
				}
				confirm(m)
			}
			return nil
		}, err
	}}
}
