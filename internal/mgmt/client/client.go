// Package client is a client for a node's management API, over the Unix socket in the data folder of a node on this
// machine, or over the network. mqctl is built on the package. The package handles addresses, paths and errors, but not
// the contents of requests and responses.
package client

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"strings"

	"github.com/warrenmq/warren/internal/mgmt/socket"
)

// Options contain a node's address.
type Options struct {
	Dir string // data folder of a node on this machine, used if URL is ""

	URL            string // such as http://host:15672, with the node's path prefix, but without /api
	User, Password string // credentials in URL take precedence
	Token          string // if not "", used instead of User and Password
	TLS            *tls.Config

	Dial func(ctx context.Context, network, address string) (net.Conn, error) // for URL; nil: that of package net
}

// A Client sends requests to one node. A Client is safe for concurrent use.
type Client struct {
	base           string // URL up to /api, exclusive
	where          string // description for messages
	dir            string // of a node on this machine, else ""
	user, password string
	token          string
	http           *http.Client
}

// New returns a Client, without connecting yet.
func New(opt Options) (*Client, error) {
	transport := &http.Transport{TLSClientConfig: opt.TLS, DialContext: opt.Dial}
	c := &Client{http: &http.Client{Transport: transport}, user: opt.User, password: opt.Password, token: opt.Token}
	if opt.URL == "" {
		c.dir, c.base, c.where = opt.Dir, "http://node", "the node with its data in "+opt.Dir
		transport.DialContext = func(ctx context.Context, _, _ string) (net.Conn, error) {
			return socket.Dial(ctx, opt.Dir)
		}
		return c, nil
	}
	u, err := url.Parse(opt.URL)
	if err != nil { // err contains the password
		return nil, errors.New("the address cannot be read; it is like http://localhost:15672, " +
			"and what is special in a user's name or password is written as %XX")
	}
	if u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "" {
		shown := opt.URL
		if at := strings.LastIndex(shown, "@"); at >= 0 { // u.Redacted finds no password in a URL without a scheme
			shown = "..." + shown[at:]
		}
		return nil, fmt.Errorf("%q is not an address such as http://localhost:15672", shown)
	}
	if u.User != nil {
		c.user = u.User.Username()
		c.password, _ = u.User.Password()
		u.User = nil
	}
	u.Fragment, u.RawQuery, u.ForceQuery = "", "", false // as in an address that is copied from a browser
	u.Path = strings.TrimSuffix(strings.TrimSuffix(u.Path, "/"), "/api")
	c.base = strings.TrimSuffix(u.String(), "/")
	c.where = "the node at " + c.base
	return c, nil
}

// Where returns a description of the node's address, as part of a sentence.
func (c *Client) Where() string { return c.where }

// User returns the name with which the client logs in, "" if the client sends a token or no credentials.
func (c *Client) User() string {
	if c.token != "" {
		return ""
	}
	return c.user
}

// Close closes idle connections.
func (c *Client) Close() { c.http.CloseIdleConnections() }

// Path returns the path below /api that consists of names. These may contain any characters.
func Path(names ...string) string {
	var b strings.Builder
	for _, n := range names {
		b.WriteByte('/')
		b.WriteString(url.PathEscape(n))
	}
	return b.String()
}

// A Refusal is a negative response.
type Refusal struct {
	Status int    // HTTP status
	Kind   string // one word; "stopped" or "starting" if the process runs without its broker
	Reason string // the node's text
}

func (r *Refusal) Error() string { return r.Reason }

// Refused returns the HTTP status of a Refusal, 0 for any other error.
func Refused(err error) int {
	if r := (*Refusal)(nil); errors.As(err, &r) {
		return r.Status
	}
	return 0
}

// Unreachable is the error for a node that does not answer.
type Unreachable struct {
	Where string
	Err   error
}

func (u *Unreachable) Error() string { return u.Where + " does not answer: " + u.Err.Error() }
func (u *Unreachable) Unwrap() error { return u.Err }

// Get requests path, which begins with a slash and is relative to /api, and stores the response in out.
func (c *Client) Get(ctx context.Context, path string, out any) error {
	return c.Do(ctx, Request{Path: path, Out: out})
}

// Put sends in as JSON, unless in is nil.
func (c *Client) Put(ctx context.Context, path string, in any) error {
	return c.Do(ctx, Request{Method: http.MethodPut, Path: path, In: in})
}

// Post sends in as JSON and stores the response in out, unless they are nil.
func (c *Client) Post(ctx context.Context, path string, in, out any) error {
	return c.Do(ctx, Request{Method: http.MethodPost, Path: path, In: in, Out: out})
}

// Delete deletes the object at path.
func (c *Client) Delete(ctx context.Context, path string) error {
	return c.Do(ctx, Request{Method: http.MethodDelete, Path: path})
}

// A Request contains all parameters of a request.
type Request struct {
	Method string // "": GET
	Path   string // relative to /api, beginning with a slash; may include a query
	Header http.Header
	In     any // an io.Reader is sent unchanged, any other value except nil as JSON
	// An io.Writer receives the response as it arrives. Any other value except nil is decoded from JSON, with numbers
	// as json.Number, unless the response has no content.
	Out any
}

// Do sends a request. The error is a *Refusal, an *Unreachable, the context's error, or about an invalid response.
func (c *Client) Do(ctx context.Context, r Request) error {
	h, err := c.newRequest(ctx, r)
	if err != nil {
		return err
	}
	res, err := c.http.Do(h)
	if err != nil {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if u := (*url.Error)(nil); errors.As(err, &u) {
			err = u.Err // without the URL, which is in Where
		}
		return &Unreachable{c.where, err}
	}
	defer res.Body.Close()
	if res.StatusCode >= 300 {
		return refusal(res)
	}
	switch out := r.Out.(type) {
	case nil:
		_, err = io.Copy(io.Discard, res.Body) // allows the connection to be reused
	case io.Writer:
		_, err = io.Copy(out, res.Body)
	default:
		if res.StatusCode == http.StatusNoContent {
			break
		}
		d := json.NewDecoder(res.Body)
		d.UseNumber()
		err = d.Decode(out)
		if err == nil {
			io.Copy(io.Discard, res.Body) // a get settles its messages before the end of the response
		}
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if errors.Is(err, io.ErrUnexpectedEOF) {
		return &Unreachable{c.where, err} // the node has stopped during its answer
	}
	if err != nil {
		return fmt.Errorf("malformed answer of %s to %s: %w", c.where, r.Path, err)
	}
	return nil
}

// newRequest encodes the body of r, and adds the credentials.
func (c *Client) newRequest(ctx context.Context, r Request) (*http.Request, error) {
	var body io.Reader
	switch in := r.In.(type) {
	case nil:
	case io.Reader:
		body = in
	default:
		b, err := json.Marshal(in)
		if err != nil {
			return nil, err
		}
		body = bytes.NewReader(b)
	}
	h, err := http.NewRequestWithContext(ctx, r.Method, c.base+"/api"+r.Path, body)
	if err != nil {
		return nil, err
	}
	maps.Copy(h.Header, r.Header)
	if body != nil && h.Header.Get("Content-Type") == "" {
		h.Header.Set("Content-Type", "application/json")
	}
	if c.token != "" {
		h.Header.Set("Authorization", "Bearer "+c.token)
	} else if c.user != "" {
		h.SetBasicAuth(c.user, c.password)
	}
	return h, nil
}

const maxReason = 64 << 10 // bytes of a refusal to read

func refusal(res *http.Response) error {
	text, _ := io.ReadAll(io.LimitReader(res.Body, maxReason))
	var body struct {
		Error  string `json:"error"`
		Reason any    `json:"reason"`
	}
	out := &Refusal{Status: res.StatusCode}
	if json.Unmarshal(text, &body) == nil {
		out.Kind = body.Error
		switch reason := body.Reason.(type) {
		case string:
			out.Reason = reason
		case nil:
			out.Reason = body.Error
		default:
			b, _ := json.Marshal(reason)
			out.Reason = string(b)
		}
	}
	if out.Reason == "" {
		out.Reason = res.Status
	}
	return out
}

// Ping checks whether the node answers at all. The error is fs.ErrPermission if only another user has access.
func (c *Client) Ping(ctx context.Context) error {
	if c.dir == "" {
		return c.Get(ctx, "/whoami", nil)
	}
	conn, err := socket.Dial(ctx, c.dir)
	if err != nil {
		return err
	}
	return conn.Close()
}
