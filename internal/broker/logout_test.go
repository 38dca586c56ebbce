package broker

import (
	"fmt"
	"testing"
	"time"
)

// TestLogout checks that log-outs are kept until the login would have expired. Their number per user is limited: one
// more ends all logins of the user.
func TestLogout(t *testing.T) {
	b := New(Options{EventVHost: "/"})
	now := time.Now().Unix()
	login := func(user string, id int, expires int64) WebLogin { return WebLogin{user, fmt.Sprint(id), expires} }
	logout := func(l WebLogin) {
		t.Helper()
		if err := b.Logout(l, now+100); err != nil {
			t.Fatal(err)
		}
		if !b.LoggedOut(l) {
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
	if b.LoggedOut(other) || b.LoggedOut(others) {
		t.Error("another login was ended")
	}
	logout(login("ann", logoutsMax, now+50))
	if !b.LoggedOut(other) || b.LoggedOut(others) {
		t.Errorf("one log-out too many: the user's other login is ended %v, another user's %v",
			b.LoggedOut(other), b.LoggedOut(others))
	}
	if next := login("ann", -2, now+101); b.LoggedOut(next) {
		t.Error("a later login is ended")
	}
	if n := len(*b.global.Load()); n > logoutsMax+1 {
		t.Errorf("%d log-outs are kept", n)
	}
	for _, name := range []string{logoutPrefix + "ann.1", logoutPrefix + "ann"} {
		_, found := b.GlobalParameter(name)
		deleted, _ := b.DeleteGlobalParameter(name)
		if err := b.SetGlobalParameter(name, int64(0)); found || deleted || err == nil {
			t.Errorf("a log-out can be treated like a parameter: found %v, deleted %v, set %v", found, deleted, err)
		}
	}
}
