package cluster

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/leak"
)

func TestMain(m *testing.M) { leak.Main(m) }

const secret = "a secret of the tests alone"

// An event is one call of a Handler.
type event struct {
	what string // linked, unlinked, or the kind of a frame
	from ID
	body string
	why  error
}

// A recorder is a Handler that passes its calls to the test as events. Called returns its argument after "re: ", except
// for two texts.
type recorder struct {
	events chan event
	served chan context.Context // contexts of calls that wait until they end
	busy   sync.Mutex           // Unlinked and Received wait for it
}

func newRecorder() *recorder {
	return &recorder{events: make(chan event, 100_000), served: make(chan context.Context, 100)}
}

func (r *recorder) Linked(p Identity) { r.events <- event{what: "linked", from: p.Node} }
func (r *recorder) Unlinked(p Identity, why error) {
	r.busy.Lock()
	defer r.busy.Unlock()
	r.events <- event{what: "unlinked", from: p.Node, why: why}
}
func (r *recorder) Received(from ID, k Kind, body []byte, b *amqp.Buffer) {
	r.busy.Lock()
	defer r.busy.Unlock()
	names := [...]string{Consensus: "consensus", Queue: "queue", Mirror: "mirror"}
	r.events <- event{what: names[k], from: from, body: string(body)}
}

func (r *recorder) Called(ctx context.Context, from ID, body []byte) ([]byte, error) {
	switch string(body) {
	case "fail":
		return nil, errors.New("as you wish")
	case "wait":
		r.served <- ctx
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return append([]byte("re: "), body...), nil
}

// expect receives the next event, and fails the test if it is another one.
func (r *recorder) expect(t *testing.T, what string, from ID) event {
	t.Helper()
	e := <-r.events
	if e.what != what || e.from != from {
		t.Fatalf("got %q from %s (%v), want %q from %s", e.what, e.from, e.why, what, from)
	}
	return e
}

type node struct {
	*Net
	*recorder
	dir string
}

func identity(t *testing.T, dir string) Identity {
	t.Helper()
	self, err := OpenIdentity(machine.OS.Disk, dir)
	if err != nil {
		t.Fatal(err)
	}
	return self
}

// start starts a node that runs until the test ends. change may be nil.
func start(t *testing.T, change func(*Options)) node {
	t.Helper()
	n := node{recorder: newRecorder(), dir: t.TempDir()}
	o := Options{
		Machine: machine.OS,
		Self:    identity(t, n.dir), Keys: Keys{Secret: secret}, Listen: "127.0.0.1:0",
		Handler: n.recorder, Log: slog.New(slog.DiscardHandler),
	}
	if change != nil {
		change(&o)
	}
	var err error
	n.Net, err = Listen(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { n.Close() })
	return n
}

// pair starts two linked nodes. The first is the one that dials.
func pair(t *testing.T, change func(*Options)) (a, b node) {
	t.Helper()
	a, b = start(t, change), start(t, change)
	if b.Self().Node.less(a.Self().Node) {
		a, b = b, a
	}
	b.Link(a.Self().Node, a.Addr().String())
	a.Link(b.Self().Node, b.Addr().String())
	a.expect(t, "linked", b.Self().Node)
	b.expect(t, "linked", a.Self().Node)
	return a, b
}

func TestIdentity(t *testing.T) {
	dir := t.TempDir()
	first, second := identity(t, dir), identity(t, dir)
	if first.Node != second.Node || first.Node == (ID{}) {
		t.Errorf("the node was %s and is %s", first.Node, second.Node)
	}
	if first.Start != 1 || second.Start != 2 || first.process == second.process {
		t.Errorf("starts are %d and %d, want 1 and 2, as different processes", first.Start, second.Start)
	}
	if err := os.WriteFile(filepath.Join(dir, IdentityFile), []byte("{}"), 0o600); err != nil {
		t.Fatal(err)
	}
	_, err := OpenIdentity(machine.OS.Disk, dir)
	if err == nil || !strings.Contains(err.Error(), "does not say who this node is") {
		t.Errorf("a file without an id: %v", err)
	}
}

func TestSetCluster(t *testing.T) {
	a, b := pair(t, nil)
	if err := a.SetCluster(a.dir, ID{1}); err != nil {
		t.Fatal(err)
	}
	if got := identity(t, a.dir); got.Cluster != (ID{1}) || got.Node != a.Self().Node {
		t.Errorf("after a restart the node is %s in cluster %s", got.Node, got.Cluster)
	}
	a.expect(t, "unlinked", b.Self().Node)
	a.expect(t, "linked", b.Self().Node) // b is in no cluster yet

	if err := b.SetCluster(b.dir, ID{2}); err != nil {
		t.Fatal(err)
	}
	a.expect(t, "unlinked", b.Self().Node)
	if _, err := b.Identify(t.Context(), a.Addr().String()); !errors.As(err, new(Refused)) {
		t.Errorf("nodes of two clusters: %v", err)
	}
}

// TestSecurity checks all ways to secure the connections: the same nodes are linked, and frames are sent in both
// directions.
func TestSecurity(t *testing.T) {
	made := func() *tls.Config {
		c, err := SecretTLS()
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	certs := "../../testdata/tls/"
	files, err := FileTLS(config.TLS{CertFile: certs + "server_cert.pem", CAFile: certs + "ca_cert.pem",
		KeyFile: "../config/keyfile/testdata/aes-SHA256.pem", Password: "secret"})
	if err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		name string
		tls  func() *tls.Config
	}{
		{"plain", func() *tls.Config { return nil }},
		{"TLS by secret", made},
		{"TLS by files", func() *tls.Config { return files }},
	} {
		t.Run(tt.name, func(t *testing.T) {
			a, b := pair(t, func(o *Options) { o.Keys.TLS = tt.tls() })
			long := strings.Repeat("long", amqp.SplicedPart)
			for _, ends := range [][2]node{{a, b}, {b, a}} {
				from, to := ends[0], ends[1]
				parts := [][]byte{[]byte("short "), []byte(long), []byte(" end")}
				if err := from.Send(to.Self().Node, Mirror, amqp.NodeFrame{Parts: parts}); err != nil {
					t.Fatal(err)
				}
				if e := to.expect(t, "mirror", from.Self().Node); e.body != "short "+long+" end" {
					t.Errorf("%d bytes came, which are not those that were sent", len(e.body))
				}
			}
		})
	}
	t.Run("one end alone", func(t *testing.T) {
		plain, secured := start(t, nil), start(t, func(o *Options) { o.Keys.TLS = made() })
		certified := start(t, func(o *Options) { o.Keys.TLS = files })
		for _, ends := range [][2]node{{plain, secured}, {secured, plain}, {secured, certified}, {certified, secured}} {
			_, err := ends[0].Identify(t.Context(), ends[1].Addr().String())
			if err == nil || !strings.Contains(err.Error(), "TLS") {
				t.Errorf("got %v, want a sentence about TLS", err)
			}
		}
	})
}

func TestRefusals(t *testing.T) {
	first := start(t, func(o *Options) { o.Self.Cluster = ID{1} })
	for _, tt := range []struct {
		name   string
		change func(*Options)
		want   string
	}{
		{"another secret", func(o *Options) { o.Keys.Secret = "some other secret" },
			"join secrets of the two nodes differ"},
		{"another cluster", func(o *Options) { o.Self.Cluster = ID{2} }, "two clusters cannot be merged"},
		{"a copied id", func(o *Options) { o.Self.Node = first.Self().Node }, "its data folder was copied"},
		{"the same cluster", func(o *Options) { o.Self.Cluster = ID{1} }, ""},
		{"no cluster yet", func(o *Options) {}, ""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			other := start(t, tt.change)
			for _, ends := range [][2]node{{first, other}, {other, first}} {
				who, err := ends[0].Identify(t.Context(), ends[1].Addr().String())
				if tt.want == "" {
					if err != nil || who.Node != ends[1].Self().Node {
						t.Errorf("got %s, %v", who.Node, err)
					}
				} else if !errors.As(err, new(Refused)) || !strings.Contains(err.Error(), tt.want) ||
					strings.Contains(err.Error(), "\n") {
					t.Errorf("got %v, want a sentence with %q", err, tt.want)
				}
			}
		})
	}
	t.Run("a node removed", func(t *testing.T) {
		strict := start(t, func(o *Options) {
			o.Admit = func(Identity) error { return Refused("this node was removed") }
		})
		_, err := first.Identify(t.Context(), strict.Addr().String())
		if err == nil || err.Error() != "this node was removed" {
			t.Errorf("got %v", err)
		}
	})
	t.Run("itself", func(t *testing.T) {
		if _, err := first.Identify(t.Context(), first.Addr().String()); err != ErrSelf {
			t.Errorf("got %v, want %v", err, ErrSelf)
		}
	})
	t.Run("a short secret", func(t *testing.T) {
		_, err := Listen(Options{Machine: machine.OS, Keys: Keys{Secret: "guess me"}})
		if err == nil || !strings.Contains(err.Error(),
			"at least 16") {
			t.Errorf("got %v", err)
		}
	})
}

// TestVersions checks that both nodes report versions that are too far apart, whichever is older.
func TestVersions(t *testing.T) {
	for _, tt := range []struct {
		name             string
		dialed, accepted [2]uint16 // version, oldest
		fits             bool
	}{
		{"the same", [2]uint16{1, 1}, [2]uint16{1, 1}, true},
		{"a newer one that knows the old", [2]uint16{1, 1}, [2]uint16{2, 1}, true},
		{"too old to dial", [2]uint16{1, 1}, [2]uint16{3, 2}, false},
		{"too old to answer", [2]uint16{3, 2}, [2]uint16{1, 1}, false},
		{"older than the cluster", [2]uint16{11, 11}, [2]uint16{12, 12}, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			greeter := func(v [2]uint16) *handshaker {
				self := identity(t, t.TempDir())
				return &handshaker{key: []byte(secret), self: func() Identity { return self },
					version: v[0], oldest: v[1]}
			}
			// created before the handshake's timeout begins, because they write to the disk
			dials, accepts := greeter(tt.dialed), greeter(tt.accepted)
			here, there := net.Pipe()
			accepted := make(chan error)
			go func() { // ends with the handshake
				_, _, _, err := accepts.accept(t.Context(), there, func(purpose, Identity) error { return nil })
				accepted <- err
			}()
			_, _, err := dials.dial(t.Context(), here, false, forIdentity, nil)
			for _, err := range []error{err, <-accepted} {
				if tt.fits != (err == nil) || err != nil && !errors.Is(err, ErrVersion) {
					t.Errorf("got %v", err)
				}
			}
			here.Close()
			there.Close()
		})
	}
}

// After a finalisation the handshake refuses the programs that lack the cluster's version.
func TestHandshakeNeedsClusterVersion(t *testing.T) {
	gate := new(versions.Gate)
	a, b := start(t, func(o *Options) { o.Gate = gate }), start(t, nil)
	gate.Set(&versions.State{Finalized: 999})
	_, err := b.Identify(t.Context(), a.Addr().String())
	if want := Unsupported("this node", 999, versions.Newest()); !errors.Is(err, want) {
		t.Errorf("got %v, want %v", err, want)
	}
}

// Nodes that check versions at the same time answer each other, but do not take their own answers for another node's.
func TestCheckVersions(t *testing.T) {
	addresses := []string{freeport.Addr(), freeport.Addr()}
	first := make(chan error, 1)
	go func() {
		first <- CheckVersions(t.Context(), machine.OS.Network, Keys{}, addresses[0], addresses, time.Hour)
	}() // ends with second
	g := &handshaker{network: machine.OS.Network, version: versions.First, oldest: versions.First}
	for answered, own := false, g.hello(forIdentity); !answered; {
		select {
		case err := <-first:
			t.Fatalf("a node that is alone does not wait: %v", err)
		default:
			answered, _ = g.askVersions(t.Context(), addresses, &own)
		}
	}
	second := start(t, func(o *Options) { o.Listen = addresses[1] })
	if err := <-first; err != nil {
		t.Errorf("beside the same version: %v", err)
	}
	old := *second.handshaker.Load()
	old.version, old.oldest = 2, 2
	second.handshaker.Store(&old)
	err := CheckVersions(t.Context(), machine.OS.Network, Keys{}, addresses[0], addresses, 0)
	if !errors.As(err, new(Refused)) {
		t.Errorf("beside an earlier version: %v", err)
	}
}

// TestStranger checks that a client that is not a node gets no response and does no harm.
func TestStranger(t *testing.T) {
	a := start(t, nil)
	conn, err := net.Dial("tcp", a.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := io.WriteString(conn, strings.Repeat("GET / HTTP/1.1\r\n", 10)); err != nil {
		t.Fatal(err)
	}
	if answer, _ := io.ReadAll(conn); len(answer) != 0 {
		t.Errorf("a stranger is told %q", answer)
	}
}

// TestSilentStranger checks that a connection without a handshake is closed after the handshake's timeout.
func TestSilentStranger(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		here, there := net.Pipe()
		defer there.Close()
		g := handshaker{key: []byte(secret), version: versions.First, oldest: versions.First}
		began := time.Now()
		if _, _, _, err := g.accept(t.Context(), here, nil); err == nil || time.Since(began) != handshakeTimeout {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
	})
}
