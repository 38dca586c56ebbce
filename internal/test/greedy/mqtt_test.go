package greedy

import (
	"bytes"
	"encoding/binary"
	"io"
	"net"
	"strings"
	"time"

	"github.com/warrenmq/warren/internal/test/mqttclient"
)

// An mqttPeer speaks MQTT 5. After a failure its methods do nothing.
type mqttPeer struct {
	*socket
	client *mqttclient.Client // nil unless the socket has been open
}

// connectMQTT connects with a new client id, unless o has one.
func (t *tenant) connectMQTT(o mqttclient.Options) mqttPeer {
	p := mqttPeer{socket: t.dial(t.mqtt)}
	if o.ClientID == "" {
		o.ClientID = t.name()
	}
	o.User, o.Password = "tenant:tenant", "tenant"
	p.out = o.Packet()
	if p.flush() {
		p.client = mqttclient.New(p.Conn, mqttclient.V5)
	}
	if !p.await(mqttclient.TypeConnack) {
		p.check(io.EOF)
	}
	return p
}

var (
	cleanSession      = mqttclient.Options{}
	persistentSession = mqttclient.Options{Resume: true, Expiry: 86400}
)

// await flushes, and reads up to a packet. It returns false if that packet has a refusal.
func (p mqttPeer) await(t mqttclient.Type) (ok bool) {
	for p.flush() {
		if r, err := p.client.Next(); p.check(err) && r.Type == t {
			return len(r.Codes) == 0 || !r.Codes[len(r.Codes)-1].Failed()
		}
	}
	return false
}

// sync waits until the node has handled the earlier packets.
func (p mqttPeer) sync() (ok bool) {
	p.out = append(p.out, mqttclient.Pingreq...)
	return p.await(mqttclient.TypePingresp)
}

func (p mqttPeer) subscribe(qos mqttclient.SubscriptionOptions, filters ...string) (ok bool) {
	return p.flush() && p.check(p.client.Subscribe(qos, nil, filters...)) && p.await(mqttclient.TypeSuback)
}

func (p mqttPeer) unsubscribe(filters ...string) (ok bool) {
	return p.flush() && p.check(p.client.Unsubscribe(filters...)) && p.await(mqttclient.TypeUnsuback)
}

// publish collects a PUBLISH.
func (p mqttPeer) publish(m mqttclient.Publish) {
	p.out = append(m.AppendHead(p.out, mqttclient.V5, len(m.Payload)), m.Payload...)
}

// padded returns n new topics of 200 bytes that begin with prefix.
func (t *tenant) padded(prefix string, n int) (list []string) {
	for _, name := range t.names(n) {
		list = append(list, prefix+name+strings.Repeat("-", 200-len(prefix)-len(name)))
	}
	return list
}

// deafSubscribers publishes to 400 subscribers that never read. Each has a topic of its own, so they share no message.
func (t *tenant) deafSubscribers(qos uint8) {
	topics := t.names(400)
	for i, topic := range topics {
		p := t.connectMQTT([]mqttclient.Options{cleanSession, cleanSession, cleanSession, persistentSession}[i%4])
		p.deaf()
		p.subscribe(mqttclient.SubscriptionOptions(qos), topic)
	}
	p, body, sent := t.connectMQTT(cleanSession), make([]byte, 2<<20), 0
	t.repeat(func() bool {
		for _, topic := range topics {
			size := []int{len(body), 100}[sent/len(topics)%2]
			for range max((16<<10)/size, 1) {
				p.publish(mqttclient.Publish{Topic: []byte(topic), Payload: body[:size], QoS: qos, ID: 1})
			}
			sent++
			p.sync()
		}
		if sent >= 6*len(topics) {
			time.Sleep(10 * time.Second) // or the backlog would fill the disk
		}
		return true
	})
}

var mqttCases = []greedyCase{
	{"incomplete packets", "", func(t *tenant) {
		const connect, publish = byte(mqttclient.TypeConnect) << 4, byte(mqttclient.TypePublish) << 4
		t.repeat(func() bool {
			for _, size := range []int{60_000, mqttclient.LengthMax} {
				s := t.dial(t.mqtt)
				s.out = append(binary.AppendUvarint([]byte{connect}, uint64(size)), make([]byte, 50_000)...)
				s.flush()
				time.AfterFunc(5*time.Second, func() { s.check(net.ErrClosed) })
			}
			for _, c := range []struct{ size, sent int }{{mqttclient.LengthMax, 0}, {2 << 20, 0},
				{2 << 20, 2<<20 - 1}} {
				p := t.connectMQTT(cleanSession)
				p.out = append(binary.AppendUvarint([]byte{publish}, uint64(c.size)), make([]byte, c.sent)...)
				go p.flush() // ends when the socket is closed
			}
			return false
		})
	}},
	{"unread messages with QoS 0", "", func(t *tenant) { t.deafSubscribers(0) }},
	{"unread messages with QoS 1 or 2", "", func(t *tenant) { t.deafSubscribers(1) }},
	{"persistent sessions", "", func(t *tenant) {
		for range 16 {
			go t.repeat(func() bool {
				p := t.connectMQTT(persistentSession)
				defer p.check(io.EOF)
				return p.subscribe(1, t.name()) && p.subscribe(0, t.name())
			})
		}
		<-t.Done()
	}},
	{"filters", definitions, func(t *tenant) {
		t.repeat(func() bool {
			t.connectMQTT(cleanSession).subscribe(0, t.names(100_000)...)
			for range 10 {
				p := t.connectMQTT(cleanSession)
				for range 3 {
					p.subscribe(1, t.padded("a/+/", 500)...)
				}
			}
			return false
		})
	}},
	{"shared subscriptions", "", func(t *tenant) {
		common := t.padded("$share/common/", 100)
		for _, session := range []mqttclient.Options{cleanSession, persistentSession} {
			go t.repeat(func() bool {
				p := t.connectMQTT(session)
				return p.subscribe(1, common...) && p.subscribe(1, t.padded("$share/own/", 100)...)
			})
		}
		<-t.Done()
	}},
	{"topic aliases", "", func(t *tenant) {
		o := mqttclient.Options{Properties: mqttclient.AppendNumber(nil, mqttclient.TopicAliasMaximum, 1<<16-1)}
		t.repeat(func() bool {
			p, name := t.connectMQTT(o), t.name()
			p.subscribe(0, name+"/#")
			for i, topic := range t.padded(name+"/", 64) {
				alias := mqttclient.AppendNumber(nil, mqttclient.TopicAlias, uint32(i%16+1))
				p.publish(mqttclient.Publish{Topic: []byte(topic), Properties: alias})
			}
			return p.sync()
		})
	}},
	{"unreleased packet ids of a clean session", "", func(t *tenant) {
		t.repeat(func() bool {
			p := t.connectMQTT(cleanSession)
			for id := 1; id < 1<<15; id++ {
				p.publish(mqttclient.Publish{Topic: []byte("t"), QoS: 2, ID: uint16(id)})
			}
			return p.sync()
		})
	}},
	{"copies of retained messages", "", func(t *tenant) {
		p := t.connectMQTT(cleanSession)
		retain := func(topics []string, size int) {
			for _, topic := range topics {
				body := bytes.Repeat([]byte{'x'}, size)
				p.publish(mqttclient.Publish{Topic: []byte(topic), Payload: body, QoS: 1, ID: 1, Retain: true})
			}
			p.sync()
		}
		retain(t.padded("small/", 4096), 10)
		retain(t.padded("large/", 20), 1<<20)
		for i := range 400 { // these clients read, but never acknowledge
			s := t.connectMQTT(cleanSession)
			s.subscribe(1, []string{"small/#", "large/#"}[i%2])
			s.subscribe(mqttclient.RetainedNever, "live/#")
			s.discard()
		}
		retain(t.padded("live/", 4096), 10)
		stalled := t.connectMQTT(cleanSession)
		t.repeat(func() bool {
			filters := t.padded("other/", 900)
			return stalled.subscribe(1, "#") && stalled.subscribe(1, filters...) && stalled.unsubscribe(filters...)
		})
	}},
}
