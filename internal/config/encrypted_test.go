package config

import (
	"os"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/config/secret"
)

// rabbit is the output of rabbitmqctl encode '<<"guest">>' mypass of RabbitMQ 3.10.8.
const rabbit = "encrypted:QZfb6i74wWqIvzdFgYkxhk+PfHQzuCMBevcyHlOfA3zC7Kho2XT2aCO2ZHmDC0Zn"

func TestEncryptedValues(t *testing.T) {
	const passphrase = "WARREN_CONFIG_ENTRY_DECODER__PASSPHRASE=mypass"
	pass := func(c *Config) string { return c.DefaultPass }
	for _, tt := range []struct {
		rule, text string
		env        []string
		got        func(*Config) string
		want       string // or the error
	}{
		{"the passphrase may come last", "default_pass = " + rabbit, []string{passphrase}, pass, "guest"},
		{"or from a file", "default_pass = " + rabbit + "\nconfig_entry_decoder.passphrase.file = key",
			nil, pass, "guest"},
		{"any setting may be encrypted", "cluster_name = " + rabbit, []string{passphrase},
			func(c *Config) string { return c.ClusterName }, "guest"},
		{"what comes later wins, though it is plain", "default_pass = " + rabbit,
			[]string{"WARREN_DEFAULT_PASS=plain"}, pass, "plain"},
		{"and though it is encrypted", "default_pass = plain\ndefault_pass = " + rabbit,
			[]string{passphrase}, pass, "guest"},
		{"a value has to fit as any other", "heartbeat = " + rabbit, []string{passphrase}, nil,
			`warren.conf:1: heartbeat: "guest" is neither a whole number of seconds nor a duration such as 90s`},
		{"another passphrase", "\ndefault_pass = " + rabbit + "\nconfig_entry_decoder.passphrase = mine", nil, nil,
			"warren.conf:2: default_pass: decryption failed: is the passphrase the right one, " +
				"and are cipher, hash and iterations those that it was encrypted with?"},
		{"no such file", "default_pass = " + rabbit + "\nconfig_entry_decoder.passphrase.file = none", nil, nil,
			"warren.conf:1: default_pass: it is encrypted: open none: no such file or directory"},
		{"an empty file", "default_pass = " + rabbit + "\nconfig_entry_decoder.passphrase.file = empty", nil, nil,
			"warren.conf:1: default_pass: it is encrypted, and the first line of empty is empty"},
	} {
		t.Run(tt.rule, func(t *testing.T) {
			t.Chdir(t.TempDir())
			for name, text := range map[string]string{"warren.conf": tt.text, "key": "mypass\r\nmore", "empty": "\n"} {
				if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			c, _, err := Sources{Files: []string{"warren.conf"}, Env: tt.env}.Load()
			switch {
			case tt.got == nil:
				if err == nil || err.Error() != tt.want {
					t.Errorf("the error is %v, want %s", err, tt.want)
				}
			case err != nil:
				t.Error(err)
			case tt.got(c) != tt.want:
				t.Errorf("the value is %q, want %q", tt.got(c), tt.want)
			}
		})
	}
}

// TestEncryptedValuesReload checks that encrypted values are not shown, and that a reload applies them like other
// values, even if the passphrase has changed too.
func TestEncryptedValuesReload(t *testing.T) {
	t.Chdir(t.TempDir())
	write := func(user, pass, key string) {
		t.Helper()
		var text strings.Builder
		for _, s := range [][2]string{{"default_user", user}, {"default_pass", pass}} {
			encrypted, err := secret.Default.Encrypt(secret.Value{Text: s[1]}, key)
			if err != nil {
				t.Fatal(err)
			}
			text.WriteString(s[0] + " = encrypted:" + encrypted + "\n")
		}
		text.WriteString("config_entry_decoder.passphrase = " + key + "\n")
		if err := os.WriteFile("warren.conf", []byte(text.String()), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("ann", "old", "first")
	c, _, err := Sources{Files: []string{"warren.conf"}}.Load()
	if err != nil {
		t.Fatal(err)
	}
	for _, v := range c.Values() {
		if v.Value == "ann" || v.Value == "old" || v.Value == "first" {
			t.Errorf("%s is shown: %s", v.Key, v.Value)
		}
	}
	write("ann", "new", "second")
	next, changed, _, err := c.Reload()
	if err != nil {
		t.Fatal(err)
	}
	var keys []string
	for _, v := range changed {
		keys = append(keys, v.Key)
	}
	got := strings.Join(keys, " ")
	if next.DefaultUser != "ann" || next.DefaultPass != "new" || got != "default_pass config_entry_decoder.passphrase" {
		t.Errorf("after the reload %s has the password %s; changed are %s", next.DefaultUser, next.DefaultPass, got)
	}
}
