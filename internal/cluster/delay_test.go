package cluster

import (
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
)

// The times are those of the bubble's clock.
func TestDelayedFrames(t *testing.T) {
	const ms = time.Millisecond
	type frame struct{ sent, delay, arrives time.Duration }
	for name, frames := range map[string][]frame{
		"an idle link writes at once":    {{0, 5 * ms, 0}, {6 * ms, 5 * ms, 6 * ms}},
		"frames wait for the timer":      {{0, 0, 0}, {ms, 5 * ms, 5 * ms}, {2 * ms, 5 * ms, 5 * ms}},
		"a frame takes the others along": {{0, 0, 0}, {ms, 5 * ms, 2 * ms}, {2 * ms, 0, 2 * ms}},
		"the shortest delay counts":      {{0, 0, 0}, {ms, 9 * ms, 3 * ms}, {2 * ms, 3 * ms, 3 * ms}},
		"an early timer waits again": {
			{0, 0, 0}, {ms, 5 * ms, 2 * ms}, {2 * ms, 0, 2 * ms}, {3 * ms, 5 * ms, 7 * ms},
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				here, there := net.Pipe()
				got := &arrivals{recorder: newRecorder(), began: time.Now()}
				from := newLink(Identity{Node: ID{1}}, here, newRecorder(), 1000)
				to := newLink(Identity{Node: ID{2}}, there, got, 1000)
				go from.run(func() {})
				go to.run(func() {})
				for _, f := range frames {
					time.Sleep(f.sent - time.Since(got.began))
					if err := from.send(Mirror, &amqp.NodeFrame{Parts: [][]byte{{1}}, Delay: f.delay}); err != nil {
						t.Fatal(err)
					}
					synctest.Wait()
				}
				time.Sleep(20 * ms)
				from.end(errors.New("enough"))
				<-from.done
				<-to.done
				for i, f := range frames {
					if i >= len(got.times) || got.times[i] != f.arrives {
						t.Fatalf("the frames arrive at %v; want frame %d at %v", got.times, i, f.arrives)
					}
				}
			})
		})
	}
}

// arrivals is a Handler that records when frames arrive.
type arrivals struct {
	*recorder
	began time.Time
	times []time.Duration
}

func (a *arrivals) Received(ID, Kind, []byte, *amqp.Buffer) {
	a.times = append(a.times, time.Since(a.began))
}
