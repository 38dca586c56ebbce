package config

import (
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
)

// loadBoth loads a rabbitmq.conf and the applications of an advanced.config. said has the warnings and the faults.
func loadBoth(t *testing.T, conf, advanced string) (_ *Config, said string) {
	t.Helper()
	dir := t.TempDir()
	files := []string{filepath.Join(dir, "a.conf"), filepath.Join(dir, "advanced.config")}
	for i, text := range []string{conf, "[" + advanced + "]."} {
		if err := os.WriteFile(files[i], []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	c, warnings, err := Sources{Files: files}.Load()
	return c, strings.ReplaceAll(fmt.Sprint(warnings, " ", err), dir+"/", "")
}

func TestChain(t *testing.T) {
	const ldap = "auth_ldap.servers.1 = a\n"
	for _, tt := range []struct{ conf, advanced, chain, said string }{
		{"", "", "[{internal internal}]", "[] <nil>"},
		{"auth_backends.10 = internal\nauth_backends.9 = rabbit_auth_backend_http", "",
			"[{http http} {internal internal}]", "[] <nil>"},
		{"auth_backends.1.authz = internal\nauth_backends.1.authn = http", "", "[{http internal}]", "[] <nil>"},
		{"auth_backends.1.authn = http", "", "[{http http}]", "it counts for both"},
		{"auth_backends.1 = dummy\nauth_backends.2 = oauth\nauth_backends.3 = http", "", "[{http http}]",
			"a.conf:2: auth_backends.2: it is skipped, because oauth2 needs auth_oauth2.resource_server_id"},
		{"auth_backends.1 = ldap",
			"{rabbit, [{auth_backends, [{rabbit_auth_backend_http, [rabbit_auth_backend_internal]}]}]}",
			"[{http internal}]", "[] <nil>"},

		{"auth_backends.1 = internal\nauth_backends.2 = ldapp", "", "",
			`a.conf:2: auth_backends.2: "ldapp" is not one of`},
		{"auth_backends.first = http", "", "", "must be a whole number"},
		{"auth_backends.1 = http\nauth_backends.1.authz = internal", "", "", "it is defined twice"},
		{"auth_cache.cached_backend = cache", "", "", "the cache cannot be behind itself"},
		{"", "{rabbit, [{auth_backends, [{internal, [internal, http]}]}]}", "", "only one back end can decide"},
		{"auth_ldap.queries.vhost_acces = {constant, false}", "", "", "did you mean auth_ldap.queries.vhost_access?"},
		{"", "{rabbitmq_auth_backend_ldap, [{vhost_acces_query, {constant, false}}]}", "", "unknown query"},
		{"", `{rabbitmq_auth_backend_ldap, [{other_bind, {encrypted, <<"AAAA">>}}]}`, "", "encrypted"},
		{"auth_ldap.queries.tags = '''\n[]\n'''\nauth_ldap.port = x", "", "", "a.conf:4: auth_ldap.port"},
		{"auth_ldap.queries.tags = '''\n[]", "", "", "a.conf:1: the value begins with ''' and has no end"},
		{"", "{rabbitmq_auth_backend_ldap, [{vhost_access_query, {ingroup, \"a\"}}]}", "", "is not a query"},
		{ldap + "auth_backends.1 = ldap\nauth_ldap.other_bind.user_dn = cn=a", "", "", "needs both"},
		{ldap + "auth_backends.1 = ldap\nauth_ldap.queries.tags = [{a, {in_group_nested, \"cn=a\"}}]", "", "",
			"in_group_nested needs auth_ldap.group_lookup_base"},
		{"auth_oauth2.jwks_url = http://a", "", "", "must be a URL that begins with https://"},
		{"auth_oauth2.oauth_providers.p.issuer = HTTP://a", "", "", "oauth_providers.p.issuer: it must be a URL"},
		{"auth_oauth2.jwks_url = http://a\nwarren.oauth_allow_http = true", "", "[{internal internal}]", ""},
		{"management.oauth_enabled = true", "", "[{internal internal}]",
			"single sign-on is off, because it needs oauth2"},
	} {
		c, said := loadBoth(t, tt.conf, tt.advanced)
		chain := ""
		if c != nil {
			chain = fmt.Sprint(c.Backends.Chain)
		}
		if chain != tt.chain || !strings.Contains(said, tt.said) {
			t.Errorf("%q %s: %s, %s\nwant %s, %s", tt.conf, tt.advanced, chain, said, tt.chain, tt.said)
		}
	}
}

// TestBackendsInBothFormats checks that an advanced.config means the same as the lines of a rabbitmq.conf.
func TestBackendsInBothFormats(t *testing.T) {
	const both = "auth_backends.1 = cache\nauth_backends.2 = oauth2\nauth_oauth2.resource_server_id = mq\n"
	lines, said := loadBoth(t, both+`
auth_cache.cached_backend.authn = ldap
auth_cache.cached_backend.authz = internal
auth_ldap.servers.1 = a
auth_ldap.connection_pool_size = 3
auth_ldap.other_bind.user_dn = cn=broker
auth_ldap.other_bind.password = secret
auth_ldap.dn_lookup_bind = anon
auth_ldap.ssl_options.sni = disable
auth_ldap.queries.tags = '''
  [{administrator, {in_group, "cn=a\\,b # c"}}, % a comment
   {management, {constant, true}}]
'''
auth_ldap.queries.resource_access = {for, [{vhost, <<"v">>, {match, "${name}", "^a\\."}}]}
auth_oauth2.scope_prefix = ''
auth_oauth2.additional_scopes_key = roles
auth_oauth2.scope_aliases.1.alias = a.b
auth_oauth2.scope_aliases.1.scope = read:*/* tag:management
auth_oauth2.jwks_url = https://one/keys
auth_oauth2.default_key = k.1
auth_oauth2.signing_keys.k.1 = {"kty":"MAC","value":"s"}
auth_oauth2.https.peer_verification = verify_none
auth_oauth2.resource_servers.north.oauth_provider_id = two
auth_oauth2.resource_servers.north.preferred_username_claims.1 = email
auth_oauth2.oauth_providers.two.signing_keys.k2 = k2.pem
auth_oauth2.oauth_providers.two.https.cacertfile = ca.pem
`, "")
	terms, said2 := loadBoth(t, both, `
{rabbitmq_auth_backend_cache, [{cached_backend, {rabbit_auth_backend_ldap, rabbit_auth_backend_internal}}]},
{rabbitmq_auth_backend_ldap, [{servers, ["a"]}, {pool_size, 3}, {other_bind, {"cn=broker", "secret"}},
  {dn_lookup_bind, anon}, {ssl_options, [{server_name_indication, disable}]},
  {tag_queries, [{administrator, {in_group, "cn=a\\,b # c"}}, {management, {constant, true}}]},
  {resource_access_query, {for, [{vhost, <<"v">>, {match, "${name}", "^a\\."}}]}}]},
{rabbitmq_auth_backend_oauth2, [{scope_prefix, <<>>}, {extra_scopes_source, <<"roles">>},
  {scope_aliases, #{<<"a.b">> => [<<"read:*/*">>, <<"tag:management">>]}},
  {key_config, [{jwks_url, <<"https://one/keys">>}, {default_key, <<"k.1">>}, {peer_verification, verify_none},
    {signing_keys, #{<<"k.1">> => {map, #{<<"kty">> => <<"MAC">>, <<"value">> => <<"s">>}}}}]},
  {resource_servers, #{<<"north">> => [{oauth_provider_id, <<"two">>}, {preferred_username_claims, [<<"email">>]}]}},
  {oauth_providers, #{<<"two">> => [{signing_keys, #{<<"k2">> => {pem_file, "k2.pem"}}},
    {https, [{cacertfile, "ca.pem"}]}]}}]}`)
	if said != "[] <nil>" || said2 != said {
		t.Fatal(said, said2)
	}
	a, b := lines.Backends, terms.Backends
	servers := a.OAuth.ResourceServers()
	if a.Cache != b.Cache || !reflect.DeepEqual(a.LDAP, b.LDAP) || !reflect.DeepEqual(servers,
		b.OAuth.ResourceServers()) {
		t.Errorf("lines: %+v\n%+v\nterms: %+v\n%+v", a, servers, b, b.OAuth.ResourceServers())
	}
	north := servers[1]
	got := fmt.Sprintf("%q %v %v %v %v", north.ScopePrefix, north.Aliases, north.UsernameClaims, north.Provider.Keys,
		a.LDAP.Tags[0].Query.DN)
	if want := `"" map[a.b:[read:*/* tag:management]] [email] map[k2:k2.pem] cn=a\,b # c`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	for _, v := range terms.Values() {
		if v.Value == "secret" || strings.Contains(v.Value, "MAC") {
			t.Errorf("%s is shown: %s", v.Key, v.Value)
		}
	}
}

// TestAlgorithmsOfProviders checks that naming a provider does not lift the limit on algorithms.
func TestAlgorithmsOfProviders(t *testing.T) {
	c, said := loadBoth(t, `auth_backends.1 = oauth2
auth_oauth2.algorithms.1 = ES256
auth_oauth2.resource_servers.a.oauth_provider_id = one
auth_oauth2.resource_servers.b.oauth_provider_id = two
auth_oauth2.oauth_providers.one.issuer = https://one
auth_oauth2.oauth_providers.two.issuer = https://two
auth_oauth2.oauth_providers.two.algorithms.1 = RS256
`, "")
	if c == nil {
		t.Fatal(said)
	}
	s := c.Backends.OAuth.ResourceServers()
	if got := fmt.Sprint(s[0].Provider.Algorithms.List(), s[1].Provider.Algorithms.List()); got != "[ES256] [RS256]" {
		t.Errorf("the providers accept %s", got)
	}
}

// TestServerWithoutClient checks that a resource server for applications leaves the others their single sign-on.
func TestServerWithoutClient(t *testing.T) {
	c, said := loadBoth(t, `auth_backends.1 = oauth2
auth_oauth2.issuer = https://id.test
auth_oauth2.resource_servers.1.id = apps
auth_oauth2.resource_servers.2.id = ui
management.oauth_enabled = true
management.oauth_resource_servers.ui.oauth_client_id = pages
`, "")
	if !strings.Contains(said, `off for resource server "apps", because it needs management.oauth_client_id`) {
		t.Fatal(said)
	}
	if all := c.SignOnClients(); len(all) != 1 || all[0].ID != "pages" {
		t.Errorf("the clients are %+v", all)
	}
}

func TestSecretsInURLsAreMasked(t *testing.T) {
	for url, want := range map[string]string{
		"https://auth.test/user":                 "https://auth.test/user",
		"https://broker:unlogged@auth.test/user": "https://broker:xxxxx@auth.test/user",
		"https://unlogged@auth.test/user":        "https://xxxxx@auth.test/user",
		"https://auth.test/user?key=unlogged":    "https://auth.test/user?xxxxx",
	} {
		c, _ := loadBoth(t, "auth_http.user_path = "+url, "")
		for _, v := range c.Values() {
			if v.Key == "auth_http.user_path" && v.Value != want {
				t.Errorf("%s is shown as %s", url, v.Value)
			}
		}
	}
}
