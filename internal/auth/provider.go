package auth

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/url"
	"sync"
	"time"
)

const (
	// silentAfter is the number of timeouts in a row after which a provider counts as silent.
	silentAfter = 3
	// silentTimeout is how long a caller waits for a silent provider.
	silentTimeout = 500 * time.Millisecond
)

// ErrTimeout means that a provider has not answered in time.
var ErrTimeout = errors.New("no answer in time")

var errSilent = errors.New("not asked: the last requests got no answer in time")

// Providers makes the Provider of each server that back ends depend on. The zero value is ready, and logs nothing.
type Providers struct {
	log *slog.Logger
	all []*Provider
}

// New adds a provider. name is for logs and metrics.
func (gc *Providers) New(name string) *Provider {
	p := &Provider{name: name, log: gc.log}
	if p.log == nil {
		p.log = slog.New(slog.DiscardHandler)
	}
	gc.all = append(gc.all, p)
	return p
}

// A Provider is the circuit breaker and the statistics for a directory, an HTTP service or an issuer of tokens. A
// provider that refuses connections costs no time. A silent provider would cost each login the whole timeout, even for
// users whom the next back end knows. So a silent provider gets one request at a time, until it answers again.
type Provider struct {
	name string
	log  *slog.Logger

	mu       sync.Mutex // guards the fields below
	timeouts int        // in a row
	probing  bool       // the one request to a silent provider is running
	counters ProviderStats
}

// ProviderStats describes the requests to one provider since the node's start. A request is all that one login or one
// permission needs.
type ProviderStats struct {
	Name             string
	Down             bool // the last request failed
	Requests, Failed int64
	Time             time.Duration // of all requests together
}

func (p *Provider) stats() ProviderStats {
	p.mu.Lock()
	defer p.mu.Unlock()
	s := p.counters
	s.Name = p.name
	return s
}

// Ask calls request, which talks to the provider. A refusal by the provider is a result, not an error. If the provider
// is silent, Ask fails soon and request may continue in the background; so request must not write to the caller's
// memory. The error has no URL, whose query may contain a password.
func Ask[T any](ctx context.Context, p *Provider, request func(context.Context) (T, error)) (result T, err error) {
	type outcome struct {
		result T
		err    error
	}
	run := func(ctx context.Context, probe bool) (o outcome) {
		began := time.Now()
		o.result, o.err = request(ctx)
		o.err = plainError(o.err)
		p.record(time.Since(began), o.err, probe)
		return o
	}
	silent, probe := p.admit()
	if !silent {
		o := run(ctx, false)
		return o.result, o.err
	}
	if probe {
		done := make(chan outcome, 1)
		go func() { // ends with the request
			ctx, stop := context.WithTimeout(context.WithoutCancel(ctx), askLimit)
			defer stop()
			done <- run(ctx, true)
		}()
		select {
		case o := <-done:
			return o.result, o.err
		case <-time.After(silentTimeout):
		}
	}
	return result, errSilent
}

// plainError removes the URL from an error of net/http, and turns all kinds of timeouts into ErrTimeout.
func plainError(err error) error {
	if t := net.Error(nil); errors.As(err, &t) && t.Timeout() {
		return ErrTimeout
	}
	if u, ok := err.(*url.Error); ok {
		return u.Err
	}
	return err
}

// admit reports whether the provider is silent, and if so whether the caller may send the one request.
func (p *Provider) admit() (silent, probe bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	silent = p.timeouts >= silentAfter
	if silent {
		probe, p.probing = !p.probing, true
	}
	return silent, probe
}

func (p *Provider) record(took time.Duration, err error, probe bool) {
	p.mu.Lock()
	f := &p.counters
	changed := f.Down != (err != nil)
	f.Down, f.Requests, f.Time = err != nil, f.Requests+1, f.Time+took
	if err != nil {
		f.Failed++
	}
	p.timeouts++
	if !errors.Is(err, ErrTimeout) {
		p.timeouts = 0
	}
	p.probing = p.probing && !probe
	p.mu.Unlock()
	switch {
	case !changed || errors.Is(err, context.Canceled):
	case err != nil:
		p.log.Warn("login provider failing", "provider", p.name, "error", err)
	default:
		p.log.Info("login provider available again", "provider", p.name)
	}
}
