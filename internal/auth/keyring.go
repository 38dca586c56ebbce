package auth

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/machine"
)

// keyFile is the file in the data folder with the key of a single node.
const keyFile = "session.key"

// A Keyring has the keys that encrypt the web pages' cookies and the secrets of access keys. All nodes of a cluster
// have the keys, which outlive a restart: a cluster derives them from its secrets, and a single node keeps one in a
// file. Any goroutine may call the methods.
type Keyring struct {
	// Immutable after Open:
	disk machine.Disk // nil: the key of a single node stays in memory
	path string

	shared atomic.Pointer[[][]byte] // the keys of a cluster; nil on a single node

	mu    sync.Mutex // guards own and saved
	own   []byte     // loaded on first use, so that a node that encrypts nothing writes no key
	saved bool
}

// Keyring returns the Store's keys for encryption.
func (s *Store) Keyring() *Keyring { return &s.keyring }

// Open takes the keys from the settings with which a node starts. Call it before any other method. It reads no file.
func (r *Keyring) Open(disk machine.Disk, c *config.Config) {
	r.disk, r.path = disk, filepath.Join(c.DataDir, keyFile)
	if c.Cluster.Secret != "" {
		r.derive(c.Cluster)
	}
}

// Reload takes the secrets of a cluster again. A single node that gets a secret uses it only from its next start.
func (r *Keyring) Reload(c config.Cluster) {
	if r.shared.Load() != nil && c.Secret != "" {
		r.derive(c)
	}
}

func (r *Keyring) derive(c config.Cluster) {
	var keys [][]byte
	for _, secret := range []string{c.Secret, c.OtherSecret} {
		if secret != "" {
			keys = append(keys, Sign([]byte(secret), "sessions of the web pages")) // the text is as in release 0.1.0
		}
	}
	r.shared.Store(&keys)
}

// Keys returns the node's key, and then any other key that another node may use. With an error there is a key too, but
// it is not saved, and ends with the process. The caller must not change the keys.
func (r *Keyring) Keys() ([][]byte, error) {
	if shared := r.shared.Load(); shared != nil {
		return *shared, nil
	}
	key, err := r.ownKey(true)
	return [][]byte{key}, err
}

// forDecryption returns all keys that the node has. A cluster's founder still has its key from when it was alone.
func (r *Keyring) forDecryption() (keys [][]byte) {
	if shared := r.shared.Load(); shared != nil {
		keys = slices.Clone(*shared)
	}
	if own, _ := r.ownKey(false); own != nil {
		keys = append(keys, own)
	}
	return keys
}

// ownKey returns the key of a single node; nil if there is none, and create is false.
func (r *Keyring) ownKey(create bool) (_ []byte, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.saved && r.disk != nil {
		var key []byte
		key, err = r.disk.ReadFile(r.path)
		if err == nil && len(key) == sha256.Size {
			r.own, r.saved = key, true
		}
	}
	if r.saved || !create {
		return r.own, nil
	}
	if r.own == nil {
		r.own = make([]byte, sha256.Size)
		rand.Read(r.own) // never fails
	}
	if r.disk != nil && (err == nil || errors.Is(err, fs.ErrNotExist)) { // an unreadable file may still have the key
		err = machine.WriteFile(r.disk, r.path, r.own)
	}
	r.saved = err == nil
	return r.own, err
}

// Sign returns the HMAC of parts.
func Sign(key []byte, parts ...string) []byte {
	h := hmac.New(sha256.New, key)
	for _, p := range parts {
		h.Write([]byte(strconv.Itoa(len(p)) + ":" + p))
	}
	return h.Sum(nil)
}

// NewCipher returns AES-GCM for one use of a key, so that a value of one use is not accepted for another use.
func NewCipher(key []byte, use string) cipher.AEAD {
	block, _ := aes.NewCipher(Sign(key, "seal", use)) // the size is valid
	gcm, _ := cipher.NewGCMWithRandomNonce(block)
	return gcm
}
