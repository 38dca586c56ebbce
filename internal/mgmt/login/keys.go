package login

import (
	"bytes"
	"compress/flate"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"os"
	"path/filepath"
	"strconv"
)

// Cookies and requests between nodes carry passwords and tokens. These secrets are encrypted and authenticated with
// AES-GCM. All nodes of a cluster have the key, and the key outlives a restart.

// keyFile is the file in the data folder with the key of a single node. In a cluster the key is derived from the
// secret.
const keyFile = "session.key"

// keys returns the key that encrypts, and then any other key that another node may have used.
func (a *Authenticator) keys() (keys [][]byte) {
	c := a.opt.Host.Settings().Cluster
	if c.Secret == "" || a.opt.Host.Cluster() == nil { // a reload may give a single node a secret for its next start
		return [][]byte{a.ownKey()}
	}
	for _, secret := range []string{c.Secret, c.OtherSecret} {
		if secret != "" {
			keys = append(keys, sign([]byte(secret), "sessions of the web pages"))
		}
	}
	return keys
}

// loadKey returns the 32 bytes of a single node's key, and creates the key if necessary.
func (a *Authenticator) loadKey() []byte {
	path := filepath.Join(a.opt.Host.Settings().DataDir, keyFile)
	if key, err := os.ReadFile(path); err == nil && len(key) == sha256.Size {
		return key
	}
	key := make([]byte, sha256.Size)
	rand.Read(key) // never fails
	if err := os.WriteFile(path, key, 0o600); err != nil {
		a.opt.Log.Warn("web session key not saved: logins end with the broker", "error", err)
	}
	return key
}

func sign(key []byte, parts ...string) []byte {
	h := hmac.New(sha256.New, key)
	for _, p := range parts {
		h.Write([]byte(strconv.Itoa(len(p)) + ":" + p))
	}
	return h.Sum(nil)
}

// newCipher returns the cipher for one use, so that a value of one use is not accepted for another use.
func newCipher(key []byte, use string) cipher.AEAD {
	block, _ := aes.NewCipher(sign(key, "seal", use)) // the size is valid
	gcm, _ := cipher.NewGCMWithRandomNonce(block)
	return gcm
}

// compressAbove is the size in bytes above which a value is compressed. Tokens are base64, and shrink by a quarter: so
// the usual three tokens fit the 4 KiB that proxies allow for the headers of a response.
const compressAbove = 1024

// encrypt returns v as text for a header. The text can be decrypted only for the same use.
func (a *Authenticator) encrypt(use string, v any) string {
	plain, _ := json.Marshal(v) // cannot fail: strings and numbers only
	if len(plain) > compressAbove {
		packed := bytes.NewBufferString("z")
		w, _ := flate.NewWriter(packed, flate.HuffmanOnly) // the level is valid
		w.Write(plain)                                     // cannot fail
		w.Close()
		plain = packed.Bytes()
	}
	return base64.RawURLEncoding.EncodeToString(newCipher(a.keys()[0], use).Seal(nil, nil, plain, nil))
}

// decrypt is the inverse of encrypt. The result says whether text is genuine.
func (a *Authenticator) decrypt(use, text string, into any) bool {
	ciphertext, err := base64.RawURLEncoding.DecodeString(text)
	if err != nil {
		return false
	}
	for _, key := range a.keys() {
		plain, err := newCipher(key, use).Open(nil, nil, ciphertext, nil)
		if err != nil {
			continue
		}
		if packed, ok := bytes.CutPrefix(plain, []byte("z")); ok {
			return json.NewDecoder(flate.NewReader(bytes.NewReader(packed))).Decode(into) == nil
		}
		return json.Unmarshal(plain, into) == nil
	}
	return false
}
