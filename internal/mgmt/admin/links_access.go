package admin

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"maps"
	"net/url"
	"reflect"
	"slices"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/definitions/parameter"
	"github.com/warrenmq/warren/internal/definitions/term"
	"github.com/warrenmq/warren/internal/link"
	"github.com/warrenmq/warren/internal/mgmt/rest"
)

// linkURIs lists the members of a link's parameter that contain URIs.
var linkURIs = []string{"uri", "src-uri", "dest-uri"}

// tuningKeys lists the members of a link's parameter that do not affect what its logins read, write or declare, nor
// where the messages go.
var tuningKeys = []string{"prefetch-count", "src-prefetch-count", "reconnect-delay", "ack-mode", "max-hops"}

// linkAuthor returns the author of the links that the user defines.
func linkAuthor(r *rest.Request) parameter.Author {
	if r.User.HasTag("administrator") {
		return parameter.Author{}
	}
	by := r.User.Backends()
	return parameter.Author{User: r.User.UserName, Authn: by.Authn, Authz: by.Authz}
}

// unmask returns value with the secrets of the stored value in place of their masks. Only an administrator, who can
// read a secret anyway, may use the secret for another purpose.
func unmask(r *rest.Request, value, stored any) (any, error) {
	whole, err := parameter.Unmasked(value, stored)
	if err != nil || r.User.HasTag("administrator") {
		return whole, err
	}
	given, _ := value.(map[string]any)
	now, _ := whole.(map[string]any)
	was, _ := stored.(map[string]any)
	for _, uri := range linkURIs {
		if reflect.DeepEqual(given[uri], now[uri]) {
			continue // the URI had no mask
		}
		for _, key := range slices.Concat(slices.Sorted(maps.Keys(now)), slices.Sorted(maps.Keys(was))) {
			if key != uri && !slices.Contains(tuningKeys, key) && !reflect.DeepEqual(now[key], was[key]) {
				return nil, parameter.Invalid(fmt.Sprintf("to change %s, give the secrets in %s again", key, uri))
			}
		}
	}
	return whole, nil
}

// mayLink returns an error if a parameter would let a link do what the user may not. This is the early and clear
// refusal; the link's dialer enforces the same for an author, and also for what a host's name resolves to.
func (api *API) mayLink(r *rest.Request, value any) error {
	members, _ := value.(map[string]any)
	var problems []string
	for _, uri := range linkURIs {
		vhost := "/"
		if uri == "uri" {
			vhost = r.VHost.Name
		}
		for _, v := range term.Items(members[uri]) {
			s, _ := v.(string)
			if err := api.mayConnect(r, s, vhost); err != nil {
				problems = append(problems, err.Error())
			}
		}
	}
	set, _ := value.([]any)
	for _, v := range set {
		member, _ := v.(map[string]any)
		name, _ := member["upstream"].(string)
		p, exists := r.VHost.Parameter("federation-upstream", name)
		upstream, _ := p.Value.(map[string]any)
		if err := linkAuthor(r).CheckOverride(member, upstream, p.Author); exists && err != nil {
			problems = append(problems, err.Error())
		}
	}
	trusts := func(v any) bool { // v is an upstream, or a member of a set of upstreams
		m, _ := v.(map[string]any)
		return m["trust-user-id"] == true
	}
	trusted := r.User.HasTag("administrator") || r.User.HasTag("impersonator")
	if slices.ContainsFunc(term.Items(value), trusts) && !trusted {
		problems = append(problems, "trust-user-id needs the tag administrator or impersonator")
	}
	return parameter.Invalid(problems...)
}

var webPorts = map[string]string{"http": "80", "https": "443"}

// mayConnect checks one URI of a link. vhost is the default for a URI without a vhost. Invalid URIs are refused
// elsewhere.
func (api *API) mayConnect(r *rest.Request, uri, vhost string) error {
	restricted := !linkAuthor(r).IsZero()
	exempt := link.Exemptions(api.LinkSettings())
	if web, err := url.Parse(uri); restricted && err == nil && webPorts[web.Scheme] != "" {
		return exempt.CheckHost(web.Hostname(), cmp.Or(web.Port(), webPorts[web.Scheme]))
	}
	u, err := link.ParseURI(uri, vhost)
	switch {
	case err != nil:
	case u.Host == "":
		return mayConnectLocally(r, u)
	case restricted:
		return cmp.Or(exempt.CheckHost(u.Host, u.Port), exempt.CheckFiles(u))
	}
	return nil
}

// mayConnectLocally checks a URI that leads to this broker without the network.
func mayConnectLocally(r *rest.Request, u *link.URI) error {
	author := linkAuthor(r)
	_, err := r.Broker().VHost(u.VHost)
	switch {
	case err != nil || !r.User.MayOpen(u.VHost):
		return fmt.Errorf(`user "%s" may not connect to vhost "%s"`, r.User.UserName, u.VHost)
	case author.IsZero() || u.Password != "":
		return nil
	case u.User != "" && u.User != author.User:
		return fmt.Errorf(`only an administrator's link may act as user "%s" without a password`, u.User)
	case author.Authn == config.BackendOAuth || author.Authz == config.BackendOAuth:
		return fmt.Errorf("a link cannot act with a token's permissions: give %s a user and a password", u.Safe)
	}
	return nil
}

// prefetchPermissions asks the user's back end about the vhosts in a parameter before calling change, which may hold a
// lock that other users need. The session remembers the answers for mayLink.
func (api *API) prefetchPermissions(change rest.Handler) rest.Handler {
	return func(r *rest.Request) error {
		raw, err := r.ReadBody(rest.MaxBody)
		if err != nil {
			return err
		}
		if b := rest.ParseBody(raw); b.Err == nil {
			api.mayLink(r, b.Members["value"]) // change reports the errors, in its own order
		}
		r.Body = io.NopCloser(bytes.NewReader(raw))
		return change(r)
	}
}
