package config

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// OAuth configures the back end that accepts tokens.
type OAuth struct {
	RequireExpiry bool // tokens without exp are refused
	VerifyIssuer  bool // iss must name the provider's Issuer, if that is set
	AllowHTTP     bool // the addresses of providers may be http:// URLs

	// By the variable word of their keys; "" is for the keys directly below auth_oauth2.
	servers   map[string]*serverLines
	providers map[string]*Provider
}

// A ResourceServer is an audience of tokens.
type ResourceServer struct {
	ID             string
	ScopePrefix    string
	Type           string              // of the authorization_details that grant rights; "": none
	ScopeClaims    []string            // further claims with scopes
	UsernameClaims []string            // preferred to sub and client_id
	Aliases        map[string][]string // scopes by their aliases
	VerifyAudience bool
	Provider       *Provider // shared by the resource servers that name the same one
}

func (s ResourceServer) hasKeys() bool {
	p := s.Provider
	return p != nil && (p.Issuer != "" || p.KeysURL != "" || p.Keys != nil)
}

// A Provider issues tokens.
type Provider struct {
	Name       string            // "" for the keys directly below auth_oauth2
	Issuer     string            // URL
	KeysURL    string            // of the key set; "": the issuer names it
	Keys       map[string]string // by kid: a file's path, or the key itself as PEM or JWK
	DefaultKey string            // kid for tokens without one
	Algorithms Numbered          // accepted; empty: all that fit the key
	TLS        ClientTLS

	// For the web pages; "": the issuer names it.
	AuthorizationURL, TokenURL, EndSessionURL string
}

// keyWithoutTLS returns the key of a setting of p that is an http:// URL, "" if there is none.
func (p *Provider) keyWithoutTLS() string {
	prefix := "auth_oauth2."
	if p.Name != "" {
		prefix += "oauth_providers." + p.Name + "."
	}
	for _, s := range []struct{ key, url string }{
		{"issuer", p.Issuer},
		{"jwks_url", p.KeysURL},
		{"authorization_endpoint", p.AuthorizationURL},
		{"token_endpoint", p.TokenURL},
		{"end_session_endpoint", p.EndSessionURL},
	} {
		if strings.HasPrefix(strings.ToLower(s.url), "http:") {
			return prefix + s.key
		}
	}
	return ""
}

// serverLines are the values of the keys that define a ResourceServer.
type serverLines struct {
	id, kind, provider string
	prefix             *string
	scopeClaims        []string
	verifyAudience     *bool
	usernameClaims     Numbered
	aliasNames         map[string]string // by the variable word
	aliasScopes        map[string]string // likewise
}

// ResourceServers returns the audiences, beginning with the root audience of auth_oauth2.resource_server_id. The other
// audiences inherit missing settings from the root. Provider is nil if no provider has the given name.
func (o *OAuth) ResourceServers() (out []ResourceServer) {
	root, yes := cmp.Or(o.servers[""], new(serverLines)), true
	for _, name := range slices.Sorted(maps.Keys(o.servers)) {
		s := o.servers[name]
		id := cmp.Or(s.id, name)
		if id == "" {
			continue
		}
		prefix := id + "."
		r := ResourceServer{ID: id, ScopePrefix: *cmp.Or(s.prefix, root.prefix, &prefix),
			Type: cmp.Or(s.kind, root.kind), VerifyAudience: *cmp.Or(s.verifyAudience, root.verifyAudience, &yes),
			ScopeClaims: s.scopeClaims, UsernameClaims: s.usernameClaims.List(), Aliases: s.aliases(),
			Provider: o.providers[cmp.Or(s.provider, root.provider)]}
		if r.ScopeClaims == nil {
			r.ScopeClaims = root.scopeClaims
		}
		if r.UsernameClaims == nil {
			r.UsernameClaims = root.usernameClaims.List()
		}
		if r.Aliases == nil {
			r.Aliases = root.aliases()
		}
		out = append(out, r)
	}
	return out
}

func (s *serverLines) aliases() (out map[string][]string) {
	for word, scopes := range s.aliasScopes {
		name := cmp.Or(s.aliasNames[word], word)
		put(&out, name, append(out[name], strings.Fields(scopes)...))
	}
	return out
}

// partOf returns the entry of a map, and adds it if necessary.
func partOf[T any](m *map[string]*T, name string, blank T) *T {
	if (*m)[name] == nil {
		put(m, name, &blank)
	}
	return (*m)[name]
}

func oauthBackend() []Setting {
	server := func(c *Config, name string) *serverLines {
		return partOf(&c.Backends.OAuth.servers, name, serverLines{})
	}
	provider := func(c *Config, name string) *Provider {
		return partOf(&c.Backends.OAuth.providers, name, Provider{Name: name})
	}
	const root, servers, providers = "auth_oauth2.", "auth_oauth2.resource_servers.$name.",
		"auth_oauth2.oauth_providers.$name."
	id := textOf(func(c *Config, name string) *string { return &server(c, name).id })
	providerOf := textOf(func(c *Config, name string) *string { return &server(c, name).provider })
	return slices.Concat(
		[]Setting{{Key: root + "resource_server_id", Set: id,
			Doc: "Audience that tokens must have. See [OAuth 2](../guides/oauth.md)."}},
		resourceServerSettings(root, server),
		providerSettings(root, provider),
		[]Setting{
			{Key: "warren.oauth_require_exp", Default: "false",
				Doc: "Refuse tokens without `exp`. Such tokens never expire.",
				Set: Boolean(func(c *Config) *bool { return &c.Backends.OAuth.RequireExpiry })},
			{Key: "warren.oauth_verify_iss", Default: "true",
				Doc: "Refuse tokens whose `iss` is not their provider's `issuer`, if that is set. " +
					"RabbitMQ accepts such tokens.",
				Set: Boolean(func(c *Config) *bool { return &c.Backends.OAuth.VerifyIssuer })},
			{Key: "warren.oauth_allow_http", Default: "false",
				Doc: "Allow `http://` in the addresses of providers and their keys. " +
					"An attacker who can change that traffic can log in as any user, so allow it only inside a " +
					"private network.",
				Set: Boolean(func(c *Config) *bool { return &c.Backends.OAuth.AllowHTTP })},
			{Key: root + "default_oauth_provider", Set: providerOf,
				Doc: "Provider for the resource servers that do not name a provider. " +
					"Default: the provider that the settings above describe."},
			{Key: servers + "id", Set: id, Doc: "ID (audience) of an additional resource server. Default: $name."},
			{Key: servers + "oauth_provider_id", Set: providerOf, Doc: "Provider of this resource server's tokens."},
		},
		likeRoot(resourceServerSettings(servers, server), servers, "for this resource server. Default: the value of "+
			"that setting."),
		likeRoot(providerSettings(providers, provider), providers, "for the provider $name."))
}

// likeRoot replaces the documentation of settings below prefix by a reference to those directly below auth_oauth2.
func likeRoot(settings []Setting, prefix, end string) []Setting {
	for i, s := range settings {
		settings[i].Doc = "Like `auth_oauth2." + strings.TrimPrefix(s.Key, prefix) + "`, " + end
	}
	return settings
}

// entryOf returns the setter of a list that may belong to a named resource server or provider.
func entryOf(store func(c *Config, name, word, value string)) setter {
	return func(c *Config, part, value string) error {
		name, word, named := strings.Cut(part, wordBreak)
		if !named {
			name, word = "", part
		}
		store(c, name, word, value)
		return nil
	}
}

func resourceServerSettings(prefix string, of func(c *Config, name string) *serverLines) []Setting {
	scopes := entryOf(func(c *Config, name, word, v string) { put(&of(c, name).aliasScopes, word, v) })
	return []Setting{
		{Key: prefix + "scope_prefix",
			Doc: "Prefix of the scopes; `''` means no prefix. Default: the resource server's ID and a dot.",
			Set: func(c *Config, name, value string) error {
				of(c, name).prefix = &value
				return nil
			}},
		{Key: prefix + "verify_aud",
			Doc: "`false` accepts tokens for any audience, or for none. Default: `true`.",
			Set: booleanOf(func(c *Config, name string, b bool) { of(c, name).verifyAudience = &b })},
		{Key: prefix + "additional_scopes_key",
			Doc: "Further claims with scopes, separated by spaces. Use dots for nested claims: `realm_access.roles`.",
			Set: func(c *Config, name, value string) error {
				of(c, name).scopeClaims = strings.Fields(value)
				return nil
			}},
		{Key: prefix + "resource_server_type",
			Doc: "The `type` of the `authorization_details` that give permissions. " +
				"If unset, `authorization_details` are ignored.",
			Set: textOf(func(c *Config, name string) *string { return &of(c, name).kind })},
		{Key: prefix + "preferred_username_claims.$n",
			Doc: "Claims with the user's name, in the order of $n. `sub` and `client_id` are tried last.",
			Set: entryOf(func(c *Config, name, n, v string) { put(&of(c, name).usernameClaims, n, v) })},
		{Key: prefix + "scope_aliases.$alias", Set: scopes,
			Doc: "Additional scopes for a token that has the scope $alias. " +
				"Write them with their prefix, separated by spaces."},
		{Key: prefix + "scope_aliases.$n.alias",
			Doc: "Name of an alias that cannot be written as part of a key.",
			Set: entryOf(func(c *Config, name, n, v string) { put(&of(c, name).aliasNames, n, v) })},
		{Key: prefix + "scope_aliases.$n.scope", Set: scopes, Doc: "Scopes of the alias with the same $n."},
	}
}

func providerSettings(prefix string, of func(c *Config, name string) *Provider) []Setting {
	web := func(field func(*Provider) *string) setter {
		return address(func(c *Config, name string) *string { return field(of(c, name)) }, "https", "http")
	}
	keys := web(func(p *Provider) *string { return &p.KeysURL })
	tls := func(c *Config, name string) *ClientTLS { return &of(c, name).TLS }
	out := []Setting{
		{Key: prefix + "issuer", Set: web(func(p *Provider) *string { return &p.Issuer }),
			Doc: "URL of the OpenID provider. " +
				"Its discovery document is at `/.well-known/openid-configuration` below this URL."},
		{Key: prefix + "jwks_url", Set: keys, Doc: "URL of the provider's key set. " +
			"Default: the URL in the discovery document."},
		{Key: prefix + "jwks_uri", Set: keys, Doc: "RabbitMQ 4's name of `jwks_url`."},
		{Key: prefix + "signing_keys.$kid", Secret: true,
			Doc: "File with the key $kid: a public key or certificate as PEM, or a JWK. " +
				"These keys are used in addition to the downloaded keys.",
			Set: entryOf(func(c *Config, name, kid, v string) { put(&of(c, name).Keys, kid, v) })},
		{Key: prefix + "default_key",
			Doc: "The `kid` for tokens that have no `kid`. If unset, such tokens are refused.",
			Set: textOf(func(c *Config, name string) *string { return &of(c, name).DefaultKey })},
		{Key: prefix + "algorithms.$n",
			Doc: "Accepted signature algorithms, such as `RS256`. Default: all that fit the key.",
			Set: entryOf(func(c *Config, name, n, v string) { put(&of(c, name).Algorithms, n, v) })},
		{Key: prefix + "authorization_endpoint", Set: web(func(p *Provider) *string { return &p.AuthorizationURL }),
			Doc: "URL at which users of the web pages log in. Default: the URL in the discovery document."},
		{Key: prefix + "token_endpoint", Set: web(func(p *Provider) *string { return &p.TokenURL }),
			Doc: "URL at which the broker gets the tokens of users of the web pages. " +
				"Default: the URL in the discovery document."},
		{Key: prefix + "end_session_endpoint", Set: web(func(p *Provider) *string { return &p.EndSessionURL }),
			Doc: "URL at which users of the web pages log out. Default: the URL in the discovery document."},
		{Key: prefix + "https.peer_verification", Set: verification(tls),
			Doc: "Older name of `auth_oauth2.https.verify`."},
	}
	return append(out, serverTrust(prefix+"https", "the provider", tls)...)
}

// checkProviderURLs refuses addresses without TLS, unless they are allowed. A setter cannot do that, because
// warren.oauth_allow_http may be set in a later line.
func (l *loader) checkProviderURLs() {
	o := &l.c.Backends.OAuth
	for _, name := range slices.Sorted(maps.Keys(o.providers)) {
		if key := o.providers[name].keyWithoutTLS(); key != "" && !o.AllowHTTP {
			l.fault(key, errors.New("it must be a URL that begins with https://, without warren.oauth_allow_http"))
		}
	}
}

func (l *loader) checkOAuth() {
	o := &l.c.Backends.OAuth
	for _, p := range o.providers { // so that naming a provider does not lift the limit
		if root := o.providers[""]; root != nil && p.Algorithms == nil {
			p.Algorithms = root.Algorithms
		}
	}
	servers := o.ResourceServers()
	for i, s := range servers {
		about := fmt.Sprintf("auth_oauth2: resource server %q", s.ID)
		if !s.hasKeys() {
			l.fault(about, errors.New("it has no provider with an issuer, a jwks_url or signing_keys"))
		}
		if slices.ContainsFunc(servers[:i], func(o ResourceServer) bool { return o.ID == s.ID }) {
			l.fault(about, errors.New("it is defined twice"))
		}
	}
	for _, s := range o.servers {
		for word, alias := range s.aliasNames {
			if _, ok := s.aliasScopes[word]; !ok {
				l.fault("auth_oauth2", fmt.Errorf("the alias %q has no scope_aliases.%s.scope", alias, word))
			}
		}
	}
}
