// Package bubble runs a test's nodes and clients in a bubble of testing/synctest, on a network in memory. The clock
// advances only when all goroutines wait. So a wait costs nothing, and no timeout depends on the machine's speed. Files
// are real. For a test outside a bubble the functions use the operating system, so helpers can serve both kinds.
//
// The clock stops, and the test hangs, while a goroutine spins, or waits for a real socket or for a sync.Mutex. So a
// lock that is held during a wait must be a longlock.Mutex. A test in a bubble cannot call t.Run or t.Parallel.
package bubble

import (
	"context"
	"crypto/tls"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/sim/simnet"
)

var machines sync.Map // the machine.Machine of each testing.TB that is in a bubble

// Run runs test in a new bubble, in parallel with other tests.
func Run(t *testing.T, test func(*testing.T)) {
	t.Parallel()
	RunAlone(t, test)
}

// RunAlone is Run without t.Parallel.
func RunAlone(t *testing.T, test func(*testing.T)) {
	defer protectRaceDetector()()
	today, skipped := time.Now().Round(0), false
	synctest.Test(t, func(t *testing.T) {
		boot := time.Now()
		time.Sleep(time.Until(today)) // a bubble begins in 2000, before the process and the certificates
		network := simnet.New(rand.Uint64())
		network.Window = 64 << 20 // TLS and the clients hold a sync.Mutex while they write
		machines.Store(t, machine.Machine{
			Network: network.NewHost("127.0.0.1"), Disk: machine.OS.Disk,
			BootTime: func() time.Duration { return time.Since(boot) }, Shared: true, SegmentSize: 1 << 20,
		})
		t.Cleanup(func() {
			time.Sleep(time.Minute) // some goroutines of libraries end only with their timers
			machines.Delete(t)
			skipped = t.Skipped()
		})
		test(t)
	})
	if skipped {
		t.SkipNow() // synctest would report a pass
	}
}

// Subtest is t.Run for a subtest that has a bubble of its own. The subtest begins when its parent has returned.
func Subtest(t *testing.T, name string, test func(*testing.T)) {
	t.Run(name, func(t *testing.T) { Run(t, test) })
}

// Case stands in for t.Run inside a bubble, for cases that share nodes. It calls test with t itself, so cleanups wait
// for the end of the whole test, and t.Fatal ends it. The first case that fails is named in the log.
func Case(t *testing.T, name string, test func(*testing.T)) {
	t.Helper()
	failed := t.Failed()
	defer func() {
		if !failed && t.Failed() {
			t.Logf("in the case %q", name)
		}
	}()
	test(t)
}

var (
	mu         sync.Mutex // guards the variables below
	protected  int        // bubbles
	processors int        // before the first of them
)

// protectRaceDetector leaves a program with the race detector one processor, until undo is called. Go 1.26's detector
// crashes if two threads fire timers of one bubble at the same moment. It finds races without parallel threads too.
func protectRaceDetector() (undo func()) {
	build, ok := debug.ReadBuildInfo()
	if !ok || !slices.Contains(build.Settings, debug.BuildSetting{Key: "-race", Value: "true"}) {
		return func() {}
	}
	mu.Lock()
	defer mu.Unlock()
	protected++
	if protected == 1 {
		processors = runtime.GOMAXPROCS(1)
	}
	return func() {
		mu.Lock()
		defer mu.Unlock()
		protected--
		if protected == 0 {
			runtime.GOMAXPROCS(processors)
		}
	}
}

// Machine returns the machine for all nodes and clients of a test. Its address is 127.0.0.1.
func Machine(t testing.TB) machine.Machine {
	if m, ok := machines.Load(t); ok {
		return m.(machine.Machine)
	}
	return machine.OS
}

// A Host is a test as an argument of warrentest.Start, which then runs its nodes on the test's Machine.
type Host struct{ testing.TB }

// Machine implements ephemeral.Host.
func (h Host) Machine() machine.Machine { return Machine(h.TB) }

// Dial opens a TCP connection on the test's Machine.
func Dial(t testing.TB, address string) (net.Conn, error) {
	return Dialer(t)(context.Background(), "tcp", address)
}

// Dialer returns Dial in the form that libraries take.
func Dialer(t testing.TB) func(ctx context.Context, network, address string) (net.Conn, error) {
	network := Machine(t).Network
	return func(ctx context.Context, _, address string) (net.Conn, error) {
		return network.Dial(ctx, net.Dialer{}, address)
	}
}

// DialTLS is tls.Dial on the test's Machine.
func DialTLS(t testing.TB, address string, config *tls.Config) (*tls.Conn, error) {
	nc, err := Dial(t, address)
	if err != nil {
		return nil, err
	}
	if config.ServerName == "" {
		config = config.Clone()
		config.ServerName, _, _ = net.SplitHostPort(address)
	}
	c := tls.Client(nc, config)
	if err := c.Handshake(); err != nil {
		nc.Close()
		return nil, err
	}
	return c, nil
}

// NewServer is httptest.NewUnstartedServer on the test's Machine. The server is closed at the end of the test.
func NewServer(t testing.TB, handler http.HandlerFunc) *httptest.Server {
	t.Helper()
	l, err := Machine(t).Network.Listen(net.ListenConfig{}, "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := &httptest.Server{Listener: l, Config: &http.Server{Handler: handler}}
	t.Cleanup(s.Close)
	return s
}

// HTTP returns a client on the test's Machine.
func HTTP(t testing.TB) *http.Client {
	if _, ok := machines.Load(t); !ok {
		return http.DefaultClient
	}
	return &http.Client{Transport: &http.Transport{DialContext: Dialer(t), DisableKeepAlives: true}}
}

// DialAMQP is amqp091-go's Dial on the test's Machine.
func DialAMQP(t testing.TB, url string) (*amqp.Connection, error) {
	return DialAMQPWithin(t, url, 30*time.Second) // as in the library
}

// DialAMQPWithin is DialAMQP with a time limit for the handshake.
func DialAMQPWithin(t testing.TB, url string, limit time.Duration) (*amqp.Connection, error) {
	return amqp.DialConfig(url, amqp.Config{Locale: "en_US", Dial: func(_, address string) (net.Conn, error) {
		c, err := Dial(t, address)
		if err == nil {
			c.SetDeadline(time.Now().Add(limit))
		}
		return c, err
	}})
}
