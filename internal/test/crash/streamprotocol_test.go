package crash

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/warrenmq/warren/internal/protocol/rabbitstream/wire"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/internal/test/streamclient"
	"github.com/warrenmq/warren/internal/test/wait"
)

// A numberedStream is a stream that has one named publisher, over all restarts. Message n has the publishing id n,
// so it must have the offset n-1. Before each Publish its first id is stored as an offset, under the publisher's name.
type numberedStream struct {
	p    *process
	size int // of a message, in bytes

	sent, confirmed uint64 // highest ids
}

const (
	numberedName  = "numbered" // of the stream and the publisher
	numberedBatch = 3          // messages in a Publish
)

// newNumberedStream starts the nodes, and creates the stream on the first, which its clients use.
func newNumberedStream(size int, arguments wire.Properties, nodes ...*process) *numberedStream {
	p := nodes[0]
	p.listenForStreams()
	startAll(nodes)
	c := p.openStream()
	defer c.Close()
	p.must(c.Call(streamclient.Request(wire.Create).Text(numberedName).Properties(arguments)))
	return &numberedStream{p: p, size: size}
}

// openStream is streamclient.Dial for a broker that has to accept.
func (p *process) openStream(client ...wire.Property) *streamclient.Conn {
	p.t.Helper()
	c, err := streamclient.Dial(p.t, p.streamAddr, client...)
	p.must(nil, err)
	return c
}

func (p *process) must(_ []byte, err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
}

var errEvicted = errors.New("the publisher got a MetadataUpdate")

// publish declares the publisher, and publishes from the first unconfirmed id on until id last is confirmed. It stays
// ahead of the confirms by a window of messages, and calls then before it cuts its connection.
func (l *numberedStream) publish(last, window uint64, then func()) error {
	c := l.p.openStream()
	defer c.Close()
	defer then()
	c.Handle = func(key wire.Key, fields []byte) error {
		if key == wire.MetadataUpdate {
			return errEvicted
		}
		for id := range slices.Chunk(fields[5:], 8) {
			l.confirmed++
			if key != wire.PublishConfirm || binary.BigEndian.Uint64(id) != l.confirmed {
				return fmt.Errorf("frame %d has %x in place of the confirm of %d", key, id, l.confirmed)
			}
		}
		return nil
	}
	_, err := c.Call(streamclient.Request(wire.DeclarePublisher).U8(0).Text(numberedName).Text(numberedName))
	for next := l.confirmed + 1; err == nil && l.confirmed < last; next += numberedBatch {
		var bodies [][]byte
		for n := range uint64(numberedBatch) {
			bodies = append(bodies, body(next+n, l.size))
		}
		c.Send(wire.Begin(nil, wire.StoreOffset).Text(numberedName).Text(numberedName).U64(next))
		c.Publish(0, next, bodies...)
		l.sent = max(l.sent, next+numberedBatch-1)
		err = c.ReadUntil(func() bool { return l.confirmed+window > next })
	}
	return err
}

// mark returns a publisher's highest id or a stored offset.
func (l *numberedStream) mark(key wire.Key, reference string) uint64 {
	l.p.t.Helper()
	c := l.p.openStream()
	defer c.Close()
	value, code, err := c.Query(key, reference, numberedName)
	if err != nil || code != wire.OK {
		l.p.t.Fatalf("query %d for %s: code %d, %v", key, reference, code, err)
	}
	return value
}

// read subscribes at an offset, and returns the numbers of the messages up to last. It ends before a chunk
// with a wrong CRC. client has the peer properties.
func (l *numberedStream) read(from, last uint64, client ...wire.Property) (list []uint64) {
	p := l.p
	p.t.Helper()
	c := p.openStream(client...)
	defer c.Close()
	done := false
	c.Handle = func(key wire.Key, fields []byte) error {
		if key != wire.Deliver {
			return fmt.Errorf("frame %d in place of a Deliver", key)
		}
		ch := takeChunk(c, fields)
		done = !ch.intact
		if done {
			return nil
		}
		for i, b := range ch.bodies() {
			n, ok := number(b)
			if offset := ch.offset + uint64(i); !ok || n != offset+1 {
				return fmt.Errorf("offset %d has %.40q", offset, b)
			}
			if !done {
				list, done = append(list, n), n >= last
			}
		}
		return nil
	}
	p.must(c.Call(streamclient.Subscribe(0, numberedName, wire.Offset{Type: wire.AtOffset, Value: from}, 10)))
	p.must(nil, c.ReadUntil(func() bool { return done }))
	return list
}

// check checks that the publisher's highest id covers the confirms, and is that of the last message.
func (l *numberedStream) check() {
	t := l.p.t
	t.Helper()
	highest := l.mark(wire.QueryPublisherSequence, numberedName)
	if highest < l.confirmed || highest > l.sent {
		t.Fatalf("the highest id is %d, want %d to %d", highest, l.confirmed, l.sent)
	}
	if list := l.read(0, highest); !slices.Contains(list, highest) {
		t.Fatalf("the highest id is %d, and the stream has %v", highest, list)
	}
}

// TestKillNamedPublisher kills the broker while a named publisher has unconfirmed messages, which it then repeats. Each
// is stored once, and publishing ids and stored offsets survive, also those whose chunks retention has long removed.
func TestKillNamedPublisher(t *testing.T) {
	t.Parallel()
	p := newProcess(t, t.TempDir(), "")
	l := newNumberedStream(500, wire.Properties{{Name: "max-length-bytes", Value: "100000"}}, p)
	c := p.openStream()
	c.Send(wire.Begin(nil, wire.StoreOffset).Text("early").Text(numberedName).U64(7))
	p.must(c.Call(streamclient.Request(wire.QueryOffset).Text("early").Text(numberedName)))
	c.Close()
	for range rounds(t) / 2 {
		p.must(nil, l.publish(l.confirmed+1+rand.Uint64N(2000), 200, p.kill))
		p.start()
		l.check()
		if stored := l.mark(wire.QueryOffset, numberedName); stored+numberedBatch <= l.confirmed || stored > l.sent {
			t.Fatalf("the stored offset is %d, with %d confirmed and %d sent", stored, l.confirmed, l.sent)
		}
		if stored := l.mark(wire.QueryOffset, "early"); stored != 7 {
			t.Fatalf("the early offset is %d, want 7", stored)
		}
	}
}

// outlast publishes up to id last, while a fault of the disk sets an alarm and then is ended by cure. The publisher may
// be held or evicted meanwhile. No message is missing or stored twice, also after a kill.
func (l *numberedStream) outlast(last uint64, cure func()) {
	p, first := l.p, make(chan error, 1)
	go func() { first <- l.publish(last, 100, func() {}) }() // ends after the cure at the latest
	wait.Until(p.t, "the disk alarm is set", func() bool { return strings.Contains(p.log.String(), "disk alarm set") })
	cure()
	if err := <-first; err != nil && err != errEvicted {
		p.t.Fatal(err)
	}
	wait.Until(p.t, "publishes are taken again", func() bool { return l.publish(last, 100, func() {}) == nil })
	l.check()
	p.kill()
	p.start()
	l.check()
}

// TestNamedPublisherWhenWritesFail makes the broker's writes fail for a while, by a limit on the size of its files.
func TestNamedPublisherWhenWritesFail(t *testing.T) {
	p := newProcess(t, t.TempDir(), "")
	l := newNumberedStream(500, nil, p)
	limit := func(bytes uint64) {
		to := unix.Rlimit{Cur: bytes, Max: unix.RLIM_INFINITY}
		p.must(nil, unix.Prlimit(p.cmd.Process.Pid, unix.RLIMIT_FSIZE, &to, nil))
	}
	p.must(nil, l.publish(1, 100, func() {}))
	limit(1 << 20)
	l.outlast(3000, func() { limit(unix.RLIM_INFINITY) })
}

func TestNamedPublisherOnFullDisk(t *testing.T) {
	if !long.Enabled() {
		t.Skip("make long runs it: the alarm is the same for all types of queue")
	}
	p := newProcess(t, smallDisk(t, "400m"), "disk_free_limit.absolute = 1\n")
	newNumberedStream(50_000, nil, p).outlast(10_000, func() {
		p.operate("set_policy", "cut", "^"+numberedName+"$", `{"max-length-bytes":30000000}`)
	})
}

// TestDamagedSendfileChunk flips a byte in a chunk that is sent straight from its file, so only the client notices.
// When it subscribes there again, a single node skips the chunk, and a node of a cluster gets it from another. A
// client that is not known to verify chunks never gets the damaged bytes.
func TestDamagedSendfileChunk(t *testing.T) {
	t.Parallel()
	java := []wire.Property{
		{Name: "product", Value: "RabbitMQ Stream"}, {Name: "platform", Value: "Java"}, {Name: "version", Value: "1.0"},
	}
	const size, victim, last = 200_000, 100, 110 // a chunk for each message; the victim is 20 MB into the stream
	for name, tt := range map[string]struct {
		nodes func(*testing.T) []*process
		skips bool // the victim
	}{
		"single":  {func(t *testing.T) []*process { return []*process{newProcess(t, t.TempDir(), "")} }, true},
		"cluster": {func(t *testing.T) []*process { return newCluster(t, 3, "") }, false},
	} {
		t.Run(name, func(t *testing.T) {
			if name == "cluster" && !long.Enabled() {
				t.Skip("make long runs it: TestDamagedCopy gets chunks from another node too")
			}
			l := newNumberedStream(size, nil, tt.nodes(t)...)
			p := l.p
			p.must(nil, l.publish(last, 10, func() {}))
			p.stop()
			flipBodies(p, 64<<20, body(victim, size))
			p.start()
			// A Deliver joins up to five of these chunks, so the wrong CRC may begin before the victim.
			first := l.read(0, last, java...)
			if len(first) >= victim || len(first) < victim-5 {
				t.Fatalf("the first subscription gets %v, want a wrong CRC for %d", first, victim)
			}
			var want []uint64
			for n := uint64(len(first)) + 1; n <= last; n++ {
				if n != victim || !tt.skips {
					want = append(want, n)
				}
			}
			if second := l.read(uint64(len(first)), last, java...); !slices.Equal(second, want) {
				t.Errorf("the second subscription gets %v, want %v", second, want)
			}
			if unknown := l.read(0, last); !slices.Equal(unknown, append(first, want...)) {
				t.Errorf("an unknown client gets %v", unknown)
			}
		})
	}
}
