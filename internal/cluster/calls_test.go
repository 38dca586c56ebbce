package cluster

import (
	"context"
	"errors"
	"strconv"
	"sync"
	"testing"
)

func TestCalls(t *testing.T) {
	a, b := pair(t, nil)
	var all sync.WaitGroup
	for i := range 500 {
		for _, ends := range [][2]node{{a, b}, {b, a}} {
			all.Go(func() {
				got, err := ends[0].Call(t.Context(), ends[1].Self().Node, []byte(strconv.Itoa(i)))
				if err != nil || string(got) != "re: "+strconv.Itoa(i) {
					t.Errorf("call %d: %q, %v", i, got, err)
				}
			})
		}
	}
	all.Wait()
	if _, err := a.Call(t.Context(), b.Self().Node, []byte("fail")); err != callError("as you wish") {
		t.Errorf("the handler's error comes as %v", err)
	}
	if _, err := a.Call(t.Context(), ID{1}, nil); err != ErrNoLink {
		t.Errorf("a call to nobody: %v", err)
	}
}

// TestCallsEnd checks that the context of a call ends at the callee when the caller gives up, and that the caller gets
// an error when the link breaks.
func TestCallsEnd(t *testing.T) {
	a, b := pair(t, nil)
	ctx, stop := context.WithCancel(t.Context())
	result := make(chan error)
	ask := func() {
		_, err := a.Call(ctx, b.Self().Node, []byte("wait"))
		result <- err
	}
	go ask()
	served := <-b.served
	stop()
	<-served.Done()
	if err := <-result; !errors.Is(err, context.Canceled) {
		t.Errorf("a cancelled call: %v", err)
	}

	ctx = t.Context()
	go ask()
	served = <-b.served
	a.linked(b.Self().Node).conn.Close()
	<-served.Done()
	if err := <-result; err != ErrNoLink {
		t.Errorf("a call whose link breaks: %v", err)
	}
}
