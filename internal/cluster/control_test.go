package cluster

import (
	"context"
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
)

// A busy handler blocks after each frame.
type busy struct {
	*recorder
	free chan struct{}
}

func (h busy) Received(from ID, k Kind, body []byte, b *amqp.Buffer) {
	h.recorder.Received(from, k, body, b)
	<-h.free
}

// TestCallsPassMessages checks that short calls are answered while the other node is still busy with earlier messages.
func TestCallsPassMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := busy{newRecorder(), make(chan struct{})}
		var ends [2]*link
		here, there := net.Pipe()
		for i, conn := range []net.Conn{here, there} {
			ends[i] = newLink(Identity{Node: ID{byte(i + 1)}}, conn, h, 1000)
			go ends[i].run(func() {})
		}
		here, there = net.Pipe()
		go ends[0].runControl(here)
		go ends[1].runControl(there)
		synctest.Wait()
		for range 2 {
			if err := ends[0].send(Mirror, &amqp.NodeFrame{Parts: [][]byte{[]byte("a message")}}); err != nil {
				t.Fatal(err)
			}
		}
		for what := ""; what != "mirror"; {
			what = (<-h.events).what
		}
		ctx, stop := context.WithTimeout(t.Context(), time.Hour) // of the bubble's clock, which needs no real time
		defer stop()
		question := []byte("do I have a lease?")
		got, err := ends[0].forCall(question).ask(ctx, question)
		if err != nil || string(got) != "re: do I have a lease?" {
			t.Errorf("got %q, %v", got, err)
		}
		if long := make([]byte, maxShort+1); ends[0].forCall(long) != ends[0] {
			t.Error("a long request takes the control connection")
		}
		close(h.free)
		control := ends[0].control.Load()
		ends[0].end(errors.New("enough"))
		<-ends[0].done
		<-ends[1].done
		<-control.done // the control connection ends with the link
	})
}

// controlOf returns the control connection to a node as soon as there is one other than former.
func controlOf(t *testing.T, from, to node, former *link) *link {
	t.Helper()
	for {
		if control := from.linked(to.Self().Node).control.Load(); control != nil && control != former {
			return control
		}
		if t.Context().Err() != nil {
			t.Fatal("there is no control connection")
		}
		time.Sleep(time.Millisecond)
	}
}

// TestControlConnection checks that each link gets a control connection, and a new one if that breaks, without an event
// for the handler.
func TestControlConnection(t *testing.T) {
	a, b := pair(t, nil)
	there, back := controlOf(t, a, b, nil), controlOf(t, b, a, nil)
	there.conn.Close()
	controlOf(t, a, b, there)
	controlOf(t, b, a, back)
	for _, n := range []node{a, b} {
		select {
		case e := <-n.events:
			t.Errorf("the handler sees a control connection: %s, %v", e.what, e.why)
		default:
		}
	}
	got, err := a.Call(t.Context(), b.Self().Node, []byte("still there?"))
	if err != nil || string(got) != "re: still there?" {
		t.Errorf("got %q, %v", got, err)
	}
}
