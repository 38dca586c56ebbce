package health

import (
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestHandler(t *testing.T) {
	why := ""
	h := Handler(func() string { return why })
	for _, tt := range []struct {
		method, path, why string
		status            int
		body              string
	}{
		{"GET", "/healthz", "", 200, "ok\n"},
		{"GET", "/healthz", "the node stops", 200, "ok\n"}, // the process is still alive
		{"GET", "/readyz", "", 200, "ok\n"},
		{"HEAD", "/readyz", "", 200, "ok\n"},
		{"GET", "/readyz", "the node stops", 503, "the node stops\n"},
		{"POST", "/readyz", "", 405, "Method Not Allowed\n"},
		{"GET", "/", "", 404, "404 page not found\n"},
	} {
		why = tt.why
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest(tt.method, tt.path, http.NoBody))
		if w.Code != tt.status || w.Body.String() != tt.body {
			t.Errorf("%s %s while %q: %d %q, want %d %q",
				tt.method, tt.path, tt.why, w.Code, w.Body, tt.status, tt.body)
		}
	}
}
