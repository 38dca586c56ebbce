package backup_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/mgmt/client"
	. "github.com/warrenmq/warren/internal/mqctl/backup"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/warrentest"
)

func TestBackupUser(t *testing.T) { bubble.Run(t, testBackupUser) }

func testBackupUser(t *testing.T) {
	const user = config.BackupUser
	settings := warrentest.Settings("warren.backup_password = " + user)
	b := warrentest.Start(bubble.Host{TB: t}, warrentest.Nodes(3), settings)
	s := &site{Broker: b, t: t}
	s.api = s.connect(0)
	s.queues("q")
	must(t, s.api.Put(t.Context(), "/users/"+user, map[string]string{"password": "other", "tags": "administrator"}))
	s.Restart() // resets the user

	s.api = s.login(strings.Replace(s.Node(1).ManagementURL(), "guest:guest@", "", 1), user) // not the queue's node
	s.backUp(newRepo(t))
	must(t, RecordSuccess(t.Context(), s.api))
	for path, method := range map[string]string{
		"/overview": "GET", "/definitions": "GET", "/warren/restores": "POST", "/users/x": "PUT",
		"/queues/%2F/q": "DELETE",
	} {
		err := s.api.Do(t.Context(), client.Request{Method: method, Path: path})
		if client.Refused(err) != http.StatusUnauthorized {
			t.Errorf("%s %s: %v", method, path, err)
		}
	}
}
