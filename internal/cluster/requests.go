package cluster

import (
	"context"
	"io"
	"net"
	"net/http"
	"time"
)

// Nodes send each other HTTP requests on separate connections, so that long responses do not delay messages.

// Requests returns a listener for an HTTP server. Its clients are nodes that know the secret. A Net has only one: after
// it is closed there cannot be another.
func (n *Net) Requests() net.Listener { return requestListener{n.requests, n} }

type requestListener struct {
	connQueue
	n *Net
}

func (l requestListener) Close() error   { l.connQueue.close(); return nil }
func (l requestListener) Addr() net.Addr { return l.n.Addr() }

// Request sends an HTTP request to the server of another node, as http.RoundTripper does. The host in the URL is
// ignored. It fails at once if there is no link to the node, and also when the link breaks. The caller must close the
// response's body.
func (n *Net) Request(to ID, r *http.Request) (*http.Response, error) {
	l := n.linked(to)
	if l == nil {
		return nil, ErrNoLink
	}
	ctx, stop := context.WithCancelCause(r.Context())
	unwatch := context.AfterFunc(l.ctx, func() { stop(ErrNoLink) })
	release := func() {
		unwatch()
		stop(nil)
	}
	r = r.WithContext(ctx)
	r.URL.Scheme, r.URL.Host = "http", to.String()
	res, err := n.web.RoundTrip(r)
	if err != nil {
		release()
		return nil, err
	}
	res.Body = requestBody{res.Body, release}
	return res, nil
}

// A requestBody cancels its request's context when it is closed.
type requestBody struct {
	io.ReadCloser
	release func()
}

func (b requestBody) Close() error {
	defer b.release()
	return b.ReadCloser.Close()
}

// transport returns an http.Transport for which the host in a URL is a node's ID.
func (n *Net) transport() *http.Transport {
	return &http.Transport{
		DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
			var id ID
			host, _, err := net.SplitHostPort(address)
			if err == nil {
				err = id.UnmarshalText([]byte(host))
			}
			if err != nil {
				return nil, err
			}
			conn, _, err := n.dialNode(ctx, id, forRequests)
			return conn, err
		},
		DisableCompression:  true,
		MaxIdleConnsPerHost: 4,
		IdleConnTimeout:     30 * time.Second,
	}
}
