package rest

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/warrenmq/warren/internal/definitions/term"
)

// Limits of requests to other nodes.
const (
	AskTimeout     = 5 * time.Second // for other nodes' parts of a response
	ForwardTimeout = time.Minute     // for a response from another node alone
	MaxPeerBody    = 1 << 30         // bytes of a body between nodes
)

// ErrPeerUnreachable is the error for a request that needs a node which does not respond.
var ErrPeerUnreachable = &Error{http.StatusServiceUnavailable, "unavailable", "the other node does not answer"}

// A PeerRequest is a request to another node. The request travels through the port between nodes, in the name of the
// same user.
type PeerRequest struct {
	Method string
	Path   string // escaped; begins with /api
	Query  url.Values
	Body   []byte
}

// AsPeerRequest returns the method, path and query of r, without the body. The caller may modify the query.
func (r *Request) AsPeerRequest() PeerRequest {
	q := PeerRequest{Method: r.Method, Path: r.path, Query: r.URL.Query()}
	if q.Method == http.MethodHead {
		q.Method = http.MethodGet
	}
	return q
}

// Unfiltered removes filters, sorting and pages from the query of q, and limits the query to some columns; "" means
// all.
func (q PeerRequest) Unfiltered(columns string) PeerRequest {
	for _, name := range []string{
		"page", "page_size", "name", "use_regex", "search_in", "sort", "sort_reverse", "columns", "has", "lacks",
	} {
		q.Query.Del(name)
	}
	if columns != "" {
		q.Query.Set("columns", columns)
	}
	return q
}

// A PeerResponse is the complete response of another node.
type PeerResponse struct {
	Node   string
	Status int
	Body   []byte

	header http.Header
}

// Peers returns the names of the OtherNodes that are running.
func (r *Request) Peers() (names []string) {
	for _, n := range r.OtherNodes() {
		if n.Running {
			names = append(names, n.Name)
		}
	}
	return names
}

// AskPeers is like Ask, for all Peers.
func (r *Request) AskPeers(q PeerRequest) []PeerResponse { return r.Ask(r.Peers(), q) }

// Ask sends the same request to several nodes in parallel. The result lacks the nodes that do not respond within
// AskTimeout.
func (r *Request) Ask(nodes []string, q PeerRequest) []PeerResponse {
	return r.AskEach(nodes, func(string) PeerRequest { return q })
}

// AskEach is like Ask, with a request for each node. AskEach calls requestFor concurrently.
func (r *Request) AskEach(nodes []string, requestFor func(node string) PeerRequest) []PeerResponse {
	if len(nodes) == 0 {
		return nil
	}
	ctx, stop := context.WithTimeout(r.Context(), AskTimeout)
	defer stop()
	responses := make([]PeerResponse, len(nodes))
	var all sync.WaitGroup
	for i, node := range nodes {
		all.Go(func() {
			q := requestFor(node)
			res, err := r.Send(ctx, node, q, bytes.NewReader(q.Body))
			if err != nil {
				r.Log().Debug("answer incomplete: node not responding", "node", node, "path", q.Path, "error", err)
				return
			}
			defer res.Body.Close()
			if body, err := io.ReadAll(io.LimitReader(res.Body, MaxPeerBody)); err == nil {
				responses[i] = PeerResponse{Node: node, Status: res.StatusCode, Body: body, header: res.Header}
			}
		})
	}
	all.Wait()
	return slices.DeleteFunc(responses, func(res PeerResponse) bool { return res.Status == 0 })
}

// Send sends a request to one node, with body in place of q.Body. The caller must close the response's body.
func (r *Request) Send(ctx context.Context, node string, q PeerRequest, body io.Reader) (*http.Response, error) {
	h, err := http.NewRequestWithContext(ctx, q.Method, "http://node"+q.Path+"?"+q.Query.Encode(), body)
	if err != nil {
		return nil, err
	}
	r.srv.opt.Authenticator.ForwardCredentials(r, h.Header)
	for _, name := range []string{"Content-Type", "X-Reason"} {
		if v := r.Header.Get(name); v != "" {
			h.Header.Set(name, v)
		}
	}
	c, err := r.RequireCluster()
	if err != nil {
		return nil, err
	}
	res, err := c.Request(node, h)
	if err != nil {
		return nil, err
	}
	res.Request = nil // the request has the credentials
	return res, nil
}

// Forward passes the request to another node, and that node's response to the client. The error is ErrPeerUnreachable
// if the node does not respond.
func (r *Request) Forward(node string) error {
	ctx, stop := context.WithTimeout(r.Context(), ForwardTimeout)
	defer stop()
	res, err := r.Send(ctx, node, r.AsPeerRequest(), r.Body)
	if err != nil {
		return ErrPeerUnreachable
	}
	defer res.Body.Close()
	return r.copyResponse(res.StatusCode, res.Header, res.Body)
}

// WritePeerResponse passes the response of another node to the client.
func (r *Request) WritePeerResponse(res PeerResponse) error {
	return r.copyResponse(res.Status, res.header, bytes.NewReader(res.Body))
}

func (r *Request) copyResponse(status int, header http.Header, body io.Reader) error {
	for _, name := range []string{"Content-Type", "Cache-Control"} {
		if v := header.Get(name); v != "" {
			r.SetHeader(name, v)
		}
	}
	r.peerStatus = status
	r.out.WriteHeader(status)
	io.Copy(r.out, body) // fails only if the client or the node is gone
	return nil
}

// OnNode returns a handler that runs h on the node in the path.
func OnNode(h Handler) Handler { return onNode(h, (*Request).Forward) }

// OnNodeStreamed is like OnNode, for a request that may take any time. The client gets each part of the response as
// soon as the other node has written that part.
func OnNodeStreamed(h Handler) Handler { return onNode(h, (*Request).ForwardStreamed) }

func onNode(h Handler, forward func(r *Request, node string) error) Handler {
	return func(r *Request) error {
		name := r.Param("node")
		if name == r.Node() {
			return h(r)
		}
		if slices.ContainsFunc(r.OtherNodes(), func(n ClusterNode) bool { return n.Name == name }) {
			return forward(r, name)
		}
		return ErrNotFound
	}
}

// ForwardStreamed is Forward without a time limit and without a buffer.
func (r *Request) ForwardStreamed(node string) error {
	ctx, stop := r.UntilStopped()
	defer stop()
	res, err := r.Send(ctx, node, r.AsPeerRequest(), r.Body)
	if err != nil {
		return ErrPeerUnreachable
	}
	defer res.Body.Close()
	return r.copyResponse(res.StatusCode, res.Header, flushingReader{res.Body, r})
}

// A flushingReader sends what has been written of a response before it waits for more.
type flushingReader struct {
	from io.Reader
	to   *Request
}

// Read implements io.Reader.
func (f flushingReader) Read(b []byte) (int, error) {
	if err := f.to.Flush(); err != nil {
		return 0, err
	}
	return f.from.Read(b)
}

// OnAnyNode returns a handler that asks the other nodes if h returns ErrNotFound here. The object counts as missing
// only if all running nodes say so. The other nodes do not get the request's body.
//
// Connections on two nodes can have the same name, for example behind local proxies. With the query parameter node, h
// runs only on that node.
func OnAnyNode(h Handler) Handler {
	return func(r *Request) error {
		var err error = ErrNotFound
		only := r.URL.Query().Get("node")
		if only == "" || only == r.Node() {
			err = h(r)
		}
		if err != ErrNotFound {
			return err
		}
		peers := slices.DeleteFunc(r.Peers(), func(node string) bool { return only != "" && node != only })
		responses := r.Ask(peers, r.AsPeerRequest())
		for _, res := range responses {
			if res.Status != http.StatusNotFound {
				return r.WritePeerResponse(res)
			}
		}
		return cmp.Or(checkAllResponded(peers, responses), err)
	}
}

// OnAllNodes returns a handler that runs h on all running nodes, and succeeds only if all nodes succeed. A failure of
// one node does not keep the others from acting. The other nodes do not get the request's body.
func OnAllNodes(h Handler) Handler {
	return func(r *Request) error {
		peers := r.Peers()
		responses := r.Ask(peers, r.AsPeerRequest())
		refused := slices.IndexFunc(responses, func(res PeerResponse) bool {
			return res.Status >= http.StatusBadRequest
		})
		if refused < 0 && len(responses) == len(peers) {
			return h(r)
		}
		here := *r
		here.out = new(responseBuffer) // this node's success is not the response
		if err := h(&here); err != nil {
			return err
		}
		if refused < 0 {
			return checkAllResponded(peers, responses)
		}
		return r.WritePeerResponse(responses[refused])
	}
}

// checkAllResponded returns an error that names the first of the nodes without a response.
func checkAllResponded(nodes []string, responses []PeerResponse) error {
	for _, node := range nodes {
		if !slices.ContainsFunc(responses, func(res PeerResponse) bool { return res.Node == node }) {
			return &Error{http.StatusServiceUnavailable, "unavailable", "node " + node + " does not answer"}
		}
	}
	return nil
}

// List parses a list, which may be a page. filtered and total are the numbers of objects that are not included, with
// and without the request's filter.
func (res *PeerResponse) List() (items []json.RawMessage, filtered, total int, err error) {
	if res.Status != http.StatusOK {
		return nil, 0, 0, fmt.Errorf("node %s answers %d", res.Node, res.Status)
	}
	if bytes.HasPrefix(res.Body, []byte("[")) {
		err = json.Unmarshal(res.Body, &items)
		return items, 0, 0, err
	}
	var page struct {
		Filtered int               `json:"filtered_count"`
		Total    int               `json:"total_count"`
		Items    []json.RawMessage `json:"items"`
	}
	err = json.Unmarshal(res.Body, &page)
	return page.Items, page.Filtered - len(page.Items), page.Total - len(page.Items), err
}

// Objects parses a successful response with one object or a list of objects. The result is nil for any other response.
func (res *PeerResponse) Objects() []map[string]any {
	if res.Status != http.StatusOK {
		return nil
	}
	return res.parse()
}

// FailedChecks is like Objects, for the response to a health check that has failed.
func (res *PeerResponse) FailedChecks() []map[string]any {
	if res.Status != http.StatusServiceUnavailable {
		return nil
	}
	return res.parse()
}

func (res *PeerResponse) parse() (out []map[string]any) {
	v, err := term.Parse(res.Body)
	if err != nil {
		return nil
	}
	for _, v := range term.Items(v) {
		if m, ok := v.(map[string]any); ok {
			out = append(out, m)
		}
	}
	return out
}
