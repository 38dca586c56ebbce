package link

import (
	"bytes"
	"encoding/binary"
	"io"
	"log/slog"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/limits/budget"
)

const emptyHeader = 14 // bytes of a content header without properties

// content returns the frames of a message whose header announces a size, and whose body has the size sent.
func content(announced, sent int) []byte {
	header := make([]byte, emptyHeader)
	binary.BigEndian.PutUint64(header[4:], uint64(announced))
	return amqp.AppendFrame(amqp.AppendFrame(nil, amqp.FrameHeader, 1, header), amqp.FrameBody, 1, make([]byte, sent))
}

// budgeted returns a link whose vhost may use 3 MiB.
func budgeted() *Link {
	pool := budget.NewPool("messages", slog.New(slog.DiscardHandler))
	pool.SetLimit(4 << 20)
	return &Link{Budget: &budget.Links{Account: pool.NewAccount("vhost", "v")}}
}

// receive starts a limiter of l for a broker that sends the given frames. The channel gets all that the client library
// would read, once the broker has sent everything.
func receive(t *testing.T, l *Link, frames []byte) (*limiter, <-chan []byte) {
	in, err := newLimiter(t.Context(), l)
	if err != nil {
		t.Fatal(err)
	}
	here, there := net.Pipe()
	w := newBufferedConn(here)
	w.in.limiter.Store(in)
	w.SetReadDeadline(time.Now().Add(time.Second))
	go func() { // ends when all is read, or with w
		there.Write(frames)
		there.Close()
	}()
	read := make(chan []byte, 1)
	go func() { // ends with the goroutine above
		all, err := io.ReadAll(w)
		if err != nil {
			t.Error(err)
		}
		read <- all
	}()
	synctest.Wait()
	return in, read
}

// TestLimiter checks that a connection is read only as far as the budget allows, that the time without reading does not
// count as missed heartbeats, and that replies get through after the end.
func TestLimiter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const messages = 100
		message, reply := content(keptMax, keptMax), amqp.AppendMethod(nil, 0, &amqp.ConnectionCloseOk{})
		each := cost(emptyHeader, keptMax)
		l := budgeted()
		in, read := receive(t, l, append(bytes.Repeat(message, messages), reply...))
		held := l.Budget.Account.Used() / each
		if held < 3 || held*each > 2<<20 {
			t.Fatalf("the link holds %d messages", held)
		}
		time.Sleep(time.Minute)
		for _, step := range []struct {
			tag      uint64
			multiple bool
			admitted int64 // beyond the first ones
		}{{2, false, 1}, {2, false, 1}, {3, true, 3}} {
			in.settle(step.tag, step.multiple)
			synctest.Wait()
			if used := l.Budget.Account.Used(); used != held*each || int64(in.tag) != held+step.admitted {
				t.Errorf("%+v: %d messages have come, and %d bytes are charged", step, in.tag, used)
			}
		}
		in.end()
		if got, want := <-read, append(bytes.Repeat(message, int(in.tag)), reply...); !bytes.Equal(got, want) {
			t.Errorf("%d bytes are read, want %d", len(got), len(want))
		}
		in.settle(messages, true)
		if used := l.Budget.Account.Used(); used != 0 {
			t.Errorf("%d bytes stay charged", used)
		}
	})
}

// TestReservation checks that a link whose attempt has ended without room for a message gets that room in the next one,
// whatever other links take meanwhile.
func TestReservation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := budgeted()
		large := new(Message)
		large.Body = make([]byte, 2<<20)
		other := &Link{Job: l.Job}
		each := cost(emptyHeader, 1)
		for _, want := range []error{errNoRoom, nil} {
			in, err := newLimiter(t.Context(), l)
			if err != nil {
				t.Fatal(err)
			}
			other.SetProbe(large)
			if _, err := in.admit(each); err != want {
				t.Fatalf("the result is %v, want %v", err, want)
			}
			other.SetProbe(nil)
		}
		time.Sleep(reserveTime)
		synctest.Wait()
		if used := l.Budget.Account.Used(); used != each {
			t.Errorf("%d bytes are charged, want %d", used, each)
		}
	})
}

// TestLargeMessages checks the limit for a body, and that the client library is made to forget a large one.
func TestLargeMessages(t *testing.T) {
	const most = keptMax + 1
	forget := amqp.AppendMethod(nil, 1, &amqp.BasicDeliver{})
	for _, tt := range []struct {
		announced, sent int
		added           []byte
		err             error
	}{
		{keptMax, keptMax, nil, nil},
		{most, most, forget, nil},
		{most, most - 1, nil, nil},
		{most + 1, most + 1, nil, errTooLarge},
		{1, 2, nil, errSurplus},
	} {
		frames := content(tt.announced, tt.sent)
		l := newFrameReader(bytes.NewReader(frames))
		l.bodyMax = most
		got, err := io.ReadAll(l)
		if err != tt.err || err == nil && !bytes.Equal(got, slices.Concat(frames, tt.added)) {
			t.Errorf("%d of %d bytes: %d bytes are added, %v", tt.sent, tt.announced, len(got)-len(frames), err)
		}
	}
}
