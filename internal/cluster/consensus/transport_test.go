package consensus

import (
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/warrenmq/warren/mirror"
)

// A sender whose entry was refused does not block when it sends more, although the answers are no longer read.
func TestPipelineAfterRefusal(t *testing.T) {
	open := func() *raft.NetworkTransport {
		n, err := raft.NewTCPTransport("127.0.0.1:0", nil, 3, time.Minute, io.Discard)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { n.Close() })
		return n
	}
	other := open()
	go func() { // until the test ends
		for {
			select {
			case r := <-other.Consumer():
				r.Respond(&raft.AppendEntriesResponse{Term: 2}, nil)
			case <-t.Context().Done():
				return
			}
		}
	}()
	own := newTransport(t.Context(), open(), nil, &logStore{}, now)
	p, err := own.AppendEntriesPipeline("other", other.LocalAddr())
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	send := func() error {
		_, err := p.AppendEntries(&raft.AppendEntriesRequest{Term: 1}, &raft.AppendEntriesResponse{})
		return err
	}
	if err := send(); err != nil {
		t.Fatal(err)
	}
	<-p.Consumer()
	for send() == nil {
	}
}

// pipes are a raft.StreamLayer in memory, which connects to itself.
type pipes struct {
	conns  chan net.Conn
	closed chan struct{}
}

func (p pipes) Addr() net.Addr { return &net.TCPAddr{} }
func (p pipes) Close() error   { close(p.closed); return nil }

func (p pipes) Accept() (net.Conn, error) {
	select {
	case c := <-p.conns:
		return c, nil
	case <-p.closed:
		return nil, net.ErrClosed
	}
}

func (p pipes) Dial(raft.ServerAddress, time.Duration) (net.Conn, error) {
	here, there := net.Pipe()
	p.conns <- there
	return here, nil
}

// slowTerm is the term whose requests the follower of looped answers late.
const slowTerm = 9

// looped returns a transport to a follower that accepts everything from term 2 on. It needs a synctest bubble.
func looped(t *testing.T) *transport {
	streams := raft.NewNetworkTransport(pipes{make(chan net.Conn), make(chan struct{})}, 3, time.Minute, io.Discard)
	t.Cleanup(func() {
		streams.CloseStreams()
		streams.Close()
	})
	go func() { // until the test ends
		for {
			select {
			case r := <-streams.Consumer():
				term := r.Command.(*raft.AppendEntriesRequest).Term
				if term == slowTerm {
					time.Sleep(2 * quickRTT)
				}
				r.Respond(&raft.AppendEntriesResponse{Term: max(term, 2), Success: term >= 2}, nil)
			case <-t.Context().Done():
				return
			}
		}
	}()
	return newTransport(t.Context(), streams, nil, &logStore{}, now)
}

// beating returns a function that sends a heartbeat as raft does.
func (t *transport) beating(term uint64) func() error {
	return func() error {
		return t.AppendEntries("a", "a", &raft.AppendEntriesRequest{Term: term}, &raft.AppendEntriesResponse{})
	}
}

// takes checks how long f takes by the bubble's clock.
func takes(t *testing.T, what string, want time.Duration, f func() error) {
	t.Helper()
	began := time.Now()
	if err := f(); err != nil || time.Since(began) != want {
		t.Errorf("%s took %v, want %v; error: %v", what, time.Since(began), want, err)
	}
}

func TestHeartbeatsWaitForThePulse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		own := looped(t)
		beat := own.beating
		takes(t, "a refused heartbeat", 0, beat(1))
		if own.confirmed("a", 1) != 0 {
			t.Error("a refusal confirms the leader")
		}
		before := now()
		takes(t, "the first heartbeat", 0, beat(2))
		if at := own.confirmed("a", 2); at < before || own.confirmed("a", 3)+own.confirmed("b", 2) != 0 {
			t.Errorf("confirmed at %v, before it was sent at %v, or for another term or node", at, before)
		}
		takes(t, "the next one", heartbeatEvery, beat(2))
		time.Sleep(heartbeatEvery + time.Millisecond)
		takes(t, "one that has missed its pulse", 0, beat(2))
		takes(t, "the first of a new term", 0, beat(3))
		time.AfterFunc(time.Millisecond, own.store.written)
		takes(t, "one before a write", time.Millisecond, beat(3))
		takes(t, "a slow one", 2*quickRTT, beat(slowTerm))
		takes(t, "the one after it", 2*quickRTT, beat(slowTerm))
	})
}

func TestOnlyRepetitionsWaitForThePulse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		own := looped(t)
		p, err := own.AppendEntriesPipeline("a", "a")
		if err != nil {
			t.Fatal(err)
		}
		defer p.Close()
		send := func(committed uint64) func() error {
			return func() error {
				r := &raft.AppendEntriesRequest{Term: 2, PrevLogEntry: 7, LeaderCommitIndex: committed}
				_, err := p.AppendEntries(r, &raft.AppendEntriesResponse{})
				<-p.Consumer()
				return err
			}
		}
		own.store.last.Store(7)
		takes(t, "a heartbeat", 0, own.beating(2))
		takes(t, "an old commit", 0, send(6))
		takes(t, "its repetition while the next is due", 0, send(6))
		takes(t, "the last commit", 0, send(7))
		takes(t, "its repetition", repeatEvery, send(7))
		time.AfterFunc(time.Millisecond, own.store.written)
		takes(t, "one before a write", time.Millisecond, send(7))
		own.store.last.Store(8)
		takes(t, "one after a write", 0, send(7))
		own.store.last.Store(7)
		takes(t, "a slow heartbeat", 2*quickRTT, own.beating(slowTerm))
		takes(t, "a repetition after it", 0, send(7))
	})
}

func TestLeaderChecksWhenALeaseEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &leaderLoop{leases: mirror.NewLeaseTable(0), up: map[mirror.NodeID]mirror.Member{1: {}}}
		for at, want := range map[time.Duration]time.Duration{
			0: checkEvery, mirror.LeaseGiven - time.Millisecond: time.Millisecond, mirror.LeaseGiven: checkEvery,
		} {
			if got := c.untilCheck(at); got != want {
				t.Errorf("at %v the next look is in %v, want %v", at, got, want)
			}
		}
	})
}
