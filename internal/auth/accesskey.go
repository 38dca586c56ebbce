package auth

import (
	"cmp"
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
)

// An AccessKey lets a client sign its requests as a user, in one vhost. It is deleted with its user or its vhost.
//
// A signature can be checked only with the secret itself, so the secret is stored encrypted instead of hashed.
type AccessKey struct {
	ID          string // unique in the cluster
	User, VHost string
	// Ciphertexts has the secret once for each key of the Keyring, in base64 and separated by commas.
	Ciphertexts string
}

// Limits of access keys.
const (
	accessKeysMax = 100 // that AddAccessKey gives to one user
	keyIDMax      = 128 // bytes
	keySecretMax  = 256 // bytes
)

// An InvalidKeyError says why an access key is refused. It quotes neither the id nor the secret, which may have been
// swapped.
type InvalidKeyError string

// Error returns the reason.
func (e InvalidKeyError) Error() string { return string(e) }

// A heldKey is an access key in a snapshot.
type heldKey struct {
	AccessKey
	decrypted atomic.Pointer[decrypted] // nil until the first use
}

type decrypted struct {
	with   *[][]byte // Keyring.shared at that time
	secret []byte    // nil: no key fits
}

// AccessKey returns a key and its secret. ok is false for an unknown key, and for one that this node cannot decrypt.
// Only the first call for a key decrypts and allocates. The caller must not change the secret.
func (s *Store) AccessKey(id string) (key AccessKey, secret []byte, ok bool) {
	k := s.snap.Load().keys[id]
	if k == nil {
		return AccessKey{}, nil, false
	}
	d, shared := k.decrypted.Load(), s.keyring.shared.Load()
	if d == nil || d.with != shared {
		d = &decrypted{shared, k.decrypt(s.keyring.forDecryption()...)}
		k.decrypted.Store(d)
	}
	return k.AccessKey, d.secret, d.secret != nil
}

// AccessKeys returns all keys, sorted by user and id.
func (s *Store) AccessKeys() (all []AccessKey) {
	for _, k := range s.snap.Load().keys {
		all = append(all, k.AccessKey)
	}
	slices.SortFunc(all, func(a, b AccessKey) int {
		return cmp.Or(cmp.Compare(a.User, b.User), cmp.Compare(a.ID, b.ID))
	})
	return all
}

// AddAccessKey adds a key, and returns its id and its secret. An empty id or secret is generated. If the user has that
// id in that vhost already, the secret is replaced. The error is an InvalidKeyError, a *NoUserError, or that of the
// Keyring or the Proposer.
func (s *Store) AddAccessKey(user, vhost, id, secret string) (newID, newSecret string, err error) {
	if len(secret) > keySecretMax {
		return "", "", InvalidKeyError(fmt.Sprintf("the secret of an access key has at most %d bytes", keySecretMax))
	}
	if err := s.CheckPassword(secret); err != nil && secret != "" {
		return "", "", InvalidKeyError("the rules for passwords refuse the secret: " + err.Error())
	}
	k := AccessKey{ID: cmp.Or(id, rand.Text()[:20]), User: user, VHost: vhost}
	secret = cmp.Or(secret, rand.Text())
	k, err = s.encrypt(k, []byte(secret))
	if err != nil {
		return "", "", err
	}
	err = s.change(func(n *snapshot) (put, gone []Entry, err error) {
		others := 0
		for _, other := range n.keys {
			if other.User == user && other.ID != k.ID {
				others++
			}
		}
		if others >= accessKeysMax {
			return nil, nil, InvalidKeyError(fmt.Sprintf("a user has at most %d access keys", accessKeysMax))
		}
		return []Entry{k}, nil, n.checkKey(k)
	})
	if err != nil {
		return "", "", err
	}
	return k.ID, secret, nil
}

// checkKey returns an error if k must not be put into n.
func (n *snapshot) checkKey(k AccessKey) error {
	unfit := func(r rune) bool { return r <= ' ' || r > '~' }
	switch old := n.keys[k.ID]; {
	case k.ID == "" || len(k.ID) > keyIDMax || strings.ContainsFunc(k.ID, unfit):
		return InvalidKeyError(fmt.Sprintf("the id of an access key has 1 to %d printable ASCII characters, "+
			"and no space", keyIDMax))
	case n.users[k.User] == nil:
		return &NoUserError{k.User}
	case old != nil && (old.User != k.User || old.VHost != k.VHost):
		return InvalidKeyError(fmt.Sprintf("user '%s' has an access key with that id in vhost '%s'",
			old.User, old.VHost))
	}
	return nil
}

// DeleteAccessKey removes a key. It reports whether the key existed.
func (s *Store) DeleteAccessKey(id string) (found bool, err error) {
	err = s.change(func(n *snapshot) (put, gone []Entry, err error) {
		_, found = n.keys[id]
		if found {
			gone = []Entry{AccessKey{ID: id}}
		}
		return nil, gone, nil
	})
	return found, err
}

// ReencryptAccessKeys encrypts all secrets that the node can decrypt for exactly its present keys, unless they are
// already. So they follow each step in which a cluster's secret is replaced, and a former secret decrypts nothing.
func (s *Store) ReencryptAccessKeys() error {
	return s.change(func(n *snapshot) (put, gone []Entry, err error) {
		for _, k := range n.keys {
			now, _, err := s.Reencrypted(k.AccessKey)
			if err != nil {
				return nil, nil, err
			}
			if now != k.AccessKey {
				put = append(put, now)
			}
		}
		return put, nil, nil
	})
}

// Reencrypted returns k with its secret encrypted for exactly the node's present keys. That is k itself if the secret
// is so already, or if the node cannot decrypt it: then ok is false. The error is that of the Keyring.
func (s *Store) Reencrypted(k AccessKey) (_ AccessKey, ok bool, err error) {
	secret := k.decrypt(s.keyring.forDecryption()...)
	if secret == nil {
		return k, false, nil
	}
	keys, _ := s.keyring.Keys() // encrypt reports the error
	lacks := func(key []byte) bool { return k.decrypt(key) == nil }
	if strings.Count(k.Ciphertexts, ",")+1 != len(keys) || slices.ContainsFunc(keys, lacks) {
		k, err = s.encrypt(k, secret)
	}
	return k, true, err
}

// encrypt returns k with a secret, encrypted for the node's present keys.
func (s *Store) encrypt(k AccessKey, secret []byte) (AccessKey, error) {
	keys, err := s.keyring.Keys()
	if err != nil {
		return k, fmt.Errorf("save the key that encrypts access keys: %w", err)
	}
	var all []string
	for _, key := range keys {
		all = append(all, base64.StdEncoding.EncodeToString(NewCipher(key, k.use()).Seal(nil, nil, secret, nil)))
	}
	k.Ciphertexts = strings.Join(all, ",")
	return k, nil
}

// use binds a ciphertext to k, so that an edited export cannot give the secret to another id, user or vhost.
func (k AccessKey) use() string { return fmt.Sprintf("access key %x %x %x", k.ID, k.User, k.VHost) }

// decrypt returns the secret of k; nil if none of the keys fits.
func (k AccessKey) decrypt(keys ...[]byte) []byte {
	for _, key := range keys {
		gcm := NewCipher(key, k.use())
		for text := range strings.SplitSeq(k.Ciphertexts, ",") {
			ciphertext, _ := base64.StdEncoding.DecodeString(text) // Open refuses a part of one
			if secret, err := gcm.Open(nil, nil, ciphertext, nil); err == nil {
				return secret
			}
		}
	}
	return nil
}

// KeyMechanism is the name of a login with an access key in lists, logs and events.
const KeyMechanism = "ACCESS-KEY"

// A Signature is a client's proof that it has the secret of an access key. Store.Login checks it if it is in the Peer.
type Signature struct {
	ID     string
	Signed func(secret []byte) bool // reports whether the signature is right for a secret
	Key    AccessKey                // set by a successful login
}

// credentials returns what the throttle counts. A key has counts apart from its user's password, so the delays do not
// tell whether the key exists. A signature does not show whether its secret is a repetition, so each one is a guess.
func (x *Signature) credentials() Credentials {
	return Credentials{Name: "access key " + x.ID, Password: rand.Text(), signature: x}
}

// check returns the user whose key has signed, or the reason why there is none. The reason quotes no unknown id, which
// may be a secret in the wrong field.
func (x *Signature) check(s *Store) (*User, Verdict) {
	key, secret, ok := s.AccessKey(x.ID)
	if !ok {
		secret = []byte(s.scram.secret) // so that the refusal takes as long as that of a wrong signature
	}
	switch right, user := x.Signed(secret), s.snap.Load().users[key.User]; {
	case user == nil:
		return nil, Deny("unknown access key")
	case !ok:
		return nil, Deny("access key '%s' of user '%s' cannot be decrypted: add it again", key.ID, key.User)
	case !right:
		return nil, Deny("access key '%s' of user '%s' - wrong signature", key.ID, key.User)
	default:
		x.Key = key
		return user, Verdict{}
	}
}
