package auth

import (
	"crypto/md5"
	"crypto/rand"
	"crypto/sha256"
	"crypto/sha512"
	"crypto/subtle"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"
)

// A User is an account with which clients log in.
type User struct {
	Name string
	// PasswordHash is the base64 encoding of a 4-byte salt and the hash of salt and password, as in RabbitMQ's
	// definitions. With "" no password matches: such a user logs in with a certificate only.
	PasswordHash string
	Hashing      Hashing
	// SCRAMKeys are bytes from Store.SetPassword; "": none. They end with the PasswordHash, and are never exported.
	SCRAMKeys string
	// Tags grant rights besides the permissions: administrator, monitoring, policymaker, management, impersonator.
	// Other tags are stored but have no effect.
	Tags []string
	// Limits restrict the numbers of open connections and channels, by the names in internal/definitions/parameter.
	Limits map[string]int64

	sum []byte // PasswordHash decoded, salt first; nil if empty
}

// Hashing is the hash function of a PasswordHash.
type Hashing uint8

// The hash functions that occur in RabbitMQ's definitions. New hashes use SHA256; the others are for imported users.
const (
	SHA256 Hashing = iota
	SHA512
	MD5
)

var hashings = [...]struct {
	name string
	sum  func([]byte) []byte
}{
	SHA256: {"rabbit_password_hashing_sha256", func(b []byte) []byte { s := sha256.Sum256(b); return s[:] }},
	SHA512: {"rabbit_password_hashing_sha512", func(b []byte) []byte { s := sha512.Sum512(b); return s[:] }},
	MD5:    {"rabbit_password_hashing_md5", func(b []byte) []byte { s := md5.Sum(b); return s[:] }},
}

// String returns the function's name in definitions.
func (h Hashing) String() string { return hashings[h].name }

// ParseHashing returns the Hashing with the given name in definitions; "" is SHA256.
func ParseHashing(name string) (Hashing, error) {
	for h := range hashings {
		if hashings[h].name == name {
			return Hashing(h), nil
		}
	}
	if name == "" {
		return SHA256, nil
	}
	return 0, fmt.Errorf("unknown hashing algorithm '%s'", name)
}

// HashingOf guesses the Hashing from the length of a PasswordHash, or returns SHA256. It is for clients that do not
// specify it, such as rabbitmqadmin 2.
func HashingOf(passwordHash string) Hashing {
	b, _ := base64.StdEncoding.DecodeString(passwordHash)
	for h := range hashings {
		if len(b) == saltBytes+len(hashings[h].sum(nil)) {
			return Hashing(h)
		}
	}
	return SHA256
}

const saltBytes = 4

// HashPassword returns a PasswordHash with SHA256 and a new salt. The salt makes the hashes of equal passwords differ.
// A single round is cheap enough for thousands of logins a second.
func HashPassword(password string) string {
	salt := make([]byte, saltBytes)
	rand.Read(salt)
	return base64.StdEncoding.EncodeToString(saltedSum(SHA256, salt, password))
}

// saltedSum returns the salt, followed by the hash of salt and password.
func saltedSum(h Hashing, salt []byte, password string) []byte {
	return slices.Concat(salt, hashings[h].sum(slices.Concat(salt, []byte(password))))
}

// parseHash sets u.sum from u.PasswordHash, and drops the keys of another password.
func (u *User) parseHash() error {
	if int(u.Hashing) >= len(hashings) {
		return fmt.Errorf("user '%s' has a password hash of an unknown kind, %d", u.Name, u.Hashing)
	}
	u.sum = nil
	if u.SCRAMKeys != "" && !strings.HasPrefix(u.SCRAMKeys, digestOf(u.PasswordHash)) {
		u.SCRAMKeys = ""
	}
	if u.PasswordHash == "" {
		return nil
	}
	b, err := base64.StdEncoding.DecodeString(u.PasswordHash)
	if err != nil {
		return fmt.Errorf("the password hash of user '%s' is not base64: %w", u.Name, err)
	}
	if want := saltBytes + len(hashings[u.Hashing].sum(nil)); len(b) != want {
		return fmt.Errorf("the password hash of user '%s' has %d bytes, not the %d of %s",
			u.Name, len(b), want, u.Hashing)
	}
	u.sum = b
	return nil
}

// nobody takes the place of an unknown user, so that the refusal takes as long as that of a wrong password.
var nobody = User{sum: make([]byte, saltBytes+sha256.Size)}

// HasPassword checks the password of a user from a Store. It compares in constant time, so that the duration does not
// reveal how much of the password is right.
func (u *User) HasPassword(password string) bool {
	sum := u.sum
	if sum == nil {
		sum = nobody.sum
	}
	same := subtle.ConstantTimeCompare(sum, saltedSum(u.Hashing, sum[:saltBytes], password)) == 1
	return same && u.sum != nil && u != &nobody
}
