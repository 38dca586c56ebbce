package mgmt

import (
	"log/slog"
	"os"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/mgmt/login"
	"github.com/warrenmq/warren/internal/mgmt/rest"
)

// TestDocsNameEveryPath checks that the documentation names every path, except for those that only mqctl uses.
func TestDocsNameEveryPath(t *testing.T) {
	text, err := os.ReadFile("../../docs/reference/management-api.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, rt := range allRoutes() {
		path := strings.TrimPrefix(rt.Path, "health/checks/")
		if !strings.HasPrefix(path, "warren/") && !strings.Contains(string(text), "`"+path+"`") {
			t.Errorf("docs/reference/management-api.md does not name %s", rt.Path)
		}
	}
}

func allRoutes() []rest.Route {
	logins := login.New(login.Options{Log: slog.New(slog.DiscardHandler)})
	return append(logins.Routes(), routes(Options{})...)
}
