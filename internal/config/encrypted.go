package config

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/warrenmq/warren/internal/config/secret"
)

// encryptedPrefix marks an encrypted value, as in RabbitMQ since version 3.13.
const encryptedPrefix = "encrypted:"

// A decoder decrypts values.
type decoder struct {
	passphrase, file string
	scheme           secret.Scheme
}

// decoding returns settings that RabbitMQ only has in advanced.config.
func decoding() []Setting {
	const prefix = "config_entry_decoder."
	return []Setting{
		{Key: prefix + "passphrase.file", Live: true,
			Doc: "File whose first line is the passphrase of encrypted values. " +
				"`mqctl encode` creates such values; put `encrypted:` in front of them. " +
				"Only the node's user should be able to read the file. " +
				"RabbitMQ has this setting and the next in `advanced.config`, where Warren reads them too.",
			Set: Text(func(c *Config) *string { return &c.decoder.file })},
		{Key: prefix + "passphrase", Live: true, Secret: true,
			Doc: "The passphrase itself, instead of a file; " +
				"intended for the environment variable `WARREN_CONFIG_ENTRY_DECODER__PASSPHRASE`.",
			Set: Text(func(c *Config) *string { return &c.decoder.passphrase })},
		{Key: prefix + "cipher", Default: secret.Default.Cipher, Live: true,
			Doc: "Cipher of encrypted values: `" + strings.Join(secret.Ciphers(), "`, `") + "`.",
			Set: OneOf(func(c *Config, v string) { c.decoder.scheme.Cipher = v }, secret.Ciphers()...)},
		{Key: prefix + "hash", Default: secret.Default.Hash, Live: true,
			Doc: "Hash function that derives the key: `" + strings.Join(secret.Hashes(), "`, `") + "`.",
			Set: OneOf(func(c *Config, v string) { c.decoder.scheme.Hash = v }, secret.Hashes()...)},
		{Key: prefix + "iterations", Default: fmt.Sprint(secret.Default.Iterations), Live: true,
			Doc: "Number of iterations of the hash function.",
			Set: Number(1, 10_000_000, func(c *Config) *int { return &c.decoder.scheme.Iterations })},
	}
}

// deferEncrypted defers an encrypted value until all sources are read, because the passphrase may come later. It
// reports whether a is encrypted. If a key has several values, the last value wins, encrypted or not.
func (l *loader) deferEncrypted(a Assignment) bool {
	l.encrypted = slices.DeleteFunc(l.encrypted, func(b Assignment) bool { return b.Key == a.Key })
	if !strings.HasPrefix(a.Value, encryptedPrefix) || strings.HasPrefix(a.Key, "config_entry_decoder.") {
		return false
	}
	l.encrypted = append(l.encrypted, a)
	return true
}

// decryptDeferred decrypts and stores the values that deferEncrypted has collected.
func (l *loader) decryptDeferred() {
	if l.encrypted == nil {
		return
	}
	passphrase, err := l.c.decoder.key()
	for _, a := range l.encrypted {
		var v secret.Value
		if err == nil {
			v, err = l.c.decoder.scheme.Decrypt(strings.TrimPrefix(a.Value, encryptedPrefix), passphrase)
		}
		if err != nil {
			l.fault(a.Where, fmt.Errorf("%s: %w", a.Key, err))
			return // the other values would fail for the same reason
		}
		s, part := l.find(a.Key)
		a.Value, a.decrypted = v.Text, true
		l.put(s, part, a)
	}
	l.encrypted = nil
}

func (d *decoder) key() (string, error) {
	if d.passphrase != "" {
		return d.passphrase, nil
	}
	if d.file == "" {
		return "", errors.New("it is encrypted, and there is no passphrase: see config_entry_decoder.passphrase")
	}
	text, err := os.ReadFile(d.file)
	if err != nil {
		return "", fmt.Errorf("it is encrypted: %w", err)
	}
	line, _, _ := strings.Cut(string(text), "\n")
	line = strings.TrimSuffix(line, "\r")
	if line == "" {
		return "", fmt.Errorf("it is encrypted, and the first line of %s is empty", d.file)
	}
	return line, nil
}
