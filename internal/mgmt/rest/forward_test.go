package rest

import (
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/config"
)

// A pairedHost is a node with one peer.
type pairedHost struct{ peer fixedPeer }

func (h pairedHost) Cluster() Cluster { return h.peer }

// A fixedPeer is a cluster whose other node answers each request with a status; with 0 it is silent.
type fixedPeer struct {
	Cluster
	status int
}

func (fixedPeer) Nodes() []ClusterNode {
	return []ClusterNode{{Name: "other", Running: true}}
}

func (p fixedPeer) Request(string, *http.Request) (*http.Response, error) {
	if p.status == 0 {
		return nil, errors.New("no answer")
	}
	return &http.Response{StatusCode: p.status, Body: http.NoBody}, nil
}

// noCredentials is an Authenticator that forwards nothing.
type noCredentials struct{ Authenticator }

func (noCredentials) ForwardCredentials(*Request, http.Header) {}

// Connections of two nodes can have the same name. A request for the peer's connection must leave this node's alone.
func TestNamedNode(t *testing.T) {
	users := auth.New(config.Default())
	defer users.Close()
	opt := Options{Host: pairedHost{peer: fixedPeer{status: 204}}, Log: slog.New(slog.DiscardHandler),
		Authenticator: noCredentials{}}
	out := httptest.NewRecorder()
	r := &Request{Request: httptest.NewRequest("DELETE", "/?node=other", nil), srv: &Server{opt: opt}, out: out,
		User: users.Root("operator")}
	err := OnAnyNode(func(*Request) error {
		t.Error("this node has acted")
		return nil
	})(r)
	if err != nil || out.Code != 204 {
		t.Error(err, out.Code)
	}
}

// A silent node is taken neither for a success, nor for a node without the object.
func TestSilentPeer(t *testing.T) {
	users := auth.New(config.Default())
	defer users.Close()
	acted := false
	onAll := OnAllNodes(func(r *Request) error {
		acted = true
		return r.NoContent()
	})
	onAny := OnAnyNode(func(*Request) error {
		acted = true
		return ErrNotFound
	})
	for i, tt := range []struct {
		do         Handler
		peer, want int
	}{{onAll, 204, 204}, {onAll, 0, 503}, {onAll, 500, 500}, {onAny, 204, 204}, {onAny, 404, 404}, {onAny, 0, 503}} {
		acted = false
		out := httptest.NewRecorder()
		opt := Options{Host: pairedHost{peer: fixedPeer{status: tt.peer}}, Log: slog.New(slog.DiscardHandler),
			Authenticator: noCredentials{}}
		r := &Request{Request: httptest.NewRequest("DELETE", "/", nil), srv: &Server{opt: opt}, out: out,
			User: users.Root("operator")}
		if err := tt.do(r); err != nil {
			out.Code = AsError(err).Status
		}
		if out.Code != tt.want || !acted {
			t.Errorf("case %d: status %d, want %d; this node has acted: %v", i, out.Code, tt.want, acted)
		}
	}
}
