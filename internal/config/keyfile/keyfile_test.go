package keyfile

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func read(t *testing.T, name string) []byte {
	t.Helper()
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return text
}

// TestPair reads the keys that testdata/generate.sh has encrypted with OpenSSL.
func TestPair(t *testing.T) {
	cert := read(t, "../../../testdata/tls/server_cert.pem")
	if _, err := Pair(cert, read(t, "../../../testdata/tls/server_key.pem"), "needless"); err != nil {
		t.Errorf("a key that is not encrypted: %v", err)
	}
	names, _ := filepath.Glob("testdata/*.pem")
	if len(names) == 0 {
		t.Fatal("there are no keys")
	}
	for _, name := range names {
		key := read(t, name)
		if _, err := Pair(cert, key, "secret"); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if _, err := Pair(cert, slices.Concat(cert, key), "secret"); err != nil {
			t.Errorf("%s behind a certificate: %v", name, err)
		}
		if _, err := Pair(cert, key, "wrong"); err == nil {
			t.Errorf("%s opens with a wrong password", name)
		}
		if _, err := Pair(cert, key, ""); err == nil || !strings.Contains(err.Error(), "no password is set") {
			t.Errorf("%s without a password: %v", name, err)
		}
	}
}
