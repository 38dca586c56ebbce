package login

import (
	"bytes"
	"compress/flate"
	"encoding/base64"
	"encoding/json"

	"github.com/warrenmq/warren/internal/auth"
)

// Cookies and requests between nodes carry passwords and tokens. These secrets are encrypted and authenticated with
// AES-GCM, by a key of auth.Keyring.

// keys returns the key that encrypts, and then any other key that another node may have used.
func (a *Authenticator) keys() [][]byte {
	keys, err := a.opt.Users.Keyring().Keys()
	if err != nil && !a.warned.Swap(true) {
		a.opt.Log.Warn("web session key not saved: logins end with the broker", "error", err)
	}
	return keys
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
	return base64.RawURLEncoding.EncodeToString(auth.NewCipher(a.keys()[0], use).Seal(nil, nil, plain, nil))
}

// decrypt is the inverse of encrypt. The result says whether text is genuine.
func (a *Authenticator) decrypt(use, text string, into any) bool {
	ciphertext, err := base64.RawURLEncoding.DecodeString(text)
	if err != nil {
		return false
	}
	for _, key := range a.keys() {
		plain, err := auth.NewCipher(key, use).Open(nil, nil, ciphertext, nil)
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
