package config

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
)

// SignOn configures logins to the web pages by OpenID Connect.
type SignOn struct {
	Enabled   bool
	Form      bool   // the login page also has the form for name and password
	PublicURL string // of the web pages, as browsers reach them; "": taken from each request

	clients    map[string]*SignOnClient // by the variable word of their keys; "" is for those directly below management
	onlyTokens bool
}

// A SignOnClient is the web pages' registration at a provider, for one resource server.
type SignOnClient struct {
	Server       ResourceServer
	Label        string            // of the button
	ID, Secret   string            // of the client; Secret is "" for a public client
	Scopes       string            // requested, separated by spaces
	ProviderURL  string            // the issuer; with IDPInitiated, the page at which logins begin
	MetadataURL  string            // "": below ProviderURL
	IDPInitiated bool              // the provider posts a token to /login (idp_initiated)
	LoginParams  map[string]string // for the authorization endpoint
	TokenParams  map[string]string // for the token endpoint

	server, logon string
	disabled      bool
}

// missingSetting returns the setting without which the client cannot work, "" if none is missing.
func (c *SignOnClient) missingSetting() string {
	p := c.Server.Provider
	endpoints := c.MetadataURL != "" || p.AuthorizationURL != "" && p.TokenURL != ""
	switch {
	case c.ID == "" && !c.IDPInitiated:
		return "management.oauth_client_id"
	case c.ProviderURL == "" && (c.IDPInitiated || !endpoints):
		return "management.oauth_provider_url"
	}
	return ""
}

// SignOnClients returns the clients with which users can sign on; nil if there is none.
func (c *Config) SignOnClients() (out []SignOnClient) {
	for _, client := range c.allSignOnClients() {
		if client.missingSetting() == "" {
			out = append(out, client)
		}
	}
	return out
}

// allSignOnClients returns a client for each resource server that is not disabled. The clients inherit missing settings
// from the keys directly below management.
func (c *Config) allSignOnClients() (out []SignOnClient) {
	s := &c.API.SignOn
	if !s.Enabled {
		return nil
	}
	root := cmp.Or(s.clients[""], new(SignOnClient))
	for _, server := range c.Backends.OAuth.ResourceServers() {
		own := SignOnClient{}
		for _, name := range slices.Sorted(maps.Keys(s.clients)) {
			if name != "" && cmp.Or(s.clients[name].server, name) == server.ID {
				own = *s.clients[name]
			}
		}
		if own.disabled || server.Provider == nil {
			continue
		}
		if own.ID == "" { // a secret must not be sent for another client
			own.ID, own.Secret = root.ID, cmp.Or(own.Secret, root.Secret)
		}
		if own.LoginParams == nil {
			own.LoginParams = root.LoginParams
		}
		if own.TokenParams == nil {
			own.TokenParams = root.TokenParams
		}
		own.Server, own.Label = server, cmp.Or(own.Label, server.ID)
		own.Scopes = cmp.Or(own.Scopes, root.Scopes, "openid profile")
		own.ProviderURL = cmp.Or(own.ProviderURL, root.ProviderURL, server.Provider.Issuer)
		own.MetadataURL = cmp.Or(own.MetadataURL, root.MetadataURL)
		own.IDPInitiated = cmp.Or(own.logon, root.logon) == "idp_initiated"
		out = append(out, own)
	}
	return out
}

func singleSignOn() []Setting {
	client := func(c *Config, name string) *SignOnClient { return partOf(&c.API.SignOn.clients, name, SignOnClient{}) }
	const root, servers = "management.", "management.oauth_resource_servers.$name."
	further := signOnClientSettings(servers, client)
	for i, s := range further {
		further[i].Doc = "Like `" + root + s.Key[len(servers):] + "`, for this resource server. " +
			"Default: the value of that setting."
	}
	return slices.Concat([]Setting{
		{Key: root + "oauth_enabled", Default: "false",
			Doc: "Users log in to the web pages at an OpenID provider. " +
				"See [OAuth 2](../guides/oauth.md#single-sign-on).",
			Set: Boolean(func(c *Config) *bool { return &c.API.SignOn.Enabled })},
		{Key: root + "oauth_disable_basic_auth",
			Doc: "Applies with single sign-on. `false` keeps the form for name and password on the login page. " +
				"`true` acts like `management.disable_basic_auth`. " +
				"If unset, there is no form, but the API accepts passwords.",
			Set: booleanOf(func(c *Config, _ string, b bool) { c.API.SignOn.Form, c.API.SignOn.onlyTokens = !b, b })},
		{Key: root + "disable_basic_auth", Default: "false",
			Doc: "The management API accepts only tokens, not passwords. " +
				"`mqctl` on the broker's machine needs neither.",
			Set: Boolean(func(c *Config) *bool { return &c.API.NoPasswords })},
		{Key: "warren.management_url",
			Doc: "Public URL of the web pages. The provider redirects browsers to this URL after a login. " +
				"If unset, the URL is taken from the request, with `X-Forwarded-Proto` and `X-Forwarded-Host`.",
			Set: address(func(c *Config, _ string) *string { return &c.API.SignOn.PublicURL }, "http", "https")},
	}, signOnClientSettings(root, client), []Setting{
		{Key: servers + "id", Doc: "Resource server to which the settings with this $name apply. Default: $name.",
			Set: textOf(func(c *Config, name string) *string { return &client(c, name).server })},
		{Key: servers + "label", Doc: "Text on the resource server's login button.",
			Set: textOf(func(c *Config, name string) *string { return &client(c, name).Label })},
		{Key: servers + "disabled", Doc: "`true`: the resource server has no login button.",
			Set: booleanOf(func(c *Config, name string, b bool) { client(c, name).disabled = b })},
	}, further)
}

func signOnClientSettings(prefix string, of func(c *Config, name string) *SignOnClient) []Setting {
	return []Setting{
		{Key: prefix + "oauth_client_id", Doc: "ID of the web pages' client at the provider.",
			Set: textOf(func(c *Config, name string) *string { return &of(c, name).ID })},
		{Key: prefix + "oauth_client_secret", Secret: true,
			Doc: "Client secret, if the client has one. Unlike RabbitMQ, Warren does not send the secret to browsers.",
			Set: textOf(func(c *Config, name string) *string { return &of(c, name).Secret })},
		{Key: prefix + "oauth_scopes", Doc: "Scopes to request, separated by spaces. Default: `openid profile`.",
			Set: textOf(func(c *Config, name string) *string { return &of(c, name).Scopes })},
		{Key: prefix + "oauth_provider_url", Doc: "URL of the provider. Default: the resource server's `issuer`.",
			Set: address(func(c *Config, name string) *string { return &of(c, name).ProviderURL }, "https", "http")},
		{Key: prefix + "oauth_metadata_url",
			Doc: "URL of the provider's discovery document. " +
				"Default: `/.well-known/openid-configuration` below the provider's URL.",
			Set: address(func(c *Config, name string) *string { return &of(c, name).MetadataURL }, "https", "http")},
		{Key: prefix + "oauth_initiated_logon_type",
			Doc: "`idp_initiated`: the button leads to the provider's URL, and the provider posts a token to " +
				"`/login`. Default: `sp_initiated`: the authorization code flow.",
			Set: func(c *Config, name, value string) error {
				return OneOf(func(c *Config, v string) { of(c, name).logon = v },
					"sp_initiated", "idp_initiated")(c, name, value)
			}},
		{Key: prefix + "oauth_authorization_endpoint_params.$param",
			Doc: "Further parameter for the authorization endpoint, such as Auth0's `audience`.",
			Set: entryOf(func(c *Config, name, param, v string) { put(&of(c, name).LoginParams, param, v) })},
		{Key: prefix + "oauth_token_endpoint_params.$param",
			Doc: "Further parameter for the token endpoint.",
			Set: entryOf(func(c *Config, name, param, v string) { put(&of(c, name).TokenParams, param, v) })},
	}
}

// checkSignOn warns of the clients that cannot work. As in RabbitMQ, these clients are left out, and the other clients
// remain.
func (l *loader) checkSignOn() {
	api, tokens := &l.c.API, l.c.Backends.Uses(BackendOAuth)
	if len(l.faults) > 0 {
		return
	}
	where := l.where("management.oauth_enabled")
	api.NoPasswords = api.NoPasswords || api.SignOn.Enabled && api.SignOn.onlyTokens
	if api.SignOn.Enabled && !tokens {
		api.SignOn.Enabled = false
		l.warn(where, "single sign-on is off, because it needs oauth2 among auth_backends", false)
	}
	for _, c := range l.c.allSignOnClients() {
		if lacks := c.missingSetting(); lacks != "" {
			l.warn(where, fmt.Sprintf("single sign-on is off for resource server %q, because it needs %s",
				c.Server.ID, lacks), false)
		}
	}
	if api.NoPasswords && !tokens {
		l.warn("management", "only mqctl on this machine can use the API: it takes no passwords, "+
			"and oauth2 is not among auth_backends", false)
	}
}
