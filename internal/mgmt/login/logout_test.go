package login

import (
	"fmt"
	"testing"
	"time"

	"github.com/warrenmq/warren/internal/broker"
)

// TestLogout checks that log-outs are kept until the login would have expired. Their number per user is limited: one
// more ends all logins of the user.
func TestLogout(t *testing.T) {
	b := broker.New(broker.Options{EventVHost: "/"})
	now := time.Now().Unix()
	login := func(user string, id int, expires int64) webLogin { return webLogin{user, fmt.Sprint(id), expires} }
	logout := func(l webLogin) {
		t.Helper()
		if err := logOut(b, l, now+100); err != nil {
			t.Fatal(err)
		}
		if !loggedOut(b, l) {
			t.Fatalf("%v is not logged out", l)
		}
	}
	for id := range 10 {
		logout(login("late", id, now-1))
	}
	for id := range logoutsMax {
		logout(login("ann", id, now+50))
	}
	other, others := login("ann", -1, now+60), login("bob", 1, now+50)
	if loggedOut(b, other) || loggedOut(b, others) {
		t.Error("another login was ended")
	}
	logout(login("ann", logoutsMax, now+50))
	if !loggedOut(b, other) || loggedOut(b, others) {
		t.Errorf("one log-out too many: the user's other login is ended %v, another user's %v",
			loggedOut(b, other), loggedOut(b, others))
	}
	if next := login("ann", -2, now+101); loggedOut(b, next) {
		t.Error("a later login is ended")
	}
	if n := len(b.Privates(logoutPrefix)); n > logoutsMax+1 {
		t.Errorf("%d log-outs are kept", n)
	}
	for _, name := range []string{"internal_logout.ann.1", "internal_logout.ann"} {
		_, found := b.GlobalParameter(name)
		deleted, _ := b.DeleteGlobalParameter(name)
		if err := b.SetGlobalParameter(name, int64(0)); found || deleted || err == nil {
			t.Errorf("a log-out can be treated like a parameter: found %v, deleted %v, set %v", found, deleted, err)
		}
	}
}
