package cluster

import (
	"errors"
	"io"
	"net"
	"sync"
	"testing"
)

func withTLS(t *testing.T, orPlain bool) func(*Options) {
	return func(o *Options) {
		var err error
		o.Keys.TLS, err = SecretTLS()
		if err != nil {
			t.Fatal(err)
		}
		o.Keys.OrPlain = orPlain
	}
}

// TestOrPlain checks the connections of a cluster that changes to TLS one node after the other.
func TestOrPlain(t *testing.T) {
	either := start(t, withTLS(t, true))
	for name, tt := range map[string]struct {
		other  node
		secure bool
	}{
		"without TLS":   {start(t, nil), false},
		"with the same": {start(t, withTLS(t, true)), true},
		"with TLS only": {start(t, withTLS(t, false)), true},
	} {
		for _, ends := range [][2]node{{either, tt.other}, {tt.other, either}} {
			conn, _, err := ends[0].open(t.Context(), ends[1].Addr().String(), forIdentity, nil)
			if err != nil {
				t.Fatalf("a node %s: %v", name, err)
			}
			if _, plain := conn.(*net.TCPConn); plain == tt.secure {
				t.Errorf("a node %s: the connection is a %T", name, conn)
			}
			conn.Close()
		}
	}

	// The second attempt of a node whose handshake somebody has spoilt.
	conn, err := net.Dial("tcp", either.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	_, _, err = start(t, withTLS(t, true)).handshaker.Load().dial(t.Context(), conn, true, forIdentity, nil)
	if err != errDowngrade {
		t.Errorf("two nodes that have TLS meet without it: %v", err)
	}
}

// lossy returns the address of a proxy for a node. It closes each connection whose number, from 1, lose accepts.
func lossy(t *testing.T, to node, lose func(int) bool) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var tasks sync.WaitGroup
	t.Cleanup(func() { l.Close(); tasks.Wait() })
	tasks.Go(func() {
		for i := 1; ; i++ {
			in, err := l.Accept()
			if err != nil {
				return
			}
			if lose(i) {
				in.Close()
			} else if out, err := net.Dial("tcp", to.Addr().String()); err == nil {
				tasks.Go(func() { io.Copy(in, out); in.Close() })
				tasks.Go(func() { io.Copy(out, in); out.Close() })
			}
		}
	})
	return l.Addr().String()
}

// A lost handshake is repeated. However many are lost, the node is not refused, which would end it.
func TestLostHandshake(t *testing.T) {
	a, b := start(t, withTLS(t, true)), start(t, withTLS(t, true))
	if _, err := a.Identify(t.Context(), lossy(t, b, func(i int) bool { return i == 1 })); err != nil {
		t.Errorf("after one lost handshake: %v", err)
	}
	_, err := a.Identify(t.Context(), lossy(t, b, func(i int) bool { return i%2 == 1 }))
	if err == nil || errors.As(err, new(Refused)) {
		t.Errorf("when all handshakes are lost: %#v", err)
	}
}

// TestNewSecret replaces the secret in three steps, one node after the other.
func TestNewSecret(t *testing.T) {
	const next = "the secret that comes next"
	a, b, left := start(t, nil), start(t, nil), start(t, nil)
	for _, keys := range []Keys{{Secret: secret, OtherSecret: next}, {Secret: next, OtherSecret: secret},
		{Secret: next}} {
		for _, n := range []node{a, b} {
			if err := n.SetKeys(keys); err != nil {
				t.Fatal(err)
			}
			for _, ends := range [][2]node{{a, b}, {b, a}} {
				if _, err := ends[0].Identify(t.Context(), ends[1].Addr().String()); err != nil {
					t.Errorf("with %+v: %v", keys, err)
				}
			}
		}
	}
	if _, err := left.Identify(t.Context(), a.Addr().String()); !errors.Is(err, ErrSecret) {
		t.Errorf("a node with the old secret: %v", err)
	}
	want, _ := key(next, "gossip")
	if keys := a.keyring.GetKeys(); len(keys) != 1 || string(keys[0]) != string(want) {
		t.Error("gossip does not have the new key alone")
	}
	if a.SetKeys(Keys{Secret: next, OtherSecret: "short"}) == nil {
		t.Error("a short secret is taken")
	}
}
