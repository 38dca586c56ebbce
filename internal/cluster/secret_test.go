package cluster

import (
	"errors"
	"net"
	"testing"
)

func withTLS(t *testing.T, orPlain bool) func(*Options) {
	return func(o *Options) {
		var err error
		if o.Keys.TLS, err = SecretTLS(); err != nil {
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
			conn, _, err := ends[0].open(t.Context(), ends[1].Addr().String(), forAsking, nil)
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
	_, _, err = start(t, withTLS(t, true)).greeter.Load().dial(t.Context(), conn, true, forAsking, nil)
	if err != errDowngrade {
		t.Errorf("two nodes that have TLS meet without it: %v", err)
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
				if _, err := ends[0].Ask(t.Context(), ends[1].Addr().String()); err != nil {
					t.Errorf("with %+v: %v", keys, err)
				}
			}
		}
	}
	if _, err := left.Ask(t.Context(), a.Addr().String()); !errors.Is(err, ErrSecret) {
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
