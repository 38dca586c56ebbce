package auth

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/machine"
)

func addKey(t *testing.T, s *Store, user, vhost, id, secret string) {
	t.Helper()
	_, _, err := s.AddAccessKey(user, vhost, id, secret)
	must(t, err)
}

// secretOf returns the secret of a key; "" if s cannot use the key.
func secretOf(s *Store, id string) string {
	_, secret, _ := s.AccessKey(id)
	return string(secret)
}

func signIn(s *Store, p Peer, id, secret string) (*Session, *LoginError) {
	p.Signature = &Signature{ID: id, Signed: func(known []byte) bool { return string(known) == secret }}
	session, err := s.Login(KeyMechanism, nil, p)
	refusal, _ := errors.AsType[*LoginError](err)
	return session, refusal
}

func TestAccessKeys(t *testing.T) {
	s := newStore(t)
	id, secret, err := s.AddAccessKey("u", "/", "", "")
	must(t, err)
	if k, got, ok := s.AccessKey(id); !ok || string(got) != secret || len(secret) < 26 || k.User != "u" {
		t.Errorf("the generated key is %+v with %q, want %q", k, got, secret)
	}
	if n := testing.AllocsPerRun(10, func() { s.AccessKey(id) }); n != 0 {
		t.Errorf("a look-up allocates %v times", n)
	}
	addKey(t, s, "u", "/", id, "second")
	addKey(t, s, "u", "other", "there", "third")
	addKey(t, s, "guest", "/", "guest's", "fourth")
	must(t, s.PutUser(User{Name: "u", PasswordHash: HashPassword("new")}))
	expect := func(when, want string) {
		t.Helper()
		if got := secretOf(s, id) + "," + secretOf(s, "there") + "," + secretOf(s, "guest's"); got != want {
			t.Errorf("%s the secrets are %s, want %s", when, got, want)
		}
	}
	expect("after a new password", "second,third,fourth")
	must(t, deleteVhost(s, "other"))
	expect("without the vhost", "second,,fourth")
	_, err = s.DeleteUser("u")
	must(t, errors.Join(err, s.PutUser(User{Name: "u"})))
	expect("with a new user of that name", ",,fourth")
	for _, want := range []bool{true, false} {
		if found, err := s.DeleteAccessKey("guest's"); found != want || err != nil {
			t.Errorf("the deletion says %v, %v, want %v", found, err, want)
		}
	}
	expect("at last", ",,")
}

func TestAccessKeyRefusals(t *testing.T) {
	s := newStore(t)
	for i := range accessKeysMax {
		addKey(t, s, "guest", "/", fmt.Sprint(i), "")
	}
	addKey(t, s, "guest", "/", "0", "replaced")
	addKey(t, s, "u", "/", "own", "")
	s.SetCredentials(config.Credentials{Validator: config.ValidateLength, MinLength: 6})
	for _, c := range []struct{ user, vhost, id, secret, want string }{
		{"guest", "/", "", "", "at most 100"},
		{"nobody", "/", "", "", "does not exist"},
		{"u", "/", "0", "", "user 'guest' has"},
		{"u", "other", "own", "", "in vhost '/'"},
		{"u", "/", "a b", "", "printable"},
		{"u", "/", strings.Repeat("i", keyIDMax+1), "", "printable"},
		{"u", "/", "", strings.Repeat("s", keySecretMax+1), "256 bytes"},
		{"u", "/", "", "short", "rules for passwords"},
	} {
		if _, _, err := s.AddAccessKey(c.user, c.vhost, c.id, c.secret); !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestSameKeyIDAtOnce(t *testing.T) {
	s := newStore(t)
	s.SetProposer(func(was, put, gone []Entry) error {
		s.SetProposer(s.Apply)
		addKey(t, s, "guest", "/", "id", "first")
		return s.Apply(was, put, gone)
	})
	if _, _, err := s.AddAccessKey("u", "/", "id", "second"); err == nil || secretOf(s, "id") != "first" {
		t.Errorf("the later key gets %v, and the secret is %q", err, secretOf(s, "id"))
	}
}

func TestSecretIsBoundToItsKey(t *testing.T) {
	s := newStore(t)
	addKey(t, s, "u", "/", "id", "secret")
	text := s.AccessKeys()[0].Ciphertexts
	for i, k := range []AccessKey{
		{"id", "u", "/", text}, {"other", "u", "/", text}, {"id", "guest", "/", text}, {"id", "u", "other", text},
	} {
		if _, ok, err := s.Reencrypted(k); ok != (i == 0) || err != nil {
			t.Errorf("%+v is decrypted: %v, %v", k, ok, err)
		}
	}
}

// A secret that is encrypted with a key that the next start lacks would be lost.
func TestAccessKeyNeedsSavedKey(t *testing.T) {
	s, cfg := newStore(t), config.Default()
	cfg.DataDir = filepath.Join(t.TempDir(), "missing")
	s.Keyring().Open(machine.OS.Disk, cfg)
	if _, _, err := s.AddAccessKey("u", "/", "id", ""); err == nil {
		t.Error("the key is added")
	}
	must(t, os.Mkdir(cfg.DataDir, 0o700))
	addKey(t, s, "u", "/", "id", "secret")
	next := New(cfg)
	next.Keyring().Open(machine.OS.Disk, cfg)
	must(t, next.Restore(s.Entries()...))
	if secretOf(next, "id") != "secret" {
		t.Error("the next start cannot decrypt the secret")
	}
}

func TestLoginWithAccessKey(t *testing.T) {
	s := newStore(t)
	addKey(t, s, "u", "/", "id", "secret")
	addKey(t, s, "guest", "/", "local", "secret")
	must(t, s.Apply(nil, []Entry{AccessKey{"lost", "u", "/", "AAAA"}}, nil))
	if session, err := signIn(s, there, "id", "secret"); err != nil || session.UserName != "u" || !session.IsOwn() {
		t.Fatalf("the login gives %v, %v", session, err)
	}
	replies := map[string]bool{}
	for _, c := range []struct{ id, secret, user, reason string }{
		{"id", "p", "u", "access key 'id' of user 'u' - wrong signature"},
		{"secret", "id", unknownUser, "unknown access key"},
		{"none", s.scram.secret, unknownUser, "unknown access key"},
		{"lost", s.scram.secret, "u", "access key 'lost' of user 'u' cannot be decrypted: add it again"},
		{"local", "secret", "guest", "user 'guest' can only connect via localhost"},
	} {
		_, err := signIn(s, there, c.id, c.secret)
		if err == nil || err.User != c.user || err.Reason != c.reason {
			t.Fatalf("%+v: %+v", c, err)
		}
		replies[err.Reply.Error()] = true
	}
	if len(replies) != 1 {
		t.Errorf("clients can tell the refusals apart: %v", replies)
	}
}

func TestAccessKeyInChain(t *testing.T) {
	for chain, want := range map[string]string{"internal/http": "http", "ldap internal": "internal", "ldap": ""} {
		p := withChain(t, chain, false)
		addKey(t, p.Store, "u", "/", "id", "secret")
		got := ""
		if session, err := signIn(p.Store, there, "id", "secret"); err == nil {
			got = session.Backends().Authz
		}
		if got != want || p.ldap.logins.Load() > 0 {
			t.Errorf("%s: the rights are from %q, want %q; ldap was asked %d times",
				chain, got, want, p.ldap.logins.Load())
		}
	}
}

func TestWrongSignaturesAreSlowedDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStore(t)
		addKey(t, s, "u", "/", "id", "secret")
		checksDelayed := 0
		p := there
		p.Wait = func(time.Duration) bool { checksDelayed++; return true }
		for i := range 2 * freeFailures {
			signIn(s, p, "id", fmt.Sprint(i))
		}
		if checksDelayed == 0 {
			t.Error("no guess was delayed")
		}
	})
}
