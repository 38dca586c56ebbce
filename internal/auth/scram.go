package auth

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/xdg-go/scram"

	"github.com/warrenmq/warren/internal/config"
)

// SCRAM needs keys that only the password yields. So the Store derives them when a password is set, or else at a login
// with the password. Sources: RFC 5802 and RFC 7677; docs/decisions/0005-password-hashes.md.

// SCRAMMechanisms are the mechanisms of BeginSCRAM.
var SCRAMMechanisms = []string{"SCRAM-SHA-256", "SCRAM-SHA-512"}

var scramHashes = []scram.HashGeneratorFcn{scram.SHA256, scram.SHA512}

// User.SCRAMKeys has a digest of the PasswordHash that they belong to, the salt, and the StoredKey and the ServerKey of
// each mechanism.
const (
	scramDigestBytes = 8
	scramSaltBytes   = 16
	scramIterations  = 4096 // Kafka's default, and the least that its clients accept
)

// scramState is the Store's state for SCRAM.
type scramState struct {
	allowed  func() bool // nil: always
	learns   atomic.Bool
	learning sync.Mutex // held while keys from a login are being stored
	secret   string     // for the salts of users without keys
}

// AllowSCRAM sets the function that reports whether users may have keys. Call it before the first change.
func (s *Store) AllowSCRAM(allowed func() bool) { s.scram.allowed = allowed }

// LearnSCRAM makes logins with a password give keys to the users who have none. A protocol that offers SCRAM calls it.
func (s *Store) LearnSCRAM() { s.scram.learns.Store(true) }

func (s *Store) allowsSCRAM() bool { return s.scram.allowed == nil || s.scram.allowed() }

// SetPassword gives u the hash and the keys of a password. It takes some milliseconds.
func (s *Store) SetPassword(u *User, password string) {
	u.PasswordHash, u.Hashing, u.SCRAMKeys = HashPassword(password), SHA256, ""
	if s.allowsSCRAM() && password != "" {
		u.SCRAMKeys = deriveKeys(u.PasswordHash, password)
	}
}

func digestOf(passwordHash string) string {
	sum := sha256.Sum256([]byte(passwordHash))
	return string(sum[:scramDigestBytes])
}

// deriveKeys returns User.SCRAMKeys. Like Kafka it takes the password's bytes as they are, without SASLprep.
func deriveKeys(passwordHash, password string) string {
	salt := make([]byte, scramSaltBytes)
	rand.Read(salt)
	keys := digestOf(passwordHash) + string(salt)
	for _, hash := range scramHashes {
		client, _ := hash.NewClientUnprepped("", password, "") // never fails
		c, err := client.GetStoredCredentialsWithError(scram.KeyFactors{Salt: string(salt), Iters: scramIterations})
		if err != nil { // the system's rules for cryptography forbid it
			return ""
		}
		keys += string(c.StoredKey) + string(c.ServerKey)
	}
	return keys
}

// learnKeys stores the keys of one of the broker's own users, whose password a login has shown. The login waits for a
// second at most, and not at all while another user's keys are being stored.
func (s *Store) learnKeys(name, password string) {
	u := s.snap.Load().users[name]
	if !s.scram.learns.Load() || u == nil || u.SCRAMKeys != "" || !u.HasPassword(password) || !s.allowsSCRAM() ||
		!s.scram.learning.TryLock() {
		return
	}
	done := make(chan struct{})
	go func() { // ends with the change
		defer close(done)
		defer s.scram.learning.Unlock()
		keys := deriveKeys(u.PasswordHash, password)
		_ = s.ChangeUser(name, func(now *User) { // or else at the next login
			if now.PasswordHash == u.PasswordHash {
				now.SCRAMKeys = keys
			}
		})
	}()
	select {
	case <-done:
	case <-time.After(time.Second):
	}
}

// A SCRAM is an exchange between its two steps. The second step is Store.Login, with the SCRAM in the Peer.
type SCRAM struct {
	conversation *scram.ServerConversation
	user, keys   string
	// Signature is the server's last message, after a successful login.
	Signature []byte
}

// BeginSCRAM answers a client's first message, for one of SCRAMMechanisms. user maps the name in that message to the
// name of a user. A user without keys gets an answer like any other, and fails in the second step. The error is a
// *LoginError.
func (s *Store) BeginSCRAM(mechanism string, first []byte, user func(string) string) (*SCRAM, []byte, error) {
	x, which := new(SCRAM), slices.Index(SCRAMMechanisms, mechanism)
	server, _ := scramHashes[which].NewServer(func(name string) (scram.StoredCredentials, error) { // never fails
		x.user = user(name)
		if u := s.snap.Load().users[x.user]; u != nil {
			x.keys = u.SCRAMKeys
		}
		return s.credentialsOf(x, which), nil
	})
	x.conversation = server.NewConversation()
	challenge, err := x.conversation.Step(string(first))
	if as := x.conversation.AuthzID(); err != nil || as != "" && as != x.conversation.Username() {
		return nil, nil, malformed("the first message of " + mechanism + " is malformed, or names two users")
	}
	return x, []byte(challenge), nil
}

// credentialsOf returns the keys of x for the mechanism with an index, or keys that no proof matches.
func (s *Store) credentialsOf(x *SCRAM, which int) scram.StoredCredentials {
	c := scram.StoredCredentials{Iters: scramIterations}
	at, size := scramDigestBytes+scramSaltBytes, scramHashes[which]().Size()
	for _, earlier := range scramHashes[:which] {
		at += 2 * earlier().Size()
	}
	if len(x.keys) < at+2*size {
		mac := hmac.New(sha256.New, []byte(s.scram.secret))
		mac.Write([]byte(x.user))
		c.Salt = string(mac.Sum(nil)[:scramSaltBytes])
		return c
	}
	c.Salt = x.keys[scramDigestBytes:][:scramSaltBytes]
	c.StoredKey, c.ServerKey = []byte(x.keys[at:][:size]), []byte(x.keys[at+size:][:size])
	return c
}

// proves reports whether a client's last message proves the present password of u.
func (x *SCRAM) proves(u *User, last string) bool {
	signature, _ := x.conversation.Step(last) // Valid tells the outcome
	x.Signature = []byte(signature)
	return x.conversation.Valid() && x.keys != "" && x.keys == u.SCRAMKeys
}

// forOwnUsers returns the first link of a chain in which the broker's own users log in, if there is one.
func forOwnUsers(chain []link) []link {
	i := slices.IndexFunc(chain, func(l link) bool { return l.authn.name == config.BackendInternal })
	if i < 0 {
		return nil
	}
	return chain[i : i+1]
}
