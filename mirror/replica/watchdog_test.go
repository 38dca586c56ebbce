package replica

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/mirror"
)

// rooms is a Net that says which nodes can take something.
type rooms map[mirror.NodeID]chan struct{}

func (rooms) Send(mirror.NodeID, amqp.NodeFrame) error { return errNoLink }
func (r rooms) Room(to mirror.NodeID) <-chan struct{}  { return r[to] }

// Mirrors of one node keep those of another one waiting for no longer than a turn, and not at all while its link is
// full.
func TestBackfillReadsAreFair(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := rooms{2: make(chan struct{}), 3: closed, 4: closed}
		s := &New(Options{Net: net}).reads
		var fed []string
		ask := func(to mirror.NodeID, n int) {
			for i := range n {
				s.ask(to, func() { fed = append(fed, fmt.Sprint(to, ".", i)) })
			}
		}
		expect := func(want string) {
			t.Helper()
			synctest.Wait()
			if got := strings.Join(fed, " "); got != want {
				t.Errorf("%q were fed, want %q", got, want)
			}
			fed = nil
		}
		ask(2, 3)
		expect("")
		ask(3, 4)
		ask(4, 1)
		expect("3.0 3.1")
		s.done(0)
		s.done(0)
		expect("3.2 4.0")
		s.done(0)
		s.done(0)
		expect("3.3")
		s.done(0)
		close(net[2])
		expect("2.0 2.1")
		ask(4, 1)
		s.done(0)
		expect("2.2")
		s.done(0)
		expect("4.0")
		s.done(0)
		s.done(0)
		if s.busy != 0 || len(s.nodes) != 0 {
			t.Errorf("%d turns are taken by nobody, %d nodes wait", s.busy, len(s.nodes))
		}
	})
}
