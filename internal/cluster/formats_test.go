package cluster

import (
	"bytes"
	"errors"
	"net"
	"os"
	"path/filepath"
	"testing"
	"testing/cryptotest"

	"github.com/hashicorp/memberlist"

	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/test/formats"
)

func TestFormats(t *testing.T) {
	g := formats.Open(t, "cluster")
	g.Constants("frame kinds", heartbeat, Consensus, call, Queue, Mirror, piece, attach, forget, kinds)
	g.Constants("call kinds", callRequest, callResponse, callFailure, callCancel)
	g.Constants("purposes", forLink, forConsensus, forGossip, forIdentity, forRequests, forControl, forRepair, forRole)
	g.Text("mark of TLS", hasTLS)
	g.Text("pending calls", maxPending)
	g.Text("files", IdentityFile, backupFolder)
	formats.JSON[identityRecord](g, "identity")
	formats.JSON[Metadata](g, "gossip")
	formats.Check(g, "frame of a call", append(appendCall(nil, callResponse, 3), "body"...),
		func(body *[]byte) []byte { return append(appendHeader(nil, call, len(*body)), *body...) },
		func(b []byte) ([]byte, error) {
			r := newFrameReader(bytes.NewReader(b), MaxFrame)
			defer r.close()
			kind, body, err := r.next()
			return bytes.Clone(body), errors.Join(err, formats.OK(kind == call))
		})
	formats.Check(g, "key of a body", bodyKey{id: 2, size: 3, temporary: true},
		func(k *bodyKey) []byte { return k.append(nil) }, func(b []byte) (bodyKey, error) { return parseKey(b), nil })

	n := &Net{keyring: new(memberlist.Keyring)}
	g.NoError(n.SetKeys(Keys{Secret: "the secret of the sample, which is long enough"}))
	g.Bytes("key for gossip", n.keyring.GetPrimaryKey())
	goldenHandshake(t, g, "handshake", n.handshaker.Load().key, nil)
	goldenHandshake(t, g, "refused handshake", n.handshaker.Load().key, Refused("no"))

	dir := t.TempDir()
	g.NoError(WriteState(machine.OS.Disk, dir, "state", Checkpoint{Applied: 2}))
	b, err := os.ReadFile(filepath.Join(dir, "state"))
	g.NoError(err)
	g.Bytes("state file", b)
	got, err := ReadState[Checkpoint](machine.OS.Disk, dir, "state")
	g.NoError(err)
	g.Equal("state file", got, Checkpoint{Applied: 2})
}

func goldenHandshake(t *testing.T, g *formats.Golden, name string, key []byte, refusal error) {
	cryptotest.SetGlobalRandom(t, 1)
	side := func(node byte) *handshaker {
		self := Identity{Node: ID{node}, Cluster: ID{3}, Start: 4, process: ID{5, node}}
		return &handshaker{key: key, version: 12, oldest: 11, self: func() Identity { return self }}
	}
	a, b := net.Pipe()
	defer a.Close()
	dialer, acceptor, done := &transcribedConn{Conn: a}, &transcribedConn{Conn: b}, make(chan Identity)
	go func() {
		_, _, peer, _ := side(2).accept(t.Context(), acceptor, func(purpose, Identity) error { return refusal })
		done <- peer
	}()
	_, _, err := side(1).dial(t.Context(), dialer, true, forLink, nil)
	g.Equal(name, err, refusal)
	g.Equal(name, <-done, side(1).self())
	g.Bytes(name+", dialer", dialer.written)
	g.Bytes(name+", acceptor", acceptor.written)
}

type transcribedConn struct {
	net.Conn
	written []byte
}

func (c *transcribedConn) Write(b []byte) (int, error) {
	c.written = append(c.written, b...)
	return c.Conn.Write(b)
}
