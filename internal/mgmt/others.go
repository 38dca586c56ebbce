package mgmt

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/term"
)

// In a cluster each node has its own clients, the messages of the queues that it leads, and its own statistics. A
// request for all of these is sent to the other nodes too, through the port between nodes and in the name of the same
// user. Each of them answers only for itself, and wide.go combines the answers.

const (
	askLimit   = 5 * time.Second // time limit for other nodes' parts of an answer
	relayLimit = time.Minute     // time limit for an answer from another node alone
	maxReply   = 1 << 30         // maximum size of an answer, in bytes
)

// Headers of requests between nodes, with the authenticated user.
const (
	userHeader     = "Warren-User"     // percent-encoded
	operatorHeader = "Warren-Operator" // used instead for a session of auth.Root
	proofHeader    = "Warren-Proof"    // used instead for a user of another back end than internal: a sealed voucher
)

// A voucher lets another node ask a user's back end, which alone knows the user's permissions.
type voucher struct {
	Proof auth.Credentials
	Addr  netip.Addr // of the client
}

// nearKey marks the context of requests from other nodes.
type nearKey struct{}

type nearListener struct{ net.Listener }

type nearConn struct{ net.Conn }

func (l nearListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return nearConn{c}, err
}

// vouched logs in a user whom another node has authenticated.
func (r *request) vouched() error {
	var v voucher
	users := r.srv.opt.Users
	if name := r.Header.Get(operatorHeader); name != "" {
		r.user = users.Root(name)
	} else if r.srv.unseal(proofHeader, r.Header.Get(proofHeader), &v) {
		r.user, _ = users.Resume(v.Proof, v.Addr)
	} else if name, err := url.PathUnescape(r.Header.Get(userHeader)); err == nil {
		r.user, _ = users.Trusted(name)
	}
	if r.user == nil {
		return errLogin
	}
	return nil
}

// A question is a request to another node.
type question struct {
	method, path string // path is escaped, and begins with /api
	query        url.Values
	body         []byte
}

// same returns r as a question, without the body.
func (r *request) same() question {
	q := question{method: r.Method, path: r.below, query: r.URL.Query()}
	if q.method == http.MethodHead {
		q.method = http.MethodGet
	}
	return q
}

// whole returns q without filters, sorting and pages, and limited to some columns; "" means all.
func (q question) whole(columns string) question {
	for _, name := range []string{
		"page", "page_size", "name", "use_regex", "sort", "sort_reverse", "columns", "has", "lacks",
	} {
		q.query.Del(name)
	}
	if columns != "" {
		q.query.Set("columns", columns)
	}
	return q
}

// A reply is the answer of another node.
type reply struct {
	node   string
	status int
	header http.Header
	body   []byte
}

// peers returns the other nodes that must contribute to the answer. It returns nil for a request from another node.
func (r *request) peers() (names []string) {
	for _, n := range r.otherNodes() {
		if n.Running {
			names = append(names, n.Name)
		}
	}
	return names
}

// ask sends the same question to several nodes in parallel. Nodes that do not answer in time are missing in the result.
func (r *request) ask(nodes []string, q question) []reply {
	return r.askEach(nodes, func(string) question { return q })
}

func (r *request) askEach(nodes []string, q func(node string) question) []reply {
	if len(nodes) == 0 {
		return nil
	}
	ctx, stop := context.WithTimeout(r.Context(), askLimit)
	defer stop()
	got := make([]reply, len(nodes))
	var all sync.WaitGroup
	for i, node := range nodes {
		all.Go(func() {
			q := q(node)
			res, err := r.send(ctx, node, q, bytes.NewReader(q.body))
			if err != nil {
				r.srv.opt.Log.Debug("answer incomplete: node not responding",
					"node", node, "path", q.path, "error", err)
				return
			}
			defer res.Body.Close()
			if body, err := io.ReadAll(io.LimitReader(res.Body, maxReply)); err == nil {
				got[i] = reply{node, res.StatusCode, res.Header, body}
			}
		})
	}
	all.Wait()
	return slices.DeleteFunc(got, func(a reply) bool { return a.status == 0 })
}

// send sends a question to a node.
func (r *request) send(ctx context.Context, node string, q question, body io.Reader) (*http.Response, error) {
	h, err := http.NewRequestWithContext(ctx, q.method, "http://node"+q.path+"?"+q.query.Encode(), body)
	if err != nil {
		return nil, err
	}
	switch {
	case r.user.IsRoot():
		h.Header.Set(operatorHeader, r.user.UserName)
	case r.user.IsOwn():
		h.Header.Set(userHeader, url.PathEscape(r.user.UserName))
	default:
		h.Header.Set(proofHeader, r.srv.seal(proofHeader, voucher{r.proof, r.address()}))
	}
	for _, name := range []string{"Content-Type", "X-Reason"} {
		if v := r.Header.Get(name); v != "" {
			h.Header.Set(name, v)
		}
	}
	c, err := r.cluster()
	if err != nil {
		return nil, err
	}
	return c.Request(node, h)
}

// pass forwards the answer of another node.
func (r *request) pass(status int, header http.Header, body io.Reader) error {
	for _, name := range []string{"Content-Type", "Cache-Control"} {
		if v := header.Get(name); v != "" {
			r.out.Header().Set(name, v)
		}
	}
	r.relayed = status
	r.out.WriteHeader(status)
	io.Copy(r.out, body) // fails only if the client or the node is gone
	return nil
}

var errSilent = &fault{http.StatusServiceUnavailable, "unavailable", "the other node does not answer"}

// relay forwards the request to another node. The error is errSilent if that does not answer.
func (r *request) relay(node string) error {
	ctx, stop := context.WithTimeout(r.Context(), relayLimit)
	defer stop()
	res, err := r.send(ctx, node, r.same(), r.Body)
	if err != nil {
		return errSilent
	}
	defer res.Body.Close()
	return r.pass(res.StatusCode, res.Header, res.Body)
}

// onNode executes the request on the node in the path.
func onNode(do func(*request) error) func(*request) error {
	return func(r *request) error {
		name := r.arg("node")
		if name == r.srv.opt.Node {
			return do(r)
		}
		if slices.ContainsFunc(r.otherNodes(), func(n ClusterNode) bool { return n.Name == name }) {
			return r.relay(name)
		}
		return errNotFound
	}
}

// anywhere sends the request to the other nodes if this node does not have the object. The object counts as missing
// only if all of them say so.
func anywhere(do func(*request) error) func(*request) error {
	return func(r *request) error {
		err := do(r)
		if err != errNotFound {
			return err
		}
		peers := r.peers()
		replies := r.ask(peers, r.same())
		for _, a := range replies {
			if a.status != http.StatusNotFound {
				return r.pass(a.status, a.header, bytes.NewReader(a.body))
			}
		}
		return cmp.Or(silence(peers, replies), err)
	}
}

// everywhere executes the request on all running nodes, and succeeds only if all of them do. A failure of one node does
// not keep the others from acting.
func everywhere(do func(*request) error) func(*request) error {
	return func(r *request) error {
		peers := r.peers()
		replies := r.ask(peers, r.same())
		refused := slices.IndexFunc(replies, func(a reply) bool { return a.status >= http.StatusBadRequest })
		if refused < 0 && len(replies) == len(peers) {
			return do(r)
		}
		here := *r
		here.out = new(paper) // this node's success is not the answer
		if err := do(&here); err != nil {
			return err
		}
		if refused < 0 {
			return silence(peers, replies)
		}
		a := replies[refused]
		return r.pass(a.status, a.header, bytes.NewReader(a.body))
	}
}

// silence returns an error that names the first of the nodes without a reply; nil if all have replied.
func silence(nodes []string, replies []reply) error {
	for _, node := range nodes {
		if !slices.ContainsFunc(replies, func(a reply) bool { return a.node == node }) {
			return &fault{http.StatusServiceUnavailable, "unavailable", "node " + node + " does not answer"}
		}
	}
	return nil
}

// list parses a list, which may be a page. filtered and total are the numbers of objects that are not included, with
// the request's filter and without it.
func (a *reply) list() (items []json.RawMessage, filtered, total int, err error) {
	if a.status != http.StatusOK {
		return nil, 0, 0, fmt.Errorf("node %s answers %d", a.node, a.status)
	}
	if bytes.HasPrefix(a.body, []byte("[")) {
		err = json.Unmarshal(a.body, &items)
		return items, 0, 0, err
	}
	var page struct {
		Filtered int               `json:"filtered_count"`
		Total    int               `json:"total_count"`
		Items    []json.RawMessage `json:"items"`
	}
	err = json.Unmarshal(a.body, &page)
	return page.Items, page.Filtered - len(page.Items), page.Total - len(page.Items), err
}

// objects parses an answer with one object or a list of them.
func (a *reply) objects() []map[string]any {
	if a.status != http.StatusOK {
		return nil
	}
	return a.parse()
}

// failed does the same for the answer of a failed check.
func (a *reply) failed() []map[string]any {
	if a.status != http.StatusServiceUnavailable {
		return nil
	}
	return a.parse()
}

func (a *reply) parse() (out []map[string]any) {
	v, err := term.Parse(a.body)
	if err != nil {
		return nil
	}
	list, ok := v.([]any)
	if !ok {
		list = []any{v}
	}
	for _, v := range list {
		if m, ok := v.(map[string]any); ok {
			out = append(out, m)
		}
	}
	return out
}
