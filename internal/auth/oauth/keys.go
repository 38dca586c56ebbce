package oauth

import (
	"cmp"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/go-jose/go-jose/v4"
)

// algorithms are those that a token may be signed with. go-jose verifies each only with a key of its own type, so a
// public key is never taken as the secret of an HMAC.
var algorithms = []jose.SignatureAlgorithm{
	jose.RS256, jose.RS384, jose.RS512, jose.PS256, jose.PS384, jose.PS512, jose.ES256, jose.ES384, jose.ES512,
	jose.EdDSA, jose.HS256, jose.HS384, jose.HS512,
}

// secretMin is the length of a secret for an HMAC, in bytes. RFC 7518, 3.2.
const secretMin = 32

// readKey reads the value of a setting signing_keys: a key as PEM or JWK, or the path of a file with one.
func readKey(value string) (key jose.JSONWebKey, err error) {
	text := strings.TrimSpace(value)
	if !strings.HasPrefix(text, "{") && !strings.HasPrefix(text, "-----") {
		data, err := os.ReadFile(value)
		if err != nil {
			return key, err
		}
		text = strings.TrimSpace(string(data))
	}
	if !strings.HasPrefix(text, "{") {
		key.Key, err = parsePEM(text)
		return key, err
	}
	var uaa struct{ Kty, Alg, Value string } // the form in which UAA shows its keys
	json.Unmarshal([]byte(text), &uaa)
	switch {
	case uaa.Kty == "MAC":
		key = jose.JSONWebKey{Key: []byte(uaa.Value), Algorithm: strings.Replace(uaa.Alg, "HMACSHA", "HS", 1)}
	case strings.HasPrefix(uaa.Value, "-----"):
		key.Key, err = parsePEM(uaa.Value)
		return key, err
	case key.UnmarshalJSON([]byte(text)) != nil:
		return key, errors.New("it is not a JWK")
	}
	secret, symmetric := key.Key.([]byte)
	if !symmetric {
		return key.Public(), nil
	}
	if len(secret) < secretMin {
		err = fmt.Errorf("the secret has %d bytes, and must have at least %d", len(secret), secretMin)
	}
	return key, err
}

func parsePEM(text string) (key any, err error) {
	block, _ := pem.Decode([]byte(text))
	switch {
	case block == nil:
		return nil, errors.New("it is neither PEM nor a JWK")
	case block.Type == "CERTIFICATE":
		cert, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, err
		}
		return cert.PublicKey, nil
	case block.Type == "RSA PUBLIC KEY":
		return x509.ParsePKCS1PublicKey(block.Bytes)
	case block.Type == "PUBLIC KEY":
		return x509.ParsePKIXPublicKey(block.Bytes)
	}
	return nil, fmt.Errorf("it is a %s, not a public key or a certificate", block.Type)
}

// A keySet holds keys by their kid. Keys of different types may share one: RFC 7517, 4.5.
type keySet map[string][]jose.JSONWebKey

// parseKeySet returns the keys for signatures in a published set. It skips keys for encryption, of unknown types, and
// symmetric ones, which everybody could sign with.
func parseKeySet(published []json.RawMessage) (keySet, error) {
	set := keySet{}
	for _, text := range published {
		var key jose.JSONWebKey
		if key.UnmarshalJSON(withoutCertificates(text)) == nil && cmp.Or(key.Use, "sig") == "sig" && key.IsPublic() {
			set[key.KeyID] = append(set[key.KeyID], key)
		}
	}
	if len(set) == 0 {
		return nil, errors.New("the key set has no key for signatures")
	}
	return set, nil
}

// withoutCertificates removes the members of a JWK that repeat the key as a certificate. They are not used here, and
// go-jose refuses a key whose certificate Go cannot parse.
func withoutCertificates(jwk json.RawMessage) []byte {
	var members map[string]json.RawMessage
	json.Unmarshal(jwk, &members) // after an error there are none, which is no key
	for _, name := range []string{"x5c", "x5t", "x5t#S256", "x5u"} {
		delete(members, name)
	}
	out, _ := json.Marshal(members) // cannot fail
	return out
}
