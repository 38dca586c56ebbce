package auth

import (
	"errors"
	"fmt"
	"net/netip"
	"reflect"
	"strings"
	"sync"
	"testing"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/config"
)

var (
	here  = Peer{Addr: netip.MustParseAddr("127.0.0.1")}
	there = Peer{Addr: netip.MustParseAddr("192.0.2.1")}
)

// withGuest returns a Store with the user guest, whose password is guest and who has all permissions in /.
func withGuest(t testing.TB, c *config.Config) *Store {
	t.Helper()
	s := New(c)
	must(t, s.PutUser(User{Name: "guest", PasswordHash: HashPassword("guest"), Tags: []string{"administrator"}}))
	must(t, s.SetPermission("guest", "/", Permission{".*", ".*", ".*"}))
	return s
}

// newStore returns a Store with the default user and u, whose password is p.
func newStore(t testing.TB) *Store {
	t.Helper()
	s := withGuest(t, config.Default())
	must(t, s.PutUser(User{Name: "u", PasswordHash: HashPassword("p")}))
	return s
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// login returns a Session of u.
func login(t testing.TB, s *Store) *Session {
	t.Helper()
	session, err := s.Login("PLAIN", []byte("\x00u\x00p"), there)
	must(t, err)
	return session
}

func (s *Session) mayConfigure(vhost, name string) bool {
	return s.Check(Configure, Queue, vhost, name) == nil
}
func (s *Session) mayWrite(vhost, name string) bool {
	return s.Check(Write, Exchange, vhost, name) == nil
}
func (s *Session) mayRead(vhost, name string) bool { return s.Check(Read, Queue, vhost, name) == nil }

func (s *Session) mayTopic(op Operation, vhost, exchange, key string) bool {
	return s.CheckKey(op, vhost, exchange, key) == nil
}

func TestDefaultUser(t *testing.T) {
	s := newStore(t)
	guest, err := s.Login("PLAIN", []byte("\x00guest\x00guest"), here)
	must(t, err)
	if !guest.HasTag("administrator") || guest.HasTag("x") || guest.UserName != "guest" {
		t.Errorf("guest is %q with tags %q", guest.UserName, guest.Tags)
	}
	if !guest.MayOpen("/") || !guest.mayConfigure("/", "q") || !guest.mayWrite("/", "") ||
		!guest.mayRead("/", "amq.topic") {
		t.Error("guest may not do everything in /")
	}
	if guest.MayOpen("other") || guest.mayRead("other", "q") {
		t.Error("guest may do something in another vhost")
	}
}

func TestPermissions(t *testing.T) {
	for _, tt := range []struct {
		pattern, name string
		want          bool
	}{
		{".*", "anything", true},
		{"^.*$", "", true},
		{"", "q", false}, // an empty expression allows no name
		{"", "", false},  // nor the default exchange, which is called amq.default
		{"^$", "q", false},
		{"a", "bab", true}, // matched anywhere
		{"^a$", "bab", false},
		{"^(a|b)-.*", "b-1", true},
		{"^amq\\.default$", "", true},
		{"^amq\\.gen", "amq.gen-x", true},
		{"A", "a", false},
		{"(?i)A", "a", true},
	} {
		s := newStore(t)
		must(t, s.SetPermission("u", "/", Permission{tt.pattern, tt.pattern, tt.pattern}))
		u := login(t, s)
		for range 2 { // the second answer comes from the cache
			checks := map[string]func(vhost, name string) bool{
				"configure": u.mayConfigure, "write": u.mayWrite, "read": u.mayRead,
			}
			for op, may := range checks {
				if got := may("/", tt.name); got != tt.want {
					t.Errorf("%s of %q with %q: %v, want %v", op, tt.name, tt.pattern, got, tt.want)
				}
			}
		}
	}
}

// TestPermissionsChange checks that each operation has an expression of its own, and that changes apply at once to
// sessions that have cached the former answer.
func TestPermissionsChange(t *testing.T) {
	s := newStore(t)
	u := login(t, s)
	ask := func() string {
		return fmt.Sprint(u.MayOpen("/"), u.mayConfigure("/", "q"), u.mayWrite("/", "q"), u.mayRead("/", "q"),
			u.mayTopic(Write, "/", "x", "k"))
	}
	for _, step := range []struct {
		what string
		do   func() error
		want string
	}{
		{"nothing is set", func() error { return nil }, "false false false false true"},
		{"configure", func() error { return s.SetPermission("u", "/", Permission{Configure: "q"}) },
			"true true false false true"},
		{"write", func() error { return s.SetPermission("u", "/", Permission{Write: "q"}) },
			"true false true false true"},
		{"a topic", func() error { return s.SetTopicPermission("u", "/", "x", TopicPermission{Write: "z"}) },
			"true false true false false"},
		{"read", func() error { return s.SetPermission("u", "/", Permission{Read: "q"}) },
			"true false false true false"},
		{"no vhost", func() error { return s.ClearPermission("u", "/") }, "false false false false false"},
		{"another topic", func() error { return s.ClearTopicPermission("u", "/", new(string)) },
			"false false false false false"},
		{"no topic", func() error { return s.ClearTopicPermission("u", "/", nil) }, "false false false false true"},
		{"all", func() error { return s.SetPermission("u", "/", Permission{"", ".*", ".*"}) },
			"true false true true true"},
		{"another vhost goes", func() error { return deleteVhost(s, "other") }, "true false true true true"},
		{"the vhost goes", func() error { return deleteVhost(s, "/") }, "false false false false true"},
		{"back", func() error { return s.SetPermission("u", "/", Permission{".*", ".*", ".*"}) },
			"true true true true true"},
		{"a new password", func() error { return s.PutUser(User{Name: "u", PasswordHash: HashPassword("new")}) },
			"true true true true true"},
		{"the user goes", func() error { s.DeleteUser("u"); return nil }, "false false false false true"},
	} {
		must(t, step.do())
		if got := ask(); got != step.want {
			t.Errorf("after %q: open, configure, write, read, topic are %s, want %s", step.what, got, step.want)
		}
	}
}

func TestTopicPermissions(t *testing.T) {
	for _, tt := range []struct {
		user, vhost, pattern, key string
		want                      bool
	}{
		{"u", "/", "^a", "a.b", true},
		{"u", "/", "^a", "b.a", false},
		{"u", "/", "", "", true}, // an empty expression matches the empty key
		{"u", "/", "", "k", false},
		{"u", "v.1", "^{vhost}-{username}$", "v.1-u", true},
		{"u", "v.1", "^{vhost}-{username}$", "vx1-u", false}, // the names are inserted literally
		{".*", "/", "^{username}$", "k", false},
		{".*", "/", "^{username}$", ".*", true},
		{"u", "/", "^{client_id}$", "{client_id}", true}, // not available in AMQP: the placeholder is kept
		{"u", "/", "^{client_id}$", "", false},
	} {
		s := newStore(t)
		must(t, s.PutUser(User{Name: tt.user, PasswordHash: HashPassword("p")}))
		must(t, s.SetTopicPermission(tt.user, tt.vhost, "x", TopicPermission{Write: tt.pattern, Read: "^read$"}))
		u, err := s.Login("PLAIN", []byte("\x00"+tt.user+"\x00p"), there)
		must(t, err)
		for range 2 {
			if got := u.mayTopic(Write, tt.vhost, "x", tt.key); got != tt.want {
				t.Errorf("user %q, vhost %q: %q with %q: %v, want %v",
					tt.user, tt.vhost, tt.key, tt.pattern, got, tt.want)
			}
			if !u.mayTopic(Read, tt.vhost, "x", "read") || u.mayTopic(Read, tt.vhost, "x", "write") {
				t.Error("reading goes by the expression for writing")
			}
			if !u.mayTopic(Write, tt.vhost, "other", tt.key) {
				t.Error("an exchange without topic permission is limited")
			}
		}
	}
}

// TestClientIDInTopicPermissions also checks that a Review agrees with the session.
func TestClientIDInTopicPermissions(t *testing.T) {
	for _, tt := range []struct {
		id, pattern, key string
		want             bool
	}{
		{"dev-1", `^d\.{client_id}\.`, "d.dev-1.t", true},
		{"dev-1", `^d\.{client_id}\.`, "d.dev-2.t", false},
		{"a|", `^{client_id}$`, "b", false},
		{"a.c", `^{client_id}$`, "abc", false},
		{"a-z", `^[{client_id}]$`, "m", false},
		{"{username}", `^{client_id}$`, "u", false},
		{"#", `^d\.{client_id}$`, "d.#", false}, // the binding key would match the topics of all devices
		{"a.*", `^d\.{client_id}$`, "d.a.*", false},
		{"#", `^d\.{client_id}$|^public$`, "public", true},
	} {
		s := newStore(t)
		must(t, s.PutUser(User{Name: "u", PasswordHash: HashPassword("p")}))
		must(t, s.SetPermission("u", "/", Permission{".*", ".*", ".*"}))
		must(t, s.SetTopicPermission("u", "/", "x", TopicPermission{Read: tt.pattern}))
		device := there
		device.ClientID = tt.id
		u, err := s.Login("PLAIN", []byte("\x00u\x00p"), device)
		must(t, err)
		reviewed := new(Review).Refusal(u, Question{Kind: Topic, Op: Read, Vhost: "/", Name: "x", Key: tt.key}) == nil
		if got := u.mayTopic(Read, "/", "x", tt.key); got != tt.want || reviewed != tt.want {
			t.Errorf("id %q: %q with %q: %v, reviewed %v, want %v", tt.id, tt.key, tt.pattern, got, reviewed, tt.want)
		}
	}
}

// TestCacheIsBounded checks that a session caches a limited number of answers.
func TestCacheIsBounded(t *testing.T) {
	s := newStore(t)
	must(t, s.SetPermission("u", "/", Permission{Write: "[02468]$"}))
	u := login(t, s)
	for i := range 3 * cacheMax {
		if got := u.mayWrite("/", fmt.Sprint(i)); got != (i%2 == 0) {
			t.Fatalf("write of %d: %v", i, got)
		}
	}
	if len(u.own.answers) > cacheMax {
		t.Errorf("%d answers are kept, want at most %d", len(u.own.answers), cacheMax)
	}
}

func TestSetRefuses(t *testing.T) {
	s := newStore(t)
	var noUser *NoUserError
	for _, err := range []error{
		s.SetPermission("u", "/", Permission{Read: "("}),
		s.SetPermission("u", "/", Permission{Configure: "^(?!amq"}),
		s.SetTopicPermission("u", "/", "x", TopicPermission{Write: "{username}("}),
	} {
		if _, ok := errors.AsType[*InvalidPatternError](err); !ok {
			t.Errorf("a bad expression gives %v", err)
		}
	}
	for _, err := range []error{
		s.SetPermission("x", "/", Permission{}),
		s.ClearPermission("x", "/"),
		s.SetTopicPermission("x", "/", "x", TopicPermission{}),
		s.ClearTopicPermission("x", "/", nil),
	} {
		if !errors.As(err, &noUser) || err.Error() != "user 'x' does not exist" {
			t.Errorf("an unknown user gives %v", err)
		}
	}
	for _, u := range []User{
		{}, {Name: "x", PasswordHash: "%"}, {Name: "x", PasswordHash: "AAAA"}, {Name: "x", Hashing: 99},
		{Name: "x", PasswordHash: HashPassword("p"), Hashing: MD5},
	} {
		if err := s.PutUser(u); err == nil {
			t.Errorf("PutUser(%+v) is taken", u)
		}
	}
	if _, ok := s.User("x"); ok {
		t.Error("a refused user is there")
	}
	if len(s.Permissions()) != 1 || len(s.TopicPermissions()) != 0 {
		t.Error("a refused change left a trace")
	}
}

func TestListings(t *testing.T) {
	s := newStore(t)
	must(t, s.SetPermission("u", "b", Permission{"1", "2", "3"}))
	must(t, s.SetPermission("u", "/", Permission{Read: "r"}))
	must(t, s.SetTopicPermission("u", "b", "y", TopicPermission{"w", "r"}))
	must(t, s.SetTopicPermission("u", "b", "x", TopicPermission{Write: "w"}))
	if got, want := s.Permissions(), []PermissionEntry{
		{"guest", "/", Permission{".*", ".*", ".*"}}, {"u", "/", Permission{Read: "r"}},
		{"u", "b", Permission{"1", "2", "3"}},
	}; !reflect.DeepEqual(got, want) {
		t.Errorf("Permissions() = %v, want %v", got, want)
	}
	if got, want := s.TopicPermissions(), []TopicPermissionEntry{
		{"u", "b", "x", TopicPermission{Write: "w"}}, {"u", "b", "y", TopicPermission{"w", "r"}},
	}; !reflect.DeepEqual(got, want) {
		t.Errorf("TopicPermissions() = %v, want %v", got, want)
	}
	if got := s.Users(); len(got) != 2 || got[0].Name != "guest" || got[1].Name != "u" {
		t.Errorf("Users() = %v", got)
	}
}

func TestRefusals(t *testing.T) {
	s := newStore(t)
	must(t, s.SetTopicPermission("u", "/", "amq.topic", TopicPermission{}))
	u := login(t, s)
	for want, err := range map[string]error{
		"ACCESS_REFUSED - configure access to queue 'q' in vhost '/'":          u.Check(Configure, Queue, "/", "q"),
		"ACCESS_REFUSED - write access to exchange 'amq.default' in vhost '/'": u.Check(Write, Exchange, "/", ""),
		"ACCESS_REFUSED - read access to topic 'k' in exchange 'amq.topic' in vhost '/'": u.CheckKey(
			Read, "/", "amq.topic", "k"),
		"NOT_ALLOWED - access to vhost 'v'": u.CheckVhost("v"),
	} {
		if got := err.(*amqp.Error).ReplyText(); got != want+" refused for user 'u'" {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

// TestChangesBesideReaders checks permissions while they change, for the race detector.
func TestChangesBesideReaders(t *testing.T) {
	s := newStore(t)
	must(t, s.SetPermission("u", "/", Permission{"a", "a", "a"}))
	var wg sync.WaitGroup
	for range 4 {
		u := login(t, s)
		wg.Go(func() {
			for range 1000 {
				if !u.mayWrite("/", "ab") || u.mayRead("/", "c") || !u.mayTopic(Read, "/", "x", "k") {
					t.Error("an answer that no picture gives")
				}
			}
		})
	}
	for i := range 200 {
		p := "ab"[i%2 : i%2+1]
		must(t, s.SetPermission("u", "/", Permission{p, p, p}))
	}
	wg.Wait()
}

func TestMayAllocatesNothing(t *testing.T) {
	s := newStore(t)
	must(t, s.SetPermission("u", "/", Permission{".*", "^x", ".*"}))
	must(t, s.SetTopicPermission("u", "/", "x", TopicPermission{Write: "^{username}"}))
	u := login(t, s)
	if n := testing.AllocsPerRun(100, func() {
		if !u.mayConfigure("/", "q") || !u.mayWrite("/", "x") || !u.mayTopic(Write, "/", "x", "u.k") {
			t.Error("refused")
		}
	}); n != 0 {
		t.Errorf("%v allocations, want none", n)
	}
}

func BenchmarkMayWrite(b *testing.B) {
	for _, pattern := range []string{".*", "^x"} {
		b.Run(strings.Trim(pattern, "^"), func(b *testing.B) {
			s := newStore(b)
			must(b, s.SetPermission("u", "/", Permission{Write: pattern}))
			u := login(b, s)
			for b.Loop() {
				u.mayWrite("/", "xchange")
			}
		})
	}
}

func deleteVhost(s *Store, vhost string) error {
	return s.Update(func(d *Draft) error {
		d.DeleteVhost(vhost)
		return nil
	})
}
