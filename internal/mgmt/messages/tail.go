package messages

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/inspect"
	"github.com/warrenmq/warren/internal/broker/tap"
	"github.com/warrenmq/warren/internal/broker/topic"
	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/internal/machine/pulse"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/view"
	"github.com/warrenmq/warren/selector"
)

// A tail is a response with one JSON object on each line, which goes on while messages arrive. It takes no message
// away. A stream is simply read on. Other messages are copied where they are routed, so that tail has a tap on each
// node. A line is a message, or has the member event:
//
//	ready     the first line: all later messages are shown
//	dropped   with count: the client has not kept up
//	warning   with reason: messages may be missing
//	error     with reason: the last line
//	alive     now and then; it also finds a client that has gone

// Limits of a tail.
const (
	tailsMax     = 4 // of a user on a node; each takes one of the user's slots for requests
	tailTimeMax  = time.Hour
	tailEvery    = 100 * time.Millisecond
	aliveEvery   = 2 * time.Second
	tailBytesMax = 1 << 20 // of a body
)

// tailCounts has the numbers of open tails, by user.
type tailCounts struct {
	mu sync.Mutex // guards of
	of map[string]int
}

// add changes the number of a user, unless that would exceed tailsMax.
func (c *tailCounts) add(user string, n int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.of[user]+n > tailsMax {
		return false
	}
	container.Put(&c.of, user, c.of[user]+n)
	if c.of[user] == 0 {
		delete(c.of, user)
	}
	return true
}

func errTooManyTails(whose string) error {
	return rest.NewError(http.StatusTooManyRequests, "too_many_requests", whose+" has too many tails: close one")
}

// lines writes a tail. Any goroutine may use it. After an error it writes nothing.
type lines struct {
	r   *rest.Request
	mu  sync.Mutex // guards the fields below
	out io.Writer
	err error
}

func (l *lines) write(line []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.err == nil {
		_, l.err = l.out.Write(line)
	}
}

func (l *lines) object(members func(*view.Encoder)) {
	e := view.NewEncoder()
	e.Object("")
	members(e)
	e.End()
	l.write(append(e.Bytes(), '\n'))
}

func (l *lines) event(name, reason string, count int) {
	l.object(func(e *view.Encoder) {
		e.String("event", name)
		if reason != "" {
			e.String("reason", reason)
		}
		if count > 0 {
			e.Int("count", int64(count))
		}
	})
}

func (l *lines) flush() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.err == nil {
		l.err = l.r.Flush()
	}
	return l.err
}

// serveTail responds with a tail. It calls start once, and then step again and again: at once if step has more.
func (api *API) serveTail(
	r *rest.Request, start func(context.Context, *lines), step func(context.Context, *lines) (more bool, err error),
) error {
	if user := r.User.UserName; !r.Forwarded() && !r.Local() {
		if !api.tails.add(user, 1) {
			return errTooManyTails("the user")
		}
		defer api.tails.add(user, -1)
	}
	untilStopped, done := r.UntilStopped()
	defer done()
	ctx, cancel := context.WithTimeout(untilStopped, tailTimeMax)
	defer cancel()
	r.SetHeader("X-Accel-Buffering", "no") // for nginx
	l := &lines{r: r, out: r.RawBody("application/x-ndjson")}
	defer func() { // the readers of other nodes may outlast the request
		l.mu.Lock()
		l.err = io.ErrClosedPipe
		l.mu.Unlock()
	}()
	start(ctx, l)
	l.event("ready", "", 0)
	for alive := time.Now(); l.flush() == nil; {
		more, err := step(ctx, l)
		if err != nil && ctx.Err() == nil {
			l.event("error", rest.AsError(err).Reason, 0)
			break
		}
		if time.Since(alive) >= aliveEvery {
			alive = time.Now()
			l.event("alive", "", 0)
		}
		if ctx.Err() != nil || !more && (l.flush() != nil || !pulse.Sleep(ctx.Done(), tailEvery)) {
			break
		}
	}
	return nil
}

// A Watch says which routed messages a tail shows.
type Watch struct {
	Parameters []string // of the query, beside those of all tails
	Wants      tap.Wants
	// May returns an error unless the user may watch. It is called again before each batch of messages.
	May func() error
	// Shows, if it is not nil, may leave a message out. It returns the members to add, or nil.
	Shows func(*amqp.Message) (members map[string]any, shown bool)
}

// Tail responds with the messages that any node routes from now on.
func (api *API) Tail(r *rest.Request, w Watch) error {
	s, err := api.parseSelection(r, w.Parameters...)
	if err := cmp.Or(err, w.May()); err != nil {
		return err
	}
	s.truncate = min(s.truncate, tailBytesMax)
	t := r.VHost.Taps.Open(w.Wants)
	if t == nil {
		return errTooManyTails("the vhost")
	}
	defer t.Close()
	peers := followers{r: r}
	return api.serveTail(r, peers.follow, func(ctx context.Context, l *lines) (bool, error) {
		peers.follow(ctx, l)
		copies, dropped := t.Take()
		err := w.May()
		for _, m := range copies {
			if err == nil {
				api.writeRouted(r, l, m, &w, s)
			}
			m.Release(1)
		}
		if dropped > 0 && err == nil {
			l.event("dropped", "", dropped)
		}
		return false, err
	})
}

func (api *API) writeRouted(r *rest.Request, l *lines, m *amqp.Message, w *Watch, s *selection) {
	members, shown := map[string]any(nil), true
	if w.Shows != nil {
		members, shown = w.Shows(m)
	}
	if shown && s.Selects(m) {
		l.object(func(e *view.Encoder) {
			e.Members(members)
			e.Int("timestamp", clock.Millis())
			api.write(r, e, m, s)
		})
	}
}

// followers passes the tails of the other nodes on.
type followers struct {
	r      *rest.Request
	at     time.Time                // of the last look at the nodes
	ended  map[string]chan struct{} // by node; closed when its tail has ended
	warned map[string]bool
}

// follow opens a tail on each running node that has none, and warns of a node that fails.
func (f *followers) follow(ctx context.Context, l *lines) {
	if time.Since(f.at) < aliveEvery {
		return
	}
	f.at = time.Now()
	for _, node := range f.r.Peers() {
		if ended := f.ended[node]; ended != nil {
			select {
			case <-ended:
			default:
				continue
			}
		}
		ended, err := f.open(ctx, node, l)
		if err != nil && !f.warned[node] {
			l.event("warning", "messages that are published through node "+node+" are missing: "+err.Error(), 0)
		}
		container.Put(&f.ended, node, ended)
		container.Put(&f.warned, node, err != nil)
	}
}

// open waits until a node's tail is ready, and passes its lines on in the background.
func (f *followers) open(ctx context.Context, node string, l *lines) (ended chan struct{}, err error) {
	own, cancel := context.WithCancel(ctx)
	silence := time.AfterFunc(rest.AskTimeout, cancel)
	res, err := f.r.Send(own, node, f.r.AsPeerRequest(), nil)
	if err != nil || res.StatusCode != http.StatusOK {
		if err == nil {
			res.Body.Close()
		}
		cancel()
		return nil, errors.New("it does not answer, or refuses")
	}
	ended = make(chan struct{})
	go func() { // ends with ctx, or with the node's response
		defer close(ended)
		defer cancel()
		defer res.Body.Close()
		for in := bufio.NewReader(res.Body); ; {
			silence.Reset(rest.AskTimeout)
			line, err := in.ReadBytes('\n')
			silence.Stop()
			switch {
			case err == nil && slices.ContainsFunc(ownEvents, func(e string) bool { return string(line) == e }):
			case err == nil:
				l.write(line)
			case ctx.Err() == nil:
				l.event("warning", "node "+node+" has failed, and its last messages may be missing", 0)
				return
			default:
				return
			}
		}
	}()
	return ended, nil
}

// ownEvents are the lines that each node writes for its own client.
var ownEvents = []string{`{"event":"ready"}` + "\n", `{"event":"alive"}` + "\n"}

func (api *API) tailQueue(r *rest.Request, q *broker.Queue) error {
	may := func() error { // q may be renamed, and another queue may take over a name
		found, err := r.Access().ReadableQueue(q.Name())
		if err == nil && found != q {
			return rest.Conflict(errors.New("another queue has replaced this one"))
		}
		return err
	}
	if q.IsStream() || q.Config().Subscribed != nil {
		var streams []*broker.Queue
		for part := range q.Parts {
			streams = append(streams, cmp.Or(part.Stream(), part))
		}
		if err := may(); err != nil {
			return err
		}
		return api.tailStreams(r, streams, q.Selector())
	}
	return api.Tail(r, Watch{May: may, Wants: func(_ *amqp.Message, to []*exchange.Queue) bool {
		return slices.ContainsFunc(to, func(entry *exchange.Queue) bool { return broker.QueueOf(entry) == q })
	}})
}

// tailExchange shows what is published to an exchange, with a routing key that matches the parameter pattern. The user
// must be able to get these messages through a queue of its own.
func (api *API) tailExchange(r *rest.Request) error {
	name, key := r.ExchangeParam("exchange"), cmp.Or(r.URL.Query().Get("pattern"), "#")
	if _, ok := r.VHost.Table().Exchange(name); !ok {
		return rest.ErrNotFound
	}
	if len(key) > amqp.ShortMax {
		return rest.BadRequest("a pattern has at most %d bytes", amqp.ShortMax)
	}
	pattern := exchange.NewTopicPattern(key)
	return api.Tail(r, Watch{
		Parameters: []string{"pattern"},
		May:        func() error { return r.Access().MayReceive(name, key) },
		Wants:      func(m *amqp.Message, _ []*exchange.Queue) bool { return string(m.Exchange()) == name },
		Shows: func(m *amqp.Message) (map[string]any, bool) {
			return nil, pattern.Matches(string(m.RoutingKey()))
		},
	})
}

func (api *API) tailTopic(r *rest.Request, t *topic.Topic) error {
	return api.tailStreams(r, t.Partitions, nil)
}

// tailStreams reads some streams on, from their ends or from the parameter from. only is a subscription's selector.
func (api *API) tailStreams(r *rest.Request, all []*broker.Queue, only *selector.Selector) error {
	s, err := api.parseSelection(r, "partition", "from")
	if err != nil {
		return err
	}
	s.truncate = min(s.truncate, tailBytesMax)
	from, err := inspect.ParseBound(cmp.Or(r.URL.Query().Get("from"), "next"), clock.Now())
	if err != nil {
		return rest.BadRequest("%v", err)
	}
	streams, err := chosenPartitions(r, all)
	next := make([]uint64, len(streams))
	for i := 0; i < len(streams) && err == nil; i++ {
		if streams[i] != nil {
			next[i], err = from.OffsetIn(streams[i])
		}
	}
	if err != nil {
		return err
	}
	subscribed := inspect.Filter{Selector: only}
	return api.serveTail(r, func(context.Context, *lines) {}, func(ctx context.Context, l *lines) (more bool, _ error) {
		const batch = 100 // messages of a partition at a time
		for i, q := range streams {
			if q == nil {
				continue
			}
			before := next[i]
			list, err := inspect.ReadOn(ctx, r.Access(), q, &next[i], &s.Filter, batch, tailBytesMax)
			for _, record := range list {
				record.Partition = i
				if subscribed.Selects(record.Message) {
					l.object(func(e *view.Encoder) { api.writeRecord(r, e, record, s) })
				}
			}
			inspect.ReleaseRecords(list)
			if err != nil {
				return false, err
			}
			more = more || next[i]-before >= batch
		}
		pulse.Sleep(ctx.Done(), time.Duration(len(streams))*time.Millisecond) // each costs a question to its leader
		return more, nil
	})
}
