package shovel

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"math/rand/v2"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/definitions/term"
	"github.com/warrenmq/warren/internal/link"
	"github.com/warrenmq/warren/internal/machine/pulse"
)

const (
	requestsMax = 100      // limit for concurrent requests of one shovel, whatever its prefetch
	answerMax   = 64 << 10 // bytes read from an answer, so that its connection can be reused
	// Time for which an idle connection is kept. It is shorter than usual servers' timeouts, so that they do not close
	// the connection under a request.
	idleTime        = 4 * time.Second
	postPause       = time.Second / 10 // after the first failed request; doubles each time
	postPauseMax    = 30 * time.Second
	defaultTimeout  = 30 * time.Second // for a request including its answer
	redirectRefused = "; redirects are not followed"
)

// webhookURL returns the URL to which messages are posted, nil if the destination is a broker.
func (d definition) webhookURL() *url.URL {
	uris := d.uris("dest-uri")
	if len(uris) == 0 || !strings.HasPrefix(uris[0], "http") {
		return nil
	}
	u, err := url.Parse(uris[0])
	if err != nil {
		return nil
	}
	return u
}

// An endpoint is a URL to which messages are posted.
type endpoint struct {
	url    *url.URL
	shovel string
	client http.Client
}

func (s *shovel) endpoint(u *url.URL, requests int) *endpoint {
	t := http.DefaultTransport.(*http.Transport).Clone()
	t.IdleConnTimeout, t.MaxIdleConnsPerHost, t.MaxResponseHeaderBytes = idleTime, requests, answerMax
	if s.dial.Restricted() { // a proxy would connect to addresses that the dialer refuses, with the node's credentials
		t.Proxy = nil
	}
	timeout := defaultTimeout
	if n := term.Number(s.Definition, 0, "dest-timeout"); n > 0 {
		timeout = time.Duration(min(n, math.MaxInt32) * float64(time.Second))
	}
	t.DialContext = func(ctx context.Context, _, addr string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, timeout) // a dial outlives its request
		defer cancel()
		return s.dial.DialTCP(ctx, addr)
	}
	noRedirects := func(*http.Request, []*http.Request) error {
		return http.ErrUseLastResponse // do not send messages and the password to another server
	}
	return &endpoint{u, s.Name, http.Client{Transport: t, Timeout: timeout, CheckRedirect: noRedirects}}
}

// safeURL returns the part of u that may be shown. Paths and queries of webhooks often contain a secret.
func safeURL(u *url.URL) string { return u.Scheme + "://" + u.Host }

// post moves messages to a URL. The prefetch limits the number of concurrent requests; with 1, the default here,
// messages arrive in order.
func (s *shovel) post(ctx context.Context, l *link.Link, to *url.URL) error {
	from, err := s.dialSource(ctx)
	if err != nil {
		return err
	}
	var tasks sync.WaitGroup
	defer tasks.Wait()
	defer from.Close()
	err = from.prepare(ctx, s, from)
	if err == nil {
		err = s.setTotal(ctx, from)
	}
	if err != nil {
		return link.At(atSource, err)
	}
	var left atomic.Int64 // messages that no goroutine has begun to move
	left.Store(math.MaxInt64)
	if *s.total >= 0 {
		left.Store(*s.total - int64(l.Moved.Load()))
	}
	during, cancel := from.until(ctx)
	defer cancel(nil)
	requests := int(term.Number(s.Definition, 1, "src-prefetch-count", "prefetch-count"))
	if requests <= 0 || requests > requestsMax {
		requests = requestsMax
	}
	requests = int(max(1, min(int64(requests), left.Load()))) // what is left over at the end goes back to its queue
	p := poster{
		link: l, from: from.consumer, filter: from.filter, to: s.endpoint(to, requests),
		change:      s.transform(from.URI.Safe, safeURL(to)),
		deadLetters: func() bool { return s.deadLetters(from) },
	}
	defer p.to.client.CloseIdleConnections()
	if err := p.probe(during); err != nil {
		return err
	}
	p.source, err = l.Source(during, from.Peer, from.queue)
	if err != nil {
		return err
	}
	if err := p.from.Qos(p.source.Prefetch(requests), 0, false); err != nil {
		return link.At(atSource, err)
	}
	p.in, err = from.consume(during, 0)
	if err != nil {
		return link.At(atSource, err)
	}
	l.UpAt(from.URI.Safe, safeURL(to), "")
	if !from.selects { // otherwise the length of the queue is no lag
		tasks.Go(func() { from.watch(during, l) }) // ends with during and from
	}
	var posting sync.WaitGroup
	for range requests {
		posting.Go(func() { // ends with during, or when left is 0
			for left.Add(-1) >= 0 {
				if err := p.move(during); err != nil {
					cancel(err)
					return
				}
			}
		})
	}
	posting.Wait()
	if during.Err() != nil {
		return context.Cause(during)
	}
	return s.finish(from)
}

// deadLetters reports whether the queue of a source dead-letters the messages that are returned too often. That is
// known only for the queues of this broker.
func (s *shovel) deadLetters(from *source) bool {
	if from.URI.Host != "" {
		return false
	}
	v, err := s.broker.VHost(from.URI.VHost)
	if err != nil {
		return false
	}
	q, err := v.Queue(from.queue, nil)
	return err == nil && q.Resolved().DeadLettersAtDeliveryLimit()
}

// A poster moves messages from a consumer to an endpoint. Several goroutines use one poster.
type poster struct {
	link   *link.Link
	from   link.Consumer
	source *link.Source
	to     *endpoint
	change func(*client.Delivery, *link.Message) bool
	// deadLetters reports whether returning a message leads to the source's dead letter exchange in the end.
	deadLetters func() bool
	failing     atomic.Int32 // number of messages that are kept after a failed request

	taking sync.Mutex // guards in and filter, so that the filter sees the deliveries in order; held while waiting
	in     <-chan client.Delivery
	filter *link.Filter
}

// take waits for the next delivery that passes the filter, and acknowledges the others.
func (p *poster) take(ctx context.Context) (d client.Delivery, err error) {
	p.taking.Lock()
	defer p.taking.Unlock()
	for {
		var ok bool
		select {
		case d, ok = <-p.in:
		case <-ctx.Done():
			return d, context.Cause(ctx)
		}
		if !ok {
			if p.from.IsClosed() {
				<-ctx.Done() // wait for the cause
				return d, context.Cause(ctx)
			}
			return d, link.ErrNoConsumer
		}
		if err := p.source.Check(&d); err != nil {
			return d, err
		}
		if passes, err := p.filter.Passes(&d); passes || err != nil {
			return d, err
		}
		p.source.Settled(d.DeliveryTag, false)
		if err := p.from.Ack(d.DeliveryTag, false); err != nil {
			return d, link.At(atSource, err)
		}
	}
}

// probe posts the message of link.Link.Probe, if there is one, until the endpoint has taken or rejected it.
func (p *poster) probe(ctx context.Context) error {
	m := p.link.Probe()
	if m == nil {
		return nil
	}
	pause := postPause
	_, err := p.deliver(ctx, m, &pause)
	if err == nil {
		p.link.SetProbe(nil)
	}
	return err
}

// move returns when one message has been delivered.
func (p *poster) move(ctx context.Context) error {
	pause := postPause
	for {
		d, err := p.take(ctx)
		if err != nil {
			return err
		}
		m := link.MessageOf(&d)
		p.change(&d, &m)
		taken, err := p.deliver(ctx, &m, &pause)
		if err != nil {
			p.link.SetProbe(&m)
			return err
		}
		p.source.Settled(d.DeliveryTag, false)
		if taken {
			err = p.from.Ack(d.DeliveryTag, false)
			if err == nil {
				p.link.Moved.Add(1)
			}
			return link.At(atSource, err)
		}
		if err := p.from.Nack(d.DeliveryTag, false, true); err != nil {
			return link.At(atSource, err)
		}
	}
}

// deliver posts m until the endpoint has taken it, so that the attempts do not count as deliveries at the source. It
// gives up only if the endpoint rejects this particular message and the source would dead-letter it. pause is the next
// pause between attempts, which deliver doubles.
func (p *poster) deliver(ctx context.Context, m *link.Message, pause *time.Duration) (taken bool, err error) {
	rejected, err := p.to.post(ctx, m)
	if err == nil {
		return true, nil
	}
	if ctx.Err() != nil {
		return false, context.Cause(ctx)
	}
	p.failing.Add(1)
	for err != nil && ctx.Err() == nil {
		p.link.ReportFailure(link.At(atDestination, errors.New(safeURL(p.to.url)+": "+link.Reason(err))))
		pulse.Sleep(ctx.Done(), *pause/2+rand.N(*pause/2))
		*pause = min(2**pause, postPauseMax)
		if rejected && p.deadLetters() {
			break
		}
		rejected, err = p.to.post(ctx, m)
	}
	if err != nil && ctx.Err() != nil {
		return false, context.Cause(ctx)
	}
	if p.failing.Add(-1) == 0 {
		p.link.ReportProgress()
	}
	return err == nil, nil
}

// retryableCodes lists the 4xx codes that concern the URL, the password or the load, and not the message.
var retryableCodes = []int{401, 403, 404, 405, 407, 408, 410, 421, 425, 426, 429}

// post sends a message once. rejected means that the server rejected this particular message; others may succeed.
func (e *endpoint) post(ctx context.Context, m *link.Message) (rejected bool, err error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, e.url.String(), bytes.NewReader(m.Body))
	if err != nil {
		return false, err
	}
	r.Header = headers(m)
	r.Header.Set("X-Shovel", printable(e.shovel))
	code, err := e.do(r)
	switch {
	case err != nil || code/100 == 2:
		return false, err
	case code/100 == 3:
		return false, errors.New(answered(code) + redirectRefused)
	}
	return code == 500 || code/100 == 4 && !slices.Contains(retryableCodes, code), errors.New(answered(code))
}

// ping checks whether the server answers, with any status code.
func (e *endpoint) ping(ctx context.Context) error {
	defer e.client.CloseIdleConnections()
	r, err := http.NewRequestWithContext(ctx, http.MethodHead, e.url.String(), nil)
	if err == nil {
		_, err = e.do(r)
	}
	return err
}

func (e *endpoint) do(r *http.Request) (code int, err error) {
	r.Header.Set("User-Agent", "Warren")
	answer, err := e.client.Do(r)
	if err != nil {
		if u, ok := errors.AsType[*url.Error](err); ok {
			err = u.Err // drop the URL from the text
		}
		return 0, err
	}
	io.Copy(io.Discard, io.LimitReader(answer.Body, answerMax))
	answer.Body.Close()
	return answer.StatusCode, nil
}

func answered(code int) string {
	return strings.TrimSpace("the answer is " + strconv.Itoa(code) + " " + http.StatusText(code))
}

// headers converts a message's properties and headers to those of a request. The message's headers get a prefix, so
// that a publisher cannot forge headers that only proxies set, such as X-Forwarded-For.
func headers(m *link.Message) http.Header {
	h := make(http.Header)
	for _, name := range slices.Sorted(maps.Keys(m.Headers)) {
		h.Add("X-Header-"+strings.Map(func(r rune) rune {
			if r >= '0' && r <= '9' || r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' {
				return r
			}
			return '-'
		}, name), printable(text(m.Headers[name])))
	}
	number := func(n uint8) string {
		if n == 0 {
			return ""
		}
		return strconv.Itoa(int(n))
	}
	at := ""
	if !m.Timestamp.IsZero() {
		at = text(m.Timestamp)
	}
	for _, p := range [][2]string{
		{"Content-Type", m.ContentType},
		{"Content-Encoding", m.ContentEncoding},
		{"X-Message-Id", m.MessageId},
		{"X-Correlation-Id", m.CorrelationId},
		{"X-Reply-To", m.ReplyTo},
		{"X-Expiration", m.Expiration},
		{"X-Type", m.Type},
		{"X-User-Id", m.UserId},
		{"X-App-Id", m.AppId},
		{"X-Priority", number(m.Priority)},
		{"X-Delivery-Mode", number(m.DeliveryMode)},
		{"X-Timestamp", at},
		{"X-Exchange", m.Exchange},
		{"X-Routing-Key", m.Key},
	} {
		if p[1] != "" {
			h.Set(p[0], printable(p[1]))
		}
	}
	return h
}

// text formats a header's value, tables and arrays as JSON.
func text(v any) string {
	switch v := v.(type) {
	case nil:
		return ""
	case []byte:
		return string(v)
	case time.Time:
		return v.UTC().Format(time.RFC3339)
	case client.Table, []any:
		if b, err := json.Marshal(v); err == nil {
			return string(b)
		}
	}
	return fmt.Sprint(v)
}

// printable replaces control characters, which an HTTP header cannot contain, by spaces.
func printable(s string) string {
	return strings.Map(func(r rune) rune {
		if r < ' ' || r == 0x7f {
			return ' '
		}
		return r
	}, s)
}
