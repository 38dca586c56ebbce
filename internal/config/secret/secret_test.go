package secret

import (
	"slices"
	"strings"
	"testing"
)

// TestDecryptsRabbitMQ decrypts values that rabbitmqctl encode of RabbitMQ 3.10.8 has encrypted.
func TestDecryptsRabbitMQ(t *testing.T) {
	ten := Scheme{"aes_128_cbc", "sha256", 10}
	for _, tt := range []struct {
		scheme           Scheme
		text, passphrase string
		want             Value
		shown            string
	}{
		{Default, "QZfb6i74wWqIvzdFgYkxhk+PfHQzuCMBevcyHlOfA3zC7Kho2XT2aCO2ZHmDC0Zn", "mypass",
			Value{Binary, "guest"}, `<<"guest">>`},
		{Default, "VQmFcfxNrCFdu6HyAzjyWSK8Dl+ensA/z9jzXhRr4GJbUJ4BruHg9Zje9yJWkiF0", "mypass",
			Value{String, "guest"}, `"guest"`},
		{Default, "e+vlqBGxQESECdJMfZRyEfIs5h7YX8s/m3wtzNOKE30El//Th8wWtI/tLZwd/BZ4", "mypass",
			Value{Atom, "guest"}, `guest`},
		{Default, "MbGwQHg439DY10zLMpkUb1IjLFMIBqzO3CWcTEKFXb03iRpN/kDvf7LzpxMEIEGZ", "mypass",
			Value{Integer, "12345678901"}, `12345678901`},
		{ten, "U2hs4924mn2Ldwy7IzQJ8zyzaep2/d1PJB9lUxJKTpmQXViPwTNvwIuJLdZ1SW/B", "b", Value{String, "a"}, `"a"`},
	} {
		got, err := tt.scheme.Decrypt(tt.text, tt.passphrase)
		if err != nil || got != tt.want || got.String() != tt.shown {
			t.Errorf("%s opens as %v, %v, want %s", tt.text, got, err, tt.shown)
		}
		if got, err := tt.scheme.Decrypt(tt.text, "wrong"); err == nil {
			t.Errorf("%s opens with a wrong passphrase, as %v", tt.text, got)
		}
	}
}

// TestRoundTrip encrypts and decrypts values of all kinds with every cipher and hash.
func TestRoundTrip(t *testing.T) {
	long := strings.Repeat("0123456789abcdef", 5000)
	values := []string{`<<"s3cret">>`, `<<"">>`, `<<"h\"ä#">>`, `""`, `"pässword"`, `"Привет"`, `"` + long + `"`,
		`guest`, `'a b'`, `0`, `255`, `256`, `-1`,
		`2147483648`, `-123456789012345678901234567890`}
	for _, cipher := range Ciphers() {
		for _, hash := range Hashes() {
			s := Scheme{cipher, hash, 2}
			for _, text := range values {
				v, err := Parse(text)
				if err != nil {
					t.Fatal(text, err)
				}
				encrypted, err := s.Encrypt(v, "pass")
				if err != nil {
					t.Fatal(err)
				}
				if got, err := s.Decrypt(encrypted, "pass"); err != nil || got != v || got.String() != text {
					t.Errorf("%s, %s: %.40s comes back as %.40s, %v", cipher, hash, text, got, err)
				}
			}
		}
	}
}

func TestParse(t *testing.T) {
	for _, tt := range []struct {
		text string
		want Value
	}{
		{`<<"a"/utf8>>`, Value{Binary, "a"}},
		{` <<"a">> `, Value{Binary, "a"}},
		{`my-pass w0rd!`, Value{Binary, "my-pass w0rd!"}}, // rabbitmqctl refuses it
		{`Guest`, Value{Binary, "Guest"}},
		{`007`, Value{Integer, "7"}}, // as in Erlang
	} {
		if got, err := Parse(tt.text); err != nil || got != tt.want {
			t.Errorf("%s is %+v, %v, want %+v", tt.text, got, err, tt.want)
		}
	}
	for _, text := range []string{"", `<<"a>>`, `<<a>>`, `"a`, `"a"b"`, `{a,b}`, `[1]`, `#{}`, `'a`, `'`} {
		if got, err := Parse(text); err == nil {
			t.Errorf("%s is taken as %+v", text, got)
		}
	}
}

// TestDecodeShort checks that a truncated term is refused.
func TestDecodeShort(t *testing.T) {
	for _, text := range []string{`<<"ab">>`, `"ab"`, `"Ж"`, `ab`, `1`, `-70000`, `99999999999`} {
		v, _ := Parse(text)
		whole := v.encode()
		for n := range whole {
			if got, err := decode(whole[:n]); err == nil {
				t.Errorf("%d of %d octets of %s are taken for %v", n, len(whole), text, got)
			}
		}
	}
}

// FuzzDecode checks that no input causes a panic, or is decoded to something else.
func FuzzDecode(f *testing.F) {
	for _, text := range []string{`<<"a">>`, `"a"`, `"Ж"`, `a`, `1`, `-70000`, `99999999999`} {
		v, _ := Parse(text)
		f.Add(v.encode())
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		v, err := decode(slices.Clone(b))
		if err != nil || v.Kind == Atom && len(v.Text) > 65535 {
			return
		}
		if again, err := decode(v.encode()); err != nil || again != v {
			t.Errorf("%v of %x comes back as %v, %v", v, b, again, err)
		}
	})
}
