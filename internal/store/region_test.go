package store_test

import (
	"bytes"
	"io"
	"math"
	"net"
	"os"
	"testing"

	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/machine/socket"
	"github.com/warrenmq/warren/internal/store"
)

// A regionRig is a queue on a real disk. The content of a message is its number, repeated.
type regionRig struct {
	*store.Queue
	told *listener
	last uint64
}

func newLender(t *testing.T) *regionRig {
	s, _, err := store.Open(machine.OS.Disk, t.TempDir(), store.Options{SegmentSize: 256 << 10})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	l := &regionRig{Queue: s.Queue(1), told: newListener()}
	l.Handle(l.told, store.FlushNone)
	return l
}

func (l *regionRig) add(address string, size int) {
	l.last++
	l.Message(&store.Message{Seq: l.last, Address: []byte(address), Body: bytes.Repeat([]byte{byte(l.last)}, size)})
	l.Submit()
	l.told.wait(l.last)
}

func (l *regionRig) readRegions(maxBytes int) []store.Message {
	got := make(chan []store.Message)
	may := func(m *store.Message) bool { return string(m.Address) == "yes" }
	l.ReadRegions(1, math.MaxUint64, maxBytes, may, func(list []store.Message, _ error) { got <- list })
	return <-got
}

func TestReadRegionsLeavesLargeContentInTheFile(t *testing.T) {
	l := newLender(t)
	cases := []struct {
		address  string
		size     int
		isRegion bool
	}{{"yes", 70_000, true}, {"no", 70_000, false}, {"yes", 100, false}, {"yes", 70_000, true}, {"no", 70_000, false}}
	for _, tt := range cases {
		l.add(tt.address, tt.size)
	}
	l.add("yes", 70_000) // behind the limit on copies
	list := l.readRegions(100_000)
	if len(list) != len(cases) {
		t.Fatalf("%d messages, want %d", len(list), len(cases))
	}
	for i, tt := range cases {
		m := &list[i]
		region, isRegion := m.Memory.(*store.FileRegion)
		if isRegion && !region.Verify() {
			t.Errorf("message %d fails its verification", m.Seq)
		}
		if isRegion {
			m.Body = make([]byte, region.Size)
			region.File.(io.ReaderAt).ReadAt(m.Body, region.Offset)
		}
		if want := bytes.Repeat([]byte{byte(i + 1)}, tt.size); isRegion != tt.isRegion || !bytes.Equal(m.Body, want) {
			t.Errorf("message %d: region %v, %d bytes; want %+v", m.Seq, isRegion, len(m.Body), tt)
		}
		m.Memory.Release(1)
	}
}

// After sendfile the socket refers to the file's pages. If the file were used again, a slow client would read the
// messages of other queues.
func TestFileWithRegionIsNeverOverwritten(t *testing.T) {
	if !socket.CanSendFile {
		t.Skip("no sendfile on this system")
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	client, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	server, err := listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()

	const size = 20_000 // fits into the socket
	l := newLender(t)
	l.add("yes", size)
	region := l.readRegions(1)[0].Memory.(*store.FileRegion)
	name := region.File.(interface{ Name() string }).Name()
	if err := socket.New(server).SendFile([]byte("head"), region.File, region.Offset, region.Size); err != nil {
		t.Fatal(err)
	}
	region.Release(1)
	for err == nil && l.last < 5000 { // until the file is removed, or must have been used again
		l.add("no", size)
		l.Settle(1, l.last)
		_, err = os.Stat(name)
	}
	got := make([]byte, len("head")+size)
	io.ReadFull(client, got)
	if !bytes.Equal(got, append([]byte("head"), bytes.Repeat([]byte{1}, size)...)) || err == nil {
		t.Errorf("the client has read %q…; the file: %v", got[:16], err)
	}
}
