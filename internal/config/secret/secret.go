// Package secret encrypts configuration values with a passphrase, and decrypts the values again. The format is
// compatible with rabbitmqctl encode and decode. internal/config decrypts settings with this package, and mqctl
// encrypts and decrypts single values.
//
// The key is derived from the passphrase by PBKDF2. The plaintext is an Erlang term in the external term format, with
// PKCS #7 padding. The result is the Base64 encoding of salt, initialization vector and ciphertext. Values are not
// authenticated: anybody who can write the configuration can do worse than tamper with a value.
package secret

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/base64"
	"errors"
	"hash"
	"maps"
	"slices"
)

// A Scheme holds the parameters of the encryption, in RabbitMQ's notation.
type Scheme struct {
	Cipher     string // one of Ciphers
	Hash       string // one of Hashes, for deriving the key
	Iterations int    // for deriving the key, at least 1
}

// Default is the default of RabbitMQ since 3.10. With a single iteration a weak passphrase is quickly found.
var Default = Scheme{Cipher: "aes_128_cbc", Hash: "sha256", Iterations: 1}

// keyBytes contains the key length of each cipher. Names that end with a number were used by Erlang before version 22.
var keyBytes = map[string]int{
	"aes_128_cbc": 16, "aes_192_cbc": 24, "aes_256_cbc": 32, "aes_cbc": 16, "aes_cbc128": 16, "aes_cbc256": 32,
}

var hashes = map[string]func() hash.Hash{
	"sha": sha1.New, "sha224": sha256.New224, "sha256": sha256.New, "sha384": sha512.New384, "sha512": sha512.New,
}

// Ciphers returns the names of ciphers, sorted.
func Ciphers() []string { return slices.Sorted(maps.Keys(keyBytes)) }

// Hashes returns the names of hashes, sorted.
func Hashes() []string { return slices.Sorted(maps.Keys(hashes)) }

const saltBytes = 16

var errDecrypt = errors.New("decryption failed: is the passphrase the right one, " +
	"and are cipher, hash and iterations those that it was encrypted with?")

// Encrypt returns v as Base64. Each call returns a different text.
func (s Scheme) Encrypt(v Value, passphrase string) (string, error) {
	head := make([]byte, saltBytes+aes.BlockSize)
	rand.Read(head) // it never fails
	block, err := s.block(passphrase, head[:saltBytes])
	if err != nil {
		return "", err
	}
	text := v.encode()
	n := aes.BlockSize - len(text)%aes.BlockSize
	text = append(text, bytes.Repeat([]byte{byte(n)}, n)...)
	cipher.NewCBCEncrypter(block, head[saltBytes:]).CryptBlocks(text, text)
	return base64.StdEncoding.EncodeToString(append(head, text...)), nil
}

// Decrypt returns the value encrypted in text, which is Base64.
func (s Scheme) Decrypt(text, passphrase string) (Value, error) {
	data, err := base64.StdEncoding.DecodeString(text)
	if err != nil {
		return Value{}, errors.New("it is not Base64")
	}
	const head = saltBytes + aes.BlockSize
	if len(data) <= head || len(data)%aes.BlockSize != 0 {
		return Value{}, errors.New("a part of it is missing")
	}
	block, err := s.block(passphrase, data[:saltBytes])
	if err != nil {
		return Value{}, err
	}
	body := data[head:]
	cipher.NewCBCDecrypter(block, data[saltBytes:head]).CryptBlocks(body, body)
	n := int(body[len(body)-1])
	if n == 0 || n > aes.BlockSize || !bytes.Equal(body[len(body)-n:], bytes.Repeat([]byte{byte(n)}, n)) {
		return Value{}, errDecrypt
	}
	return decode(body[:len(body)-n])
}

func (s Scheme) block(passphrase string, salt []byte) (cipher.Block, error) {
	size, sum := keyBytes[s.Cipher], hashes[s.Hash]
	if size == 0 || sum == nil || s.Iterations < 1 {
		return nil, errors.New("there is no such cipher or hash, or there are no iterations")
	}
	key, err := pbkdf2.Key(sum, passphrase, salt, s.Iterations, size)
	if err != nil {
		return nil, err
	}
	return aes.NewCipher(key)
}
