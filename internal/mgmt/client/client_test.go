package client

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestNodeStopsDuringAnswer(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Length", "100")
		io.WriteString(w, "{}\n")
	}))
	defer node.Close()
	c, err := New(Options{URL: node.URL})
	if err != nil {
		t.Fatal(err)
	}
	err = c.Do(t.Context(), Request{Method: "POST", Path: "/api/verify", Out: io.Discard})
	if !errors.As(err, new(*Unreachable)) {
		t.Errorf("got %v", err)
	}
}
