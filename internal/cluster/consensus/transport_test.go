package consensus

import (
	"io"
	"testing"
	"time"

	"github.com/hashicorp/raft"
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
	own := &transport{NetworkTransport: open(), store: &logStore{}, ctx: t.Context()}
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
