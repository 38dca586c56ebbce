// Package mqttclient is a client of MQTT for tests that decide about each packet. It acknowledges nothing by itself.
// Tests with a real client are in internal/test/interop.
package mqttclient

import (
	"bufio"
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"time"
)

// Options describe a CONNECT.
type Options struct {
	Version    Version // 0: MQTT 5
	ClientID   string
	Resume     bool   // Clean Start is 0
	Expiry     uint32 // Session Expiry Interval, in seconds
	KeepAlive  uint16 // seconds
	User       string // "": none
	Password   string
	Properties []byte // further properties
	Will       *Publish
}

// The flags of a CONNECT. Spec: 3.1.2.3.
const flagCleanStart, flagWill, flagWillRetain, flagsLogin = 0x02, 0x04, 0x20, 0xc0

// Packet returns the CONNECT.
func (o Options) Packet() []byte {
	v, name, flags := cmp.Or(o.Version, V5), "MQTT", byte(0)
	if v == V31 {
		name = "MQIsdp"
	}
	if !o.Resume {
		flags |= flagCleanStart
	}
	payload := AppendString(nil, o.ClientID)
	if w := o.Will; w != nil {
		flags |= flagWill | w.QoS<<3
		if w.Retain {
			flags |= flagWillRetain
		}
		payload = appendProperties(payload, v, w.Properties)
		payload = AppendString(AppendString(payload, w.Topic), w.Payload)
	}
	if o.User != "" {
		flags |= flagsLogin
		payload = AppendString(AppendString(payload, o.User), o.Password)
	}
	head := binary.BigEndian.AppendUint16(append(AppendString(nil, name), byte(v), flags), o.KeepAlive)
	properties := append(AppendNumber(nil, SessionExpiry, o.Expiry), o.Properties...)
	return Packet(TypeConnect, append(appendProperties(head, v, properties), payload...))
}

// A Reply is a packet from the broker.
type Reply struct {
	Type           Type
	Codes          []Code // one for each filter in a SUBACK or UNSUBACK; otherwise at most one
	SessionPresent bool
	Publish        // ID and Properties are also those of other types
}

// Code returns the first reason code; before MQTT 5 the return code of a CONNACK.
func (r *Reply) Code() Code {
	if len(r.Codes) == 0 {
		return Success
	}
	return r.Codes[0]
}

// A Client is one connection. One goroutine may read while others write.
type Client struct {
	net.Conn
	Version Version
	in      *bufio.Reader
}

// New returns a client that has sent nothing yet.
func New(nc net.Conn, v Version) *Client {
	return &Client{Conn: nc, Version: cmp.Or(v, V5), in: bufio.NewReader(nc)}
}

// Dial connects, and returns the CONNACK. After a refusal the error is nil, and the socket is open.
func Dial(addr string, o Options) (*Client, *Reply, error) {
	return DialWith((&net.Dialer{Timeout: time.Minute}).DialContext, addr, o)
}

// A Dialer is like net.Dialer.DialContext.
type Dialer func(ctx context.Context, network, addr string) (net.Conn, error)

// DialWith is Dial on another network.
func DialWith(dial Dialer, addr string, o Options) (*Client, *Reply, error) {
	nc, err := dial(context.Background(), "tcp", addr)
	if err != nil {
		return nil, nil, err
	}
	c := New(nc, o.Version)
	c.Write(o.Packet())
	connack, err := c.Next()
	if err != nil {
		nc.Close()
		return nil, nil, err
	}
	return c, connack, nil
}

// Publish sends a PUBLISH.
func (c *Client) Publish(p Publish) error {
	return c.send(append(p.AppendHead(nil, c.Version, len(p.Payload)), p.Payload...))
}

// Ack sends a PUBACK, PUBREC, PUBREL or PUBCOMP.
func (c *Client) Ack(t Type, id uint16, code Code) error {
	return c.send(Ack(c.Version, t, id, code))
}

// Subscribe sends a SUBSCRIBE with the packet identifier 1, and the same options for all filters.
func (c *Client) Subscribe(o SubscriptionOptions, properties []byte, filters ...string) error {
	b := appendProperties([]byte{0, 1}, c.Version, properties)
	for _, filter := range filters {
		b = append(AppendString(b, filter), byte(o))
	}
	return c.send(Packet(TypeSubscribe, b))
}

// Unsubscribe sends an UNSUBSCRIBE with the packet identifier 1.
func (c *Client) Unsubscribe(filters ...string) error {
	b := appendProperties([]byte{0, 1}, c.Version, nil)
	for _, filter := range filters {
		b = AppendString(b, filter)
	}
	return c.send(Packet(TypeUnsubscribe, b))
}

// Disconnect sends a DISCONNECT, and waits until the broker closes the socket.
func (c *Client) Disconnect(code Code, properties []byte) error {
	defer c.Close()
	b := Packet(TypeDisconnect, nil)
	if c.Version >= V5 {
		b = Disconnect(code, properties)
	}
	if err := c.send(b); err != nil {
		return err
	}
	_, err := io.Copy(io.Discard, c.in)
	return err
}

func (c *Client) send(b []byte) error {
	_, err := c.Write(b)
	return err
}

// Next waits for the next packet, at most for two minutes.
func (c *Client) Next() (*Reply, error) {
	c.SetReadDeadline(time.Now().Add(2 * time.Minute))
	first, err := c.in.ReadByte()
	if err != nil {
		return nil, err
	}
	size, err := binary.ReadUvarint(c.in)
	if err != nil {
		return nil, err
	}
	b := make([]byte, size)
	if _, err := io.ReadFull(c.in, b); err != nil {
		return nil, err
	}
	r := &Reply{Type: Type(first >> 4)}
	if !r.parse(first, b, c.Version) {
		return nil, fmt.Errorf("malformed %s: %x", r.Type, b)
	}
	return r, nil
}

func (r *Reply) parse(first byte, b []byte, v Version) (ok bool) {
	ok = true
	take := func(n int) []byte {
		if n > len(b) {
			ok, b = false, make([]byte, n)
		}
		taken := b[:n]
		b = b[n:]
		return taken
	}
	number := func() uint16 { return binary.BigEndian.Uint16(take(2)) }
	codes := func(n int) {
		for _, code := range take(min(n, len(b))) {
			r.Codes = append(r.Codes, Code(code))
		}
	}
	properties := func() {
		if size, n := binary.Uvarint(b); v >= V5 && n > 0 {
			r.Properties = take(n + int(size))[n:]
		}
	}
	switch r.Type {
	case TypePublish:
		r.QoS, r.Retain, r.Dup = first>>1&3, first&1 != 0, first&8 != 0
		r.Topic = take(int(number()))
		if r.QoS > 0 {
			r.ID = number()
		}
		properties()
		r.Payload = take(len(b))
	case TypeSuback, TypeUnsuback:
		r.ID = number()
		properties()
		codes(len(b))
	case TypeConnack:
		r.SessionPresent = take(1)[0] == 1
		codes(1)
		properties()
	case TypePuback, TypePubrec, TypePubrel, TypePubcomp:
		r.ID = number()
		fallthrough
	default:
		codes(1)
		properties()
	}
	return ok && len(b) == 0
}
