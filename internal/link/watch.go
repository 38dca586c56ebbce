package link

import (
	"context"
	"time"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/machine/pulse"
)

// Until returns a context that ends when one of the channels is closed, with the reason as its cause. end names the end
// of the link to which they belong.
func Until(ctx context.Context, end string, channels ...*client.Channel) (context.Context, context.CancelCauseFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	for _, ch := range channels {
		closed := ch.NotifyClose(make(chan *client.Error, 1))
		go func() { // ends when the channel is closed, or with ctx
			select {
			case e := <-closed:
				cancel(At(end, closeReason(e)))
			case <-ctx.Done():
			}
		}()
	}
	return ctx, cancel
}

// closeReason returns the error for a notification that a channel is closed. e is nil if this end has closed it.
func closeReason(e *client.Error) error {
	if e == nil {
		return errClosed
	}
	return e
}

// LagEvery is the interval at which a link asks for the number of messages at its source.
const LagEvery = 5 * time.Second

// A Lag estimates how far a link is behind. One goroutine uses it.
type Lag struct {
	samples  []sample // oldest first
	caughtUp time.Time
}

// A sample records that at some time upTo messages, the moved and the waiting ones, had arrived at the source.
type sample struct {
	at   time.Time
	upTo uint64
}

const samplesMax = 256

// Watch opens a channel on c, and calls Update at intervals until ctx ends or the channel fails.
func (g *Lag) Watch(ctx context.Context, l *Link, c *Conn, queue string) {
	ch, err := c.Channel()
	if err != nil {
		return
	}
	t := time.NewTicker(LagEvery)
	defer t.Stop()
	for g.Update(l, ch, queue) == nil {
		select {
		case <-t.C:
		case <-ctx.Done():
			return
		}
	}
}

// WatchReceiver is Watch for the source of r. It ends only with ctx, because the answers may wait behind deliveries.
func (g *Lag) WatchReceiver(ctx context.Context, l *Link, r *Receiver) {
	for ; ctx.Err() == nil; pulse.Sleep(ctx.Done(), LagEvery) {
		if n, err := r.Length(ctx); err == nil {
			g.record(l, n)
		}
	}
}

// Update updates the number of messages in queue and the link's lag.
func (g *Lag) Update(l *Link, ch *client.Channel, queue string) error {
	q, err := ch.QueueDeclarePassive(queue, false, false, false, false, nil)
	if err != nil {
		return err
	}
	g.record(l, q.Messages)
	return nil
}

// record shows the number of messages at the source, and the lag, in the link's state.
func (g *Lag) record(l *Link, waiting int) {
	behind := g.behind(time.Now(), l.Moved.Load(), waiting)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.state.Waiting, l.state.Behind = int64(waiting), behind
}

// behind records the present numbers, and returns the age of the messages that are being moved now.
func (g *Lag) behind(now time.Time, moved uint64, waiting int) time.Duration {
	if waiting == 0 {
		g.samples, g.caughtUp = g.samples[:0], now
		return 0
	}
	for len(g.samples) > 0 && g.samples[0].upTo <= moved {
		g.caughtUp = g.samples[0].at
		g.samples = g.samples[1:]
	}
	if g.caughtUp.IsZero() {
		g.caughtUp = now // a lower bound, as they may have waited longer
	}
	if len(g.samples) == samplesMax { // thin out the samples
		for i := range samplesMax / 2 {
			g.samples[i] = g.samples[2*i+1]
		}
		g.samples = g.samples[:samplesMax/2]
	}
	g.samples = append(g.samples, sample{now, moved + uint64(waiting)})
	return now.Sub(g.caughtUp)
}
