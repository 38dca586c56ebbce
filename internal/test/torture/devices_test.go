package torture

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/warrenmq/warren/internal/test/wait"
)

const (
	mqttAddr     = "127.0.0.1:1883"
	mqttSettings = "mqtt.listeners.tcp.default = " + mqttAddr + "\nmqtt.prefetch = 200\n"

	deviceWindow  = 20              // unfinished publishes of a device
	deviceSilence = 6 * time.Second // after which a device tries another node
	deviceStay    = 4 * time.Second // a device with a persistent session moves on within this time
)

// The first bytes of MQTT's packets.
const (
	mqttConnect, mqttConnack, mqttPublish, mqttPuback = 0x10, 0x20, 0x30, 0x40
	mqttPubrec, mqttPubrel, mqttPubcomp               = 0x50, 0x62, 0x70
	mqttSubscribe, mqttSuback, mqttDup                = 0x82, 0x90, 0x08
)

// A fleet is the MQTT clients. Unlike the others they move from node to node, and often leave their old socket open.
// Each device publishes numbered messages. Those with persistent sessions subscribe to the messages of all devices.
type fleet struct {
	crowd *crowd
	nodes []*node

	mu      sync.Mutex // guards the devices
	devices []*device
	started bool // all subscriptions exist
}

type device struct {
	*fleet
	number     byte
	version    byte // 4 for MQTT 3.1.1, or 5
	qos        byte // of its messages
	persistent bool

	fates  []fate        // of its messages, by number
	window []*unfinished // in order
	starts []uint32      // the number of the first message of each clean session

	subscribed bool
	unreleased map[uint16]bool // the packet ids of the messages that it has received with QoS 2
	got        map[sentMessage]bool
	newest     map[sentMessage]uint32 // number of the last message with QoS 2, by the first message of its session
}

// A fate is what a device has been told about its message.
type fate uint8

const (
	unanswered fate = iota
	acknowledged
	turnedDown // no subscriber may get it
)

type sentMessage struct {
	device byte
	number uint32
}

// An unfinished is a publish whose packet id is in use.
type unfinished struct {
	id       uint16
	number   uint32
	received bool // by the broker, which has sent a PUBREC
}

// addFleet starts the devices, and returns when they publish.
func (s *scene) addFleet() {
	f := &fleet{crowd: s.crowd, nodes: slices.Clone(s.nodes), devices: []*device{
		{version: 5, qos: 2, persistent: true}, {version: 4, qos: 2, persistent: true},
		{version: 5, qos: 1, persistent: true},
		{version: 5, qos: 2},
	}}
	s.fleet = f
	for i, d := range f.devices {
		d.fleet, d.number = f, byte(i)
		d.unreleased, d.got, d.newest = map[uint16]bool{}, map[sentMessage]bool{}, map[sentMessage]uint32{}
	}
	for _, d := range f.devices {
		s.crowd.tasks.Go(d.roam)
	}
	wait.UntilNil(s.t, "the devices have subscribed", func() error {
		f.mu.Lock()
		defer f.mu.Unlock()
		if i := slices.IndexFunc(f.devices, func(d *device) bool { return d.persistent && !d.subscribed }); i >= 0 {
			return fmt.Errorf("device %d has not", i)
		}
		f.started = true
		return nil
	})
}

// roam connects to one node after another, until the crowd leaves.
func (d *device) roam() {
	var old net.Conn
	for ; !d.crowd.left(); time.Sleep(rand.N(reconnects)) {
		conn, err := d.nodes[rand.IntN(len(d.nodes))].host.Dial(context.Background(), "tcp", mqttAddr)
		if err != nil {
			continue
		}
		d.visit(conn)
		if old != nil {
			old.Close()
		}
		old = conn
		if rand.IntN(2) == 0 {
			conn.Close()
		}
	}
	if old != nil {
		old.Close()
	}
}

type mqttPacket struct {
	first byte
	body  []byte
}

func readPacket(r *bufio.Reader) (p mqttPacket, err error) {
	p.first, _ = r.ReadByte()
	size, err := binary.ReadUvarint(r)
	if err != nil {
		return p, err
	}
	p.body = make([]byte, size)
	_, err = io.ReadFull(r, p.body)
	return p, err
}

func appendPacket(b []byte, first byte, parts ...[]byte) []byte {
	body := slices.Concat(parts...)
	return append(binary.AppendUvarint(append(b, first), uint64(len(body))), body...)
}

func two(n uint16) []byte      { return binary.BigEndian.AppendUint16(nil, n) }
func mqttText(s string) []byte { return append(two(uint16(len(s))), s...) }

// properties returns the encoding of a packet's properties, which only MQTT 5 has.
func (d *device) properties(list ...byte) []byte {
	if d.version < 5 {
		return nil
	}
	return append([]byte{byte(len(list))}, list...)
}

// visit uses one connection, until it fails or the device moves on.
func (d *device) visit(conn net.Conn) {
	packets, done := make(chan mqttPacket), make(chan struct{})
	defer close(done)
	go func() { // ends with the socket
		defer close(packets)
		for r := bufio.NewReader(conn); ; {
			conn.SetReadDeadline(time.Now().Add(deviceSilence))
			p, err := readPacket(r)
			if err != nil {
				return
			}
			select {
			case packets <- p:
			case <-done:
				return
			}
		}
	}()
	flags, expiry := byte(2), d.properties()
	if d.persistent {
		flags, expiry = 0, d.properties(0x11, 0, 1, 0, 0) // 18 hours
	}
	out := appendPacket(nil, mqttConnect,
		mqttText("MQTT"), []byte{d.version, flags, 0, 0}, expiry, mqttText(fmt.Sprint("device", d.number)))
	tick := time.NewTicker(d.crowd.pace)
	defer tick.Stop()
	var moveOn <-chan time.Time // nil until the CONNACK
	for {
		conn.SetWriteDeadline(time.Now().Add(deviceSilence))
		if _, err := conn.Write(out); err != nil {
			return
		}
		out = nil
		select {
		case p, open := <-packets:
			if !open || p.first == mqttConnack && p.body[1] != 0 {
				return
			}
			if p.first == mqttConnack {
				moveOn = time.After(rand.N(deviceStay))
			}
			out = d.handle(p)
		case <-tick.C:
			if moveOn != nil {
				out = d.publishNext()
			}
		case <-moveOn:
			if d.persistent {
				return
			}
		case <-d.crowd.leaving:
			return
		}
	}
}

// publishNext returns the next PUBLISH, if one is due. It takes the lowest free packet id.
func (d *device) publishNext() []byte {
	d.mu.Lock()
	defer d.mu.Unlock()
	select {
	case <-d.crowd.resting:
		return nil
	default:
	}
	if !d.started || len(d.window) == deviceWindow {
		return nil
	}
	u := &unfinished{id: 1, number: uint32(len(d.fates))}
	for d.find(u.id) >= 0 {
		u.id++
	}
	d.window, d.fates = append(d.window, u), append(d.fates, unanswered)
	return d.appendPublish(nil, u, 0)
}

func (d *device) find(id uint16) int {
	return slices.IndexFunc(d.window, func(u *unfinished) bool { return u.id == id })
}

func (d *device) appendPublish(b []byte, u *unfinished, dup byte) []byte {
	return appendPacket(b, mqttPublish|dup|d.qos<<1, mqttText("fleet/v1.0"), two(u.id), d.properties(),
		binary.BigEndian.AppendUint32([]byte{d.number}, u.number))
}

// handle applies a packet from the broker, and returns the answer.
func (d *device) handle(p mqttPacket) (out []byte) {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case p.first == mqttConnack:
		return d.resume(p.body[0]&1 != 0)
	case p.first&0xf0 == mqttPublish:
		return d.receive(p)
	case p.first == mqttSuback:
		d.subscribed = p.body[len(p.body)-1] == 2
	case p.first == mqttPubrel:
		delete(d.unreleased, binary.BigEndian.Uint16(p.body))
		return appendPacket(nil, mqttPubcomp, p.body[:2])
	case p.first == mqttPuback || p.first == mqttPubrec || p.first == mqttPubcomp:
		return d.answered(p)
	}
	return nil
}

// resume returns the packets with which a connection begins.
func (d *device) resume(present bool) (out []byte) {
	switch {
	case !d.persistent:
		d.window, d.starts = nil, append(d.starts, uint32(len(d.fates)))
	case !d.subscribed:
		out = appendPacket(out, mqttSubscribe, two(1000), d.properties(), mqttText("fleet/+"), []byte{2})
	case !present:
		d.crowd.record.accuse("MQTT sessions that are lost", "device %d", d.number)
	}
	for _, u := range d.window {
		if u.received {
			out = appendPacket(out, mqttPubrel, two(u.id))
		} else {
			out = d.appendPublish(out, u, mqttDup)
		}
	}
	return out
}

// answered applies a PUBACK, a PUBREC or a PUBCOMP.
func (d *device) answered(p mqttPacket) []byte {
	i := d.find(binary.BigEndian.Uint16(p.body))
	if i < 0 || d.window[i].received != (p.first == mqttPubcomp) {
		d.crowd.record.accuse("unexpected answers of MQTT", "device %d has got %x %x", d.number, p.first, p.body)
		return nil
	}
	switch u, failed := d.window[i], len(p.body) > 2 && p.body[2] >= 0x80; {
	case p.first == mqttPubcomp:
	case failed && d.persistent && d.qos == 2:
		d.fates[u.number] = turnedDown
	case failed:
	case p.first == mqttPubrec:
		d.fates[u.number], u.received = acknowledged, true
		return appendPacket(nil, mqttPubrel, two(u.id))
	default:
		d.fates[u.number] = acknowledged
	}
	d.window = slices.Delete(d.window, i, i+1)
	return nil
}

// receive applies a PUBLISH.
func (d *device) receive(p mqttPacket) []byte {
	id, payload := p.body[2+binary.BigEndian.Uint16(p.body):][:2], p.body[len(p.body)-5:]
	m, r := sentMessage{payload[0], binary.BigEndian.Uint32(payload[1:])}, d.crowd.record
	if qos := p.first >> 1 & 3; qos != d.devices[m.device].qos {
		r.accuse("MQTT messages with another QoS", "%v has %d", m, qos)
	} else if qos == 1 {
		d.got[m] = true
		return appendPacket(nil, mqttPuback, id)
	}
	if !d.unreleased[binary.BigEndian.Uint16(id)] {
		session := d.devices[m.device].sessionOf(m.number)
		if d.got[m] {
			r.accuse("messages with QoS 2 that have come twice", "%v at device %d, %s", m, d.number, now())
		} else if m.number < d.newest[session] {
			r.accuse("messages with QoS 2 out of order", "%v at device %d, %s", m, d.number, now())
		}
		d.unreleased[binary.BigEndian.Uint16(id)], d.got[m], d.newest[session] = true, true, m.number
	}
	return appendPacket(nil, mqttPubrec, id)
}

// sessionOf returns the first message of the session in which d has published a message. Order holds only within a
// session: a node that was cut off may still pass on the unacknowledged messages of an earlier session.
func (d *device) sessionOf(number uint32) sentMessage {
	first := sentMessage{device: d.number}
	for _, start := range d.starts {
		if start <= number {
			first.number = start
		}
	}
	return first
}

func now() string { return time.Now().Format("15:04:05.000") }

// check returns an error unless all exchanges of packets have ended, and each subscriber has the right messages.
func (f *fleet) check() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	var all []error
	for _, d := range f.devices {
		if !d.persistent {
			continue
		}
		if len(d.window)+len(d.unreleased) > 0 {
			all = append(all, fmt.Errorf("device %d has %d unfinished publishes, and waits for the PUBRELs %v",
				d.number, len(d.window), slices.Sorted(maps.Keys(d.unreleased))))
		}
		for _, from := range f.devices {
			for n, fate := range from.fates {
				m := sentMessage{from.number, uint32(n)}
				if fate == acknowledged && !d.got[m] {
					all = append(all, fmt.Errorf("device %d lacks the acknowledged message %v", d.number, m))
				} else if fate == turnedDown && d.got[m] {
					all = append(all, fmt.Errorf("device %d has the refused message %v", d.number, m))
				}
			}
		}
	}
	return errors.Join(all[:min(len(all), 10)]...)
}

// finishFleet waits until the devices have all their messages.
func (s *scene) finishFleet() {
	err := s.fleet.check()
	for late := time.Now().Add(wait.Limit / 2); err != nil && time.Now().Before(late); err = s.fleet.check() {
		time.Sleep(100 * time.Millisecond)
	}
	if err != nil {
		s.t.Error(err)
	}
	s.fleet.mu.Lock()
	defer s.fleet.mu.Unlock()
	for _, d := range s.fleet.devices {
		n := len(slices.DeleteFunc(slices.Clone(d.fates), func(f fate) bool { return f != acknowledged }))
		s.say("device %d has published %d messages with QoS %d; %d are acknowledged", d.number, len(d.fates), d.qos, n)
		if n == 0 {
			s.t.Errorf("device %d has had no acknowledgement", d.number)
		}
	}
}
