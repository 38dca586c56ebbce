package config

import (
	"encoding/json"
	"fmt"
	"strings"

	"github.com/warrenmq/warren/internal/config/erlang"
)

// keyConfig is the term that holds the keys of the OAuth 2 back end. Its parts have unrelated names in a rabbitmq.conf.
const keyConfig = "rabbitmq_auth_backend_oauth2.key_config"

// backendNames maps the last words of the back ends' terms to those in a rabbitmq.conf.
var backendNames = strings.NewReplacer(".extra_scopes_source", ".additional_scopes_key",
	".server_name_indication", ".sni")

// addBackend adds the lines for a setting of a back end that has a form of its own in Erlang terms. It reports whether
// the setting has such a form.
func (t *terms) addBackend(path string, v erlang.Term) bool {
	key := confKey(path)
	oauth := strings.HasPrefix(key, "auth_oauth2.")
	switch {
	case key == "auth_backends":
		for i, b := range v.Items {
			t.addLink(fmt.Sprint(key, ".", i+1), b)
		}
	case key == "auth_cache.cached_backend":
		t.addLink(key, v)
	case strings.HasPrefix(key, "auth_ldap.queries."):
		t.line(key, v.String())
	case (key == "auth_ldap.other_bind" || key == "auth_ldap.dn_lookup_bind") && len(v.Items) == 2 &&
		v.Items[0].Kind != erlang.Atom: // not {encrypted, …}
		t.addPlain(path+".user_dn", v.Items[0])
		t.addPlain(path+".password", v.Items[1])
	case oauth && strings.HasSuffix(key, ".scope_aliases") && v.Kind == erlang.Map:
		for i := 0; i+1 < len(v.Items); i += 2 {
			t.line(fmt.Sprint(key, ".", i/2+1, ".alias"), v.Items[i].Text)
			t.line(fmt.Sprint(key, ".", i/2+1, ".scope"), joined(v.Items[i+1], " "))
		}
	case oauth && strings.Contains(key, ".signing_keys."):
		t.addSigningKey(path, v)
	default:
		return false
	}
	return true
}

// addLink adds a position of the chain: a name, or {authn, authz} with one name or a list for authz.
func (t *terms) addLink(key string, link erlang.Term) {
	if link.Kind != erlang.Tuple || len(link.Items) != 2 {
		t.line(key, link.Text)
		return
	}
	t.line(key+".authn", link.Items[0].Text)
	t.line(key+".authz", joined(link.Items[1], ","))
}

// addSigningKey adds {pem, Text}, {pem_file, Path}, {json, Text}, or {map, JWK}.
func (t *terms) addSigningKey(path string, v erlang.Term) {
	switch form, value, _ := pair(v); {
	case form == "map" && value.Kind == erlang.Map:
		jwk := map[string]string{}
		for i := 0; i+1 < len(value.Items); i += 2 {
			jwk[value.Items[i].Text] = value.Items[i+1].Text
		}
		text, _ := json.Marshal(jwk) // cannot fail
		t.line(confKey(path), string(text))
	case form == "pem", form == "pem_file", form == "json":
		t.addPlain(path, value)
	default:
		t.addPlain(path, v)
	}
}

// joined returns the texts of a list's items, or the text of any other term.
func joined(t erlang.Term, between string) string {
	var texts []string
	for _, item := range t.Items {
		texts = append(texts, item.Text)
	}
	return t.Text + strings.Join(texts, between)
}
