// Package health answers health checks, without authentication, for load balancers and Kubernetes. internal/node
// listens for the requests and defines when the node is ready.
package health

import (
	"io"
	"net/http"
)

// Handler returns the handler for /healthz, which succeeds as long as the process responds at all, and /readyz, which
// succeeds if the node serves clients. ready returns the reason why it does not, or "".
func Handler(ready func() string) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) { answer(w, http.StatusOK, "ok") })
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, _ *http.Request) {
		if why := ready(); why != "" {
			answer(w, http.StatusServiceUnavailable, why)
			return
		}
		answer(w, http.StatusOK, "ok")
	})
	return mux
}

func answer(w http.ResponseWriter, status int, text string) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(status)
	io.WriteString(w, text+"\n")
}
