package login

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/auth"
)

// Cookies outlive an upgrade, and nodes of two versions exchange credentials: the names in their JSON are fixed.
func TestNamesInJSON(t *testing.T) {
	credentials := auth.Credentials{Name: "ann", Password: "secret"}
	for _, tt := range []struct {
		value any
		want  string
	}{
		{session{User: "ann", ID: "1", End: 2, Digest: []byte{0}}, `{"User":"ann","ID":"1","End":2,"Digest":"AA=="}`},
		{session{Credentials: credentials}, `"Proof":{"Name":"ann","Password":"secret"`},
		{session{SSO: ssoTokens{"s", "r", "i", 3}},
			`"SignOn":{"Server":"s","RefreshToken":"r","IDToken":"i","TokenEnd":3}`},
		{pendingLogin{"s", "t", "v", "/queues", 4},
			`{"Server":"s","State":"t","Verifier":"v","Place":"/queues","End":4}`},
		{forwardedCredentials{Credentials: credentials}, `{"Proof":{"Name":"ann","Password":"secret"`},
		{forwardedCredentials{}, `"Addr":""}`},
	} {
		if text, err := json.Marshal(tt.value); err != nil || !strings.Contains(string(text), tt.want) {
			t.Errorf("%T is %s, %v; want %s", tt.value, text, err, tt.want)
		}
	}
}
