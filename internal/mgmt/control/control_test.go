package control

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/mgmt/rest"
)

// A fakeApp fails each operation with err. A forced reset quarantines a folder.
type fakeApp struct {
	Application
	api      http.Handler
	err      error
	folders  []string
	starting string
}

func (a *fakeApp) API() http.Handler            { return a.api }
func (a *fakeApp) Starting() string             { return a.starting }
func (a *fakeApp) StopApp() error               { return a.err }
func (a *fakeApp) QuarantinedFolders() []string { return append([]string{"old"}, a.folders...) }

func (a *fakeApp) Reset(_ context.Context, force bool) error {
	if force {
		a.folders = []string{"new"}
	}
	return a.err
}

func (a *fakeApp) PreviewRecovery(context.Context) (*RecoveryPreview, error) {
	return &RecoveryPreview{Node: "n"}, a.err
}

func (a *fakeApp) Recover(_ context.Context, lost string) (*Recovery, error) {
	return &Recovery{Needed: []string{lost}}, a.err
}

func TestResponsesAndAudit(t *testing.T) {
	running, failing := fakeApp{api: http.NotFoundHandler()}, fakeApp{err: errors.New("no")}
	for _, tt := range []struct {
		app         fakeApp
		request     string
		status      int
		body, audit string // a part of each; audit is "" for no line
	}{
		{running, "POST stop-app", 204, "", "audit: done"},
		{failing, "POST stop-app", 500, `"reason":"no"`, "audit: refused"},
		{running, "POST reset", 409, `"error":"running"`, "audit: refused"},
		{fakeApp{}, "POST reset", 204, "", "audit: done"},
		{fakeApp{}, "POST force-reset", 200, `{"kept":["new"]}`, "audit: done"},
		{failing, "POST force-reset", 409, `"error":"refused"`, "audit: refused"},
		{running, "GET remains", 200, `"node":"n"`, ""},
		{failing, "GET remains", 409, `"reason":"no"`, ""},
		{running, "POST recover?lost=x", 200, `"needed":["x"]`, "audit: done"},
		{failing, "POST recover", 409, `"reason":"no"`, "audit: refused"},
		{running, "POST drain", 404, "", ""}, // the API writes its own lines
		{fakeApp{}, "POST drain", 503, `"error":"stopped"`, "audit: refused"},
		{fakeApp{starting: "it waits"}, "POST drain", 503, `"error":"starting","reason":"it waits"`, "audit: refused"},
	} {
		var log strings.Builder
		s := &Server{app: &tt.app, audit: rest.NewAuditLog(slog.New(slog.NewTextHandler(&log, nil)))}
		method, path, _ := strings.Cut(tt.request, " ")
		w := httptest.NewRecorder()
		s.ServeHTTP(w, httptest.NewRequest(method, "/api/warren/"+path, nil))
		if w.Code != tt.status || !strings.Contains(w.Body.String(), tt.body) {
			t.Errorf("%s: %d %s, want %d with %s", tt.request, w.Code, w.Body, tt.status, tt.body)
		}
		if !strings.Contains(log.String(), tt.audit) || tt.audit == "" && log.Len() > 0 {
			t.Errorf("%s: the audit log has %q, want %q", tt.request, log.String(), tt.audit)
		}
	}
}
