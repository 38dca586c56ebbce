package auth

import (
	"testing"

	"github.com/warrenmq/warren/internal/config"
)

func TestCheckPassword(t *testing.T) {
	s := New(config.Default())
	for _, tt := range []struct {
		rules          config.Credentials
		password, want string
	}{
		{config.Credentials{Validator: config.ValidateNothing, MinLength: 9}, "", ""},
		{config.Credentials{Validator: config.ValidateLength, MinLength: 4}, "äöü",
			"minimum required password length is set to 4"},
		{config.Credentials{Validator: config.ValidateLength, MinLength: 4}, "äöüß", ""},
		{config.Credentials{Validator: config.ValidateRegexp, Regexp: "^[a-z]+$"}, "a1",
			"provided password does not match the validator regular expression"},
		{config.Credentials{Validator: config.ValidateRegexp, Regexp: "^[a-z]+$"}, "a", ""},
	} {
		s.SetCredentials(tt.rules)
		got := ""
		if err := s.CheckPassword(tt.password); err != nil {
			got = err.Error()
		}
		if got != tt.want {
			t.Errorf("%+v: %q: got %q, want %q", tt.rules, tt.password, got, tt.want)
		}
	}
}
